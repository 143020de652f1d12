// Shows payloads as text, JSON, or bytes. All three end up in text nodes.

/** How many characters of a payload a list shows, until the reader asks for all. */
const PREVIEW = 240;
const INDENT_MAX = 20;

function hex({ payload, payload_base64 = "" }, max) {
  const bytes = payload === undefined
    ? bytesWithoutPrivateKeys(Uint8Array.fromBase64(payload_base64), max)
    : new TextEncoder().encode(hidePrivateKeys(payload).slice(0, max));
  return bytes.toHex().replace(/..\B/g, "$& ");
}

/** Indents JSON, and leaves other text alone. `JSON.stringify` would round large numbers. */
function indented(text) {
  try {
    JSON.parse(text);
  } catch {
    return text;
  }
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.min(depth, INDENT_MAX))}`;
  return text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (part) => {
    depth += ["{", "["].includes(part) - ["}", "]"].includes(part);
    if (["{", "[", ","].includes(part)) return part + line();
    if (["}", "]"].includes(part)) return line() + part;
    return part === ":" ? ": " : part.trim();
  });
}

/** The result may end early, but only after more than `max` characters. */
function payloadText(message, format, max) {
  if (format === "bytes" || message.payload === undefined) return hex(message, max);
  const text = hidePrivateKeys(message.payload);
  return format === "json" ? indented(text) : text;
}

/** Points out what can't be seen, such as the line break that `echo` adds. */
function unseen(payload = "") {
  if (payload.endsWith("\n")) return "ends with a line break";
  if (payload !== payload.trimEnd()) return "ends with white space";
  return payload !== payload.trimStart() && "begins with white space";
}

/** Names who has made a change, if the token had a name, and the node that has accepted it. */
const originOf = ({ author, publisher }) => `${author ? `by ${author} ` : ""}via node ${publisher}`;

/** Names a message in a sentence. */
function describe({ key, payload, removed }, topic) {
  if (key) return `${removed ? "the removal" : "a value"} of “${shortened(key, 40)}” in ${topic}`;
  return `${payload ? `“${shortened(hidePrivateKeys(payload), 40)}”` : "a message"} in ${topic}`;
}

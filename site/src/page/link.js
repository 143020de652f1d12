// A shared link has the program in its fragment, which a browser sends to no server:
//
//   #v=1&task=rounds&seed=1&code=eJx…
//
// The code is UTF-8, compressed in zlib's format, in base64url. Links are stored data: version 1 must keep opening.

import { CODE_BYTES_MAX } from "../limits.js";
import { parseSeed, parseTask, TOO_LONG } from "./submission.js";

/** @import { Submission } from "../protocol.js" */

const VERSION = "1";
const DAMAGED = "This link is damaged, perhaps because a chat program has cut it off. Ask for the whole link.";
/** Deflate expands a thousandfold at most, so each piece yields at most 1 MB. */
const PIECE_BYTES = 1024;

/** @param {Submission} submission */
export async function pack({ code, task, seed }) {
  const stream = new Blob([code]).stream().pipeThrough(new CompressionStream("deflate"));
  const bytes = new Uint8Array(await new Response(stream).arrayBuffer());
  return `#v=${VERSION}&task=${task}&seed=${seed}&code=${bytes.toBase64({ alphabet: "base64url", omitPadding: true })}`;
}

/** The manual links to a task with a fragment such as `#task=rounds`. @param {string} fragment */
export const taskIn = (fragment) => parseTask(/^#task=(\w+)$/.exec(fragment)?.[1]);

/** Returns nothing once the text exceeds the limit. @param {string} packed */
async function inflate(packed) {
  const bytes = Uint8Array.fromBase64(packed, { alphabet: "base64url" });
  let [at, size, code] = [0, 0, ""];
  const pieces = new ReadableStream({
    pull: (out) => (at < bytes.length ? out.enqueue(bytes.subarray(at, (at += PIECE_BYTES))) : out.close()),
  });
  const reader = pieces.pipeThrough(new DecompressionStream("deflate")).getReader();
  const decoder = new TextDecoder("utf-8", { fatal: true });
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    if ((size += part.value.length) > CODE_BYTES_MAX) return undefined;
    code += decoder.decode(part.value, { stream: true });
  }
  return code + decoder.decode();
}

/**
 * Returns nothing for a fragment that is no shared link. An error has a text for the user.
 * @param {string} fragment @returns {Promise<Submission | undefined>}
 */
export async function unpack(fragment) {
  const fields = new URLSearchParams(fragment.slice(1));
  if (!fields.get("v")) return undefined;
  if (fields.get("v") !== VERSION) throw new Error("This link comes from a newer version of this page.");
  const [task, seed, packed] = [parseTask(fields.get("task")), parseSeed(fields.get("seed") ?? ""), fields.get("code")];
  if (!task || seed === undefined || !packed) throw new Error(DAMAGED);
  const code = packed.length > 2 * CODE_BYTES_MAX ? undefined : await inflate(packed).catch(() => Promise.reject(new Error(DAMAGED)));
  if (code === undefined) throw new Error(`The program in this link is too large. ${TOO_LONG}`);
  return { code, task, seed };
}

// Follows the topic `t` at a stream's URL with npm's `eventsource`, and prints the payloads as JSON.
// The connection breaks before each message. The arguments are the package's name, the two URLs,
// and the payloads.

const [library, streamUrl, publishUrl, ...payloads] = process.argv.slice(2);
const { EventSource } = await import(library);
const unpublished = [...payloads];
let connections = 0;

/** Publishes while the client is disconnected, and ends each answer after a complete event. */
async function breakingFetch(url, options) {
  if (connections++ > 0 && unpublished.length > 0) {
    await fetch(publishUrl, { method: "POST", body: unpublished.shift() });
  }
  const response = await fetch(url, options);
  const end = connections === 1 ? /\n\n$/ : /"payload".*\n\n$/s;
  let text = "";
  for await (const chunk of response.body.pipeThrough(
    new TextDecoderStream(),
  )) {
    text += chunk;
    if (end.test(text)) break;
  }
  return new Response(`retry: 10\n\n${text}`, response);
}

const source = new EventSource(streamUrl, { fetch: breakingFetch });
// Version 5 lets the process exit while it waits to reconnect.
const keepAlive = setInterval(() => {}, 60_000);
const received = [];
source.onmessage = ({ data }) => received.push(JSON.parse(data).payload);
while (received.length < payloads.length) {
  await new Promise((resolve) =>
    source.addEventListener("error", resolve, { once: true }),
  );
}
source.close();
clearInterval(keepAlive);
console.log(JSON.stringify(received));

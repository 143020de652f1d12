// A sound solution of the rounds task. The tests in `messages.rs` put mistakes into it.

import process from "node:process";
import { createInterface } from "node:readline";
import { setInterval } from "node:timers";

const K = 2;
/** @type {Set<number>} */
const values = new Set();
/** @type {string[]} */
let peers = [];
let name = "";
let replies = 0;

/** @param {string} dest @param {object} body */
function send(dest, body) {
  process.stdout.write(`${JSON.stringify({ src: name, dest, body })}\n`);
}

function round() {
  const left = values.size > 0 ? [...peers] : [];
  for (let sent = 0; sent < K && left.length > 0; sent++) {
    const [peer] = left.splice(Math.floor(Math.random() * left.length), 1);
    send(peer, { type: "gossip_sync", messages: [...values] });
  }
}

setInterval(round, 1000).unref();
createInterface({ input: process.stdin }).on("line", (line) => {
  const { src, body } = JSON.parse(line);
  const reply = (fields = {}) => {
    if ("msg_id" in body) send(src, { type: `${body.type}_ok`, ...fields, in_reply_to: body.msg_id, msg_id: replies++ });
  };
  if (body.type === "init") {
    name = body.node_id;
    peers = [...body.node_ids].filter((it) => it !== name);
    reply();
  } else if (body.type === "broadcast") {
    values.add(body.message);
    reply();
  } else if (body.type === "read") {
    reply({ messages: [...values] });
  } else if (body.type === "gossip_sync") {
    const known = values.size;
    for (const value of body.messages) values.add(value);
    reply({ new_count: values.size - known });
  } else if (body.type === "gossip_round") {
    reply({ peers_contacted: Math.min(K, peers.length), messages_sent: values.size });
    round();
  }
});

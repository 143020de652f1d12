// Shows the page of `gossiper play` in a frame. stage/main.js is the other side.

import { el, onTheme } from "play:report.js";
import { messageOf } from "../text.js";
import { byId, notify } from "./dom.js";
import { download } from "./downloads.js";

/**
 * @typedef {object} Show
 * @property {"story" | "failure" | "live"} mode
 * @property {(url: string, options?: { method?: string, body?: string }) => Promise<Response>} fetch
 * @property {string} [command] The first command of a live cluster.
 * @property {(line: number | undefined) => void} [onLine] Gets the line of each message that the user selects.
 * @property {(text: string) => void} [onStderr]
 * @property {(crash: { node: string, error: string, line?: number }) => void} [onCrash] Gets the first traceback of a live cluster.
 * @property {(changes: Partial<import("../protocol.js").Cluster>) => void} [onSettings]
 * @property {() => void} [onSave]
 */

/** @type {HTMLIFrameElement | undefined} */
let frame;
/** The address of the stage in the browser's memory, so that an animation needs no server. @type {Promise<string> | undefined} */
let address;

onTheme(() => frame?.dispatchEvent(new Event("theme")));

/** Fetches the stage once. After a failure, the next call tries again. */
export function loadStage() {
  address ??= download("stage").then(
    (file) => URL.createObjectURL(new Blob([file], { type: "text/html" })),
    (error) => {
      address = undefined;
      throw error;
    },
  );
  return address;
}

export function closeTheater() {
  frame?.remove();
  frame = undefined;
  delete byId("theater").dataset.mode;
}

/** @param {Show} show */
export async function openTheater(show) {
  closeTheater();
  const own = (frame = Object.assign(el("iframe", { title: "The cluster" }), { show }));
  byId("theater").dataset.mode = show.mode;
  try {
    own.src = await loadStage();
    if (frame === own) byId("theater").append(own);
  } catch (error) {
    if (frame === own) closeTheater();
    notify(`The animation can’t be loaded: ${messageOf(error)}.`);
  }
}

/** Answers for a session that has a recording, but no nodes. @param {string} json @returns {Show["fetch"]} */
export function recorded(json) {
  const update = JSON.parse(json);
  return async (url) => {
    if (url.startsWith("opened?")) return new Response(`[${json}]`);
    if (url === "live?0,0") return Response.json([{ ...update, entries: [] }, {}, true]);
    // No news will ever come.
    return new Promise(() => {});
  };
}

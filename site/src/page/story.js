// Tells the story "Why gossip?", one scene per click. The story never takes the focus unasked, and gives way to any work.

import { messageOf } from "../text.js";
import { byId, inputById, notify, unfold } from "./dom.js";
import { download } from "./downloads.js";
import { SCENES } from "./scenes.js";
import { closeTheater, loadStage, openTheater, recorded } from "./theater.js";

export class Story {
  #place = 0;
  /** The recording of each session, by its name. @type {Promise<Record<string, object>> | undefined} */
  #recordings;
  /** Is called when the user closes the story, or has read it to its end. */
  onLeave = () => {};

  constructor() {
    byId("story-back").onclick = () => this.#turn(-1);
    byId("story-next").onclick = () => this.#turn(1);
    byId("story-close").onclick = () => this.#leave();
  }

  get isOpen() {
    return !byId("story").hidden;
  }

  /** Fetches the recordings and the stage, so that the story and Play later need no server. After a failure, the next call tries again. */
  async load() {
    try {
      this.#recordings ??= download("story").then(async (file) => JSON.parse(await file.text()));
      const [recordings] = await Promise.all([this.#recordings, loadStage()]);
      return recordings;
    } catch (error) {
      this.#recordings = undefined;
      throw error;
    }
  }

  /** Shows the first scene. */
  open() {
    byId("story").hidden = false;
    this.#show(0);
  }

  close() {
    if (!this.isOpen) return;
    byId("story").hidden = byId("drawing").hidden = true;
    closeTheater();
  }

  #leave() {
    this.close();
    this.onLeave();
  }

  /** @param {number} step */
  #turn(step) {
    const place = this.#place + step;
    if (place === SCENES.length) return this.#leave();
    // A reader of the story needs the room for its picture.
    unfold("task", false);
    if (place === 0) byId("story-next").focus();
    this.#show(place);
    byId(SCENES[place].session ? "theater" : "drawing").scrollIntoView({ block: "nearest" });
  }

  /** @param {number} place */
  async #show(place) {
    const { title, text, session } = SCENES[(this.#place = place)];
    byId("scene-number").textContent = `${place + 1} of ${SCENES.length}`;
    byId("scene-title").textContent = title;
    byId("scene-text").textContent = text;
    inputById("story-back").disabled = place === 0;
    byId("story-next").textContent = place + 1 < SCENES.length ? "Next" : "To the task";
    byId("drawing").hidden = Boolean(session);
    if (!session) return closeTheater();
    // The picture has its room before its files arrive, so that the buttons don't jump.
    byId("theater").dataset.mode = "story";
    try {
      const recordings = await this.load();
      if (this.isOpen && this.#place === place) await openTheater({ mode: "story", fetch: recorded(JSON.stringify(recordings[session.name])) });
    } catch (error) {
      notify(`The animation can’t be loaded: ${messageOf(error)}.`);
    }
  }
}

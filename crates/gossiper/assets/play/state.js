// The state that the page shows, and the page's connection to the session.

import { Trace } from "./model.js";

/** The time between two requests for new entries, in ms. */
export const POLL = 100;

/** The way to the session. The static page has no server, and replaces this function. */
export const session = { fetch: fetch.bind(window) };

export const state = {
  /** The trace of the running cluster, and that of the file of `--recording`. */
  live: undefined,
  opened: undefined,
  /** The one of them that is shown. */
  trace: undefined,
  status: {},
  isConnected: true,
  /** When the last entries came, by the browser's clock. */
  polled: 0,
  /** The moment that is shown. */
  t: 0,
  isPlaying: true,
  /** Whether the picture keeps up with the cluster. Otherwise, it shows the past. */
  isFollowing: true,
  tool: "broadcast",
  /** The first node of a link that is being cut. */
  cutFrom: undefined,
  /** The value that the user has chosen to color the nodes. Otherwise, the newest does. */
  value: undefined,
  /** The inspected node by name, or message by id. */
  selection: undefined,
  tab: "roster",
  /** The most rows in a list of messages. */
  rows: 60,
  /** Whether a command has been typed since the log was last visible. */
  isLogUnread: false,
  /** When the user last gave a command, in the live trace. That ends an experiment's caption. */
  actedAt: -1,
  /** Why the last command failed: {text, until}. */
  error: undefined,
};

const listeners = [];
/** Calls a function after each action of the user, and several times per second. */
export const onRefresh = (listener) => listeners.push(listener);
export const refresh = () => state.trace && listeners.forEach((listener) => listener());

export function change(changes) {
  Object.assign(state, changes);
  refresh();
}

export const select = (selection) => change({ selection, tab: "inspector" });

/** Stops the picture at a moment of the recording. */
export function seek(t) {
  const { since, now } = state.trace;
  change({ t: Math.max(since, Math.min(t, now)), isPlaying: false, isFollowing: false });
}

/** Stops the picture at a message, and inspects it. */
export function reveal(message) {
  const middle = message.holds.length ? message.way[2]?.at : (message.at + (message.fails ?? message.gone)) / 2;
  if (message.values.length === 1) state.value = message.values[0];
  seek(message.role === "client" || !Number.isFinite(middle) ? message.at : middle);
  select({ id: message.id });
}

export function goLive() {
  if (state.trace !== state.live) Object.assign(state, { selection: undefined, value: undefined, tab: "roster" });
  change({ trace: state.live, t: state.live.now, isPlaying: true, isFollowing: true });
}

/** Shows the opened recording at the message that breaks its rule. */
export function showOpened() {
  const { head, byId, now } = state.opened;
  state.opened.guilty = state.opened.guiltyValue();
  Object.assign(state, { trace: state.opened, selection: undefined, value: state.opened.guilty, tab: "roster" });
  const marked = byId.get(head.mark?.messages.at(-1));
  if (marked) reveal(marked);
  else seek(head.mark ? now : 0);
  change({ value: state.opened.guilty ?? state.value });
}

/** The value that colors the nodes. */
export function focusedValue() {
  const values = state.trace.valuesAt(state.t);
  return values.includes(state.value) ? state.value : values.at(-1);
}

let commands = Promise.resolve();

/** Carries out a command of `gossiper play`, after the earlier ones. It acts in the present. */
export function send(line) {
  Object.assign(state, { error: undefined, actedAt: state.live.now });
  goLive();
  commands = commands.then(async () => {
    let text = "The session has ended.";
    try {
      const response = await session.fetch("command", { method: "POST", body: line });
      text = response.ok ? (await response.json()).error : await response.text();
    } catch {
      // The text above says so.
    }
    if (text) change({ error: { text, until: performance.now() + 6000 } });
  });
}

/** Fetches the entries that a trace lacks. Returns the trace, which may be a new one, and the rest of the answer. */
async function complete(path, trace) {
  for (let requests = 1; ; requests++) {
    const response = await session.fetch(`${path}?${trace?.edition ?? 0},${trace?.entries ?? 0}`);
    const [update, ...rest] = await response.json();
    if (update.head) trace = new Trace(update.head);
    Object.assign(trace, { edition: update.edition, run: update.run, since: update.since / 1000 });
    update.entries.forEach((entry) => trace.add(entry));
    trace.now = (update.more ? update.entries.at(-1).at : update.now) / 1000;
    // A flood may never leave time to get to the end.
    if (!update.more || trace === state.live || (path === "live" && requests > 8)) return [trace, ...rest];
  }
}

/** Keeps the live trace up to date, until the page is closed. */
export async function connect() {
  for (;;) {
    try {
      const [live, status, hasOpened] = await complete("live", state.live);
      const [before, isShown] = [state.live, state.trace === state.live];
      Object.assign(state, { live, status, isConnected: true, polled: performance.now() });
      if (hasOpened && !state.opened) {
        [state.opened] = await complete("opened");
        // The last message needs time to arrive in the picture.
        state.opened.now += 3;
        showOpened();
      } else if (isShown && live.run !== before?.run) {
        const tab = state.tab === "inspector" ? "roster" : state.tab;
        const fresh = { selection: undefined, value: undefined, cutFrom: undefined, actedAt: -1, tab };
        change({ ...fresh, trace: live, t: before ? 0 : live.now, isPlaying: true, isFollowing: true });
      } else if (isShown) Object.assign(state, { trace: live, t: Math.max(state.t, live.since) });
    } catch (error) {
      if (state.isConnected) console.warn(error);
      change({ isConnected: false });
    }
    await new Promise((resolve) => setTimeout(resolve, state.isConnected ? POLL : 2000));
  }
}

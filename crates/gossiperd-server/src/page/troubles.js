// Why members are unreachable, in the words of `gossiperd members`.

/* global $, count, duration, el, subject, update */

/**
 * A row of `GET /v1/cluster`.
 * @typedef {{name: string, state: string, reason?: string, error?: string, last_worked_s?: number, outages?: number}} Member
 */

/** An isolated node of a large cluster has the same thing to say about a thousand members. */
const TROUBLES_MAX = 8;

/** @param {Member} member */
const isOver = ({ state, outages, reason }) => state === "up" && Boolean(outages) && reason !== "same_name";

/** @param {Member} member */
function historyOf({ state, last_worked_s: seconds, outages = 0 }) {
  const time = (/** @type {number} */ it) => (it < 60 ? `${it} s` : duration(it * 1e6));
  const worked = seconds === undefined ? "not reached since this node started" : `last worked ${time(seconds)} ago`;
  const lost = outages === 1 ? "lost once in ten minutes" : `lost ${outages} times in ten minutes`;
  return [state === "down" && worked, outages > (state === "down" ? 1 : 0) && lost].filter(Boolean).join(", ");
}

/**
 * Lists the members that the node has something to say about: itself first, and then those that are down.
 * @param {string} me
 * @param {Member[]} members
 */
export function showTroubles(me, members) {
  const rank = (/** @type {Member} */ it) => (it.name === me ? 0 : it.state === "down" ? 1 : 2);
  const troubled = members.filter((it) => it.error && it.reason !== "local_not_storing").sort((a, b) => rank(a) - rank(b));
  const items = troubled.slice(0, TROUBLES_MAX).map((it) =>
    el(
      "li",
      { "data-key": it.name },
      el("strong", {}, it.name),
      " ",
      el("span", {}, isOver(it) && "is up again. The cause of its last outage: ", it.error),
      " ",
      el("span", { class: "small" }, it.name === me ? "this node" : historyOf(it)),
    ),
  );
  const more = troubled.length - items.length;
  if (more) items.push(el("li", { class: "small" }, `gossiperd members lists ${count(more, "more node")}.`));
  update($("troubles"), items);
  $("troubles").hidden = !items.length;
}

/**
 * Headlines for the troubles of members that are up.
 * @param {Member[]} members
 */
export function hiddenTroubles(members) {
  const twins = members.filter((it) => it.reason === "same_name");
  const waiting = members.filter((it) => it.reason === "waiting");
  const unstable = members.filter((it) => it.state === "up" && (it.outages ?? 0) > 2);
  return [
    ...twins.map((it) => `Two nodes have the name ${it.name}`),
    waiting.length && `${subject(waiting, "waits", "wait")} for a seed`,
    unstable.length && `${subject(unstable, "comes and goes", "come and go")}`,
  ].filter(Boolean);
}

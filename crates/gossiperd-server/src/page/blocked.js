// Finds the rollouts that a failure or a dead agent blocks, for the banner. The banner is about the whole cluster, so
// a search looks at all topics whose reports the token can see. The open topic's rollout comes from `rollout.js`, too.

/* global $, ROLLOUT_FACTOR, api, chooseTopic, count, el, permissionsFor, update */

/** The least and the most time between two searches, in milliseconds. */
const BLOCKED_EVERY = 3000;
const BLOCKED_PAUSE_MAX = 30000;
const REPORTS_SUFFIX = ".applied";
const BLOCKED_LINKS_MAX = 8;

/** @typedef {{name: string, held: ?string, machines: {name: string, state: string}[]}} Stage */

/** The cause for each blocked topic. @type {Map<string, string>} */
const blockedRollouts = new Map();
let nextBlockedSearch = 0;

/**
 * Says why a change can't reach all agents, whether one is waiting or is yet to come.
 * @param {Stage[]} stages
 * @returns {string | undefined}
 */
function causeOfBlock(stages) {
  const isHeld = stages.some((it) => it.held);
  const words = new Map([["failed", "has failed"], ["dead", "is dead"]]);
  if (isHeld) words.set("left", "has failed and left");
  const machine = stages.flatMap((it) => it.machines).find((it) => words.has(it.state));
  if (machine) return `the agent ${machine.name} ${words.get(machine.state)}`;
  const empty = stages.find((it) => isHeld && it.machines.every(({ state }) => state === "gone"));
  return empty && `the stage ${empty.name} has no live agent`;
}

/** @returns {AsyncGenerator<string>} */
async function* topicsWithAgents() {
  for (let page = { more: true }; page.more; ) {
    page = await api("GET", ["topics"], { contains: REPORTS_SUFFIX, after: page.next });
    const reports = page.topics.filter((it) => it.keys && it.name.endsWith(REPORTS_SUFFIX));
    yield* reports.map((it) => it.name.slice(0, -REPORTS_SUFFIX.length)).filter(Boolean);
  }
}

/**
 * For a token that can't read the reports, the overview has no stages, but still names the rejected values.
 * @param {{key: string}[]} rejected
 * @returns {string | undefined}
 */
export const causeOfRejection = ([first, ...others]) => first && `an agent has rejected ${first.key}${others.length ? ` and ${count(others.length, "more file")}` : ""}`;

/**
 * @param {string} topic
 * @param {?{stages: Stage[], rejected: {key: string}[]}} overview
 */
export function noteRollout(topic, overview) {
  const cause = overview?.stages.length ? causeOfBlock(overview.stages) : causeOfRejection(overview?.rejected ?? []);
  if (cause) blockedRollouts.set(topic, cause);
  else blockedRollouts.delete(topic);
  update($("blocked"), [...blockedRollouts.keys()].slice(0, BLOCKED_LINKS_MAX).map(rolloutLink));
}

/** @param {string} topic */
function rolloutLink(topic) {
  const onclick = (/** @type {MouseEvent} */ event) => {
    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    chooseTopic(topic);
    $($("agents").hidden ? "topic" : "agents").scrollIntoView();
  };
  return el("a", { "data-key": topic, href: `?${new URLSearchParams({ topic })}`, onclick }, `Open the rollout of ${topic}`);
}

/** @returns {Promise<void>} */
export async function refreshBlockedRollouts() {
  const start = performance.now();
  if ($("live").hidden || start < nextBlockedSearch) return;
  for (const topic of new Set([...blockedRollouts.keys(), ...(await Array.fromAsync(topicsWithAgents()))])) {
    // A denied request would count toward an alert.
    if (!(await permissionsFor(topic)).includes("read")) continue;
    noteRollout(topic, await api("GET", ["topics", topic, "rollout"]).catch(() => null));
  }
  nextBlockedSearch = start + Math.min(BLOCKED_PAUSE_MAX, Math.max(BLOCKED_EVERY, (performance.now() - start) * ROLLOUT_FACTOR));
}

/**
 * The banner's words about blocked rollouts.
 * @returns {?{headline: string, about: string}}
 */
export function rolloutProblem() {
  if (!blockedRollouts.size) return null;
  const [[topic, cause], ...others] = blockedRollouts;
  const headline = others.length ? `${blockedRollouts.size} rollouts are blocked` : `The rollout of ${topic} is blocked`;
  return { headline, about: `In the topic ${topic}, ${cause}.` };
}

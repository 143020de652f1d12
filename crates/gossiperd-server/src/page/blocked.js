// Finds the rollouts that a failure or a dead agent blocks, for the banner. It looks at all topics that have agents,
// because the banner is about the whole cluster.

/* global $, ROLLOUT_FACTOR, api, permissionsFor */

/** The least and the most time between two searches, in milliseconds. */
const BLOCKED_EVERY = 3000;
const BLOCKED_PAUSE_MAX = 30000;
const REPORTS_SUFFIX = ".applied";

/** @typedef {{name: string, held: ?string, machines: {name: string, state: string}[]}} Stage */

/** @type {{topic: string, cause: string}[]} */
let blockedRollouts = [];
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

/** @returns {Promise<void>} */
export async function refreshBlockedRollouts() {
  const [start, found] = [performance.now(), []];
  if ($("live").hidden || start < nextBlockedSearch) return;
  for await (const topic of topicsWithAgents()) {
    // A denied request would count toward an alert.
    if (!(await permissionsFor(topic)).includes("read")) continue;
    const overview = await api("GET", ["topics", topic, "rollout"]).catch(() => null);
    const cause = causeOfBlock(overview?.stages ?? []);
    if (cause) found.push({ topic, cause });
  }
  blockedRollouts = found;
  nextBlockedSearch = start + Math.min(BLOCKED_PAUSE_MAX, Math.max(BLOCKED_EVERY, (performance.now() - start) * ROLLOUT_FACTOR));
}

/**
 * The banner's words about blocked rollouts.
 * @returns {?{headline: string, about: string}}
 */
export function rolloutProblem() {
  if (!blockedRollouts.length) return null;
  const [{ topic, cause }, ...others] = blockedRollouts;
  const headline = others.length ? `${blockedRollouts.length} rollouts are blocked` : `The rollout of ${topic} is blocked`;
  return { headline, about: `In the topic ${topic}, ${cause}.` };
}

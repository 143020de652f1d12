// The rollout of the open topic, as `gossiperd rollout` prints it. `rollout/overview.rs` has the format.

/* global API, ROWS, api, causeOfRejection, count, el, noteRollout, shortened */

/** The node reads the whole topic for an answer. The page spends about one part in this many of its time on that. */
const ROLLOUT_FACTOR = 20;
/** An answer can also be slow because a machine has stalled. So the pause after it ends within this many milliseconds. */
const ROLLOUT_PAUSE_MAX = 30000;
/** The revision of an empty folder. */
const NO_FILES = "af1349b9f5f9a1a6a0404dea";

const revisionName = (id) => el("code", { title: id }, id.slice(0, 8));

/** @type {(stages: {machines: {name: string, state: string}[]}[]) => string[]} */
const goneAgents = (stages) => stages.flatMap((it) => it.machines).filter((it) => it.state === "gone").map((it) => it.name);

/** Puts the node's overview into `known`. A topic beyond the limits has none. */
export async function refreshRollout(known, mayHaveAgents) {
  const start = performance.now();
  if (start < known.nextOverview) return;
  try {
    known.overview = mayHaveAgents ? await api("GET", ["topics", known.topic, "rollout"]) : null;
    known.overviewError = null;
    noteRollout(known.topic, known.overview);
  } catch (error) {
    known.overview = null;
    known.overviewError = error.message;
  }
  // A machine that has left may have the name of a running one.
  const machines = (known.overview?.stages ?? []).flatMap((it) => it.machines).filter((it) => it.state !== "left");
  known.machines = new Map(machines.map((it) => [it.name, it]));
  known.nextOverview = start + Math.min(ROLLOUT_PAUSE_MAX, (performance.now() - start) * ROLLOUT_FACTOR);
}

/** Makes a command ask the node that has served the page. @param {string} command */
function withUrl(command) {
  const url = API.slice(0, -"/v1/".length);
  const quoted = /^[\w:/.-]+$/.test(url) ? url : `'${url.replaceAll("'", "%27")}'`;
  return command.replace(/^gossiperd \S+/, (start) => `${start} --url ${quoted}`);
}

/** The topic's revision, what holds it, the stages without agents, mistakes in the flags, and the commands that help. */
export function rolloutSummary(overview) {
  if (!overview) return [];
  const { revision, files, rejected, stages, warnings, remedies } = overview;
  const left = stages.flatMap((stage) => stage.machines.filter((it) => it.state === "left")
    .map((it) => `${it.name} has left the stage ${stage.name} after this revision failed there: ${it.reason}`));
  const empty = stages.filter((it) => it.machines.every(({ state }) => ["left", "gone"].includes(state))).map((it) => `The stage ${it.name} has no agent.`);
  const gone = goneAgents(stages).join(", ");
  const unexplained = stages.length || !rejected.length ? [] : [`The rollout is blocked, because ${causeOfRejection(rejected)}.`];
  const waiting = stages.find((it) => it.held);
  return [
    el("p", {}, "The topic has the revision ", revisionName(revision), `, with ${count(files, "file")}.`),
    ...(waiting ? [el("p", { class: "dot behind" }, el("b", {}, `The stage ${waiting.name} is held:`), ` ${shortened(waiting.held, 1200)}`)] : []),
    ...[...unexplained, ...empty, ...left, ...warnings.map((it) => `Warning: ${it}.`)].map((it) => el("p", { class: "dot trouble" }, shortened(it, 1200))),
    ...(gone ? [el("p", { class: "small" }, `These dead agents no longer count: ${shortened(gone, 1200)}`)] : []),
    ...remedies.map(({ advice, command }) => el("p", { class: "remedy" }, `${advice}:`, el("code", {}, withUrl(command)))),
  ];
}

/** A row with a stage's revision, and the files in which the topic differs from it. */
export function stageRevision(overview, name) {
  const stage = overview?.stages.find((it) => it.name === name);
  if (!stage?.revision) return [];
  const isRejected = (key) => overview.rejected.some((it) => it.key === key);
  const shown = stage.differences.slice(0, ROWS);
  const files = shown.map(({ key, change }, at) => [at > 0 && ", ", el("code", {}, key), ` (${change}${isRejected(key) ? ", rejected" : ""})`]);
  const more = stage.different_files - shown.length;
  return [el("li", { class: "revision small", "data-key": `/${name}/revision` },
    "Runs ", stage.revision === NO_FILES ? "no files" : revisionName(stage.revision),
    stage.good.length > 0 && [" · last good ", revisionName(stage.good[0])],
    shown.length > 0 && [" · the topic differs in ", files, more > 0 && `, and ${count(more, "more file")}`])];
}

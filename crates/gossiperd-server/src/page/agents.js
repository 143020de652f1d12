// The `sync` agents of the open topic, and which changes they have applied. `rollout/report.rs` has
// the format of their reports.

/* global $, ROWS, Writer, api, byName, clock, count, duration, el, may, num, permissionsFor, refreshRollout, reporting, rolloutSummary, shortened, showKeyHistory, showTopic, stageRevision, topic, update */

/** The key that `gossiperd override` sets. It is no file. */
const OVERRIDE_KEY = ".gossiper-sync/override";
/** Heartbeats expire without a message, so the page reads them again after this many milliseconds. */
const HEARTBEATS_EVERY = 3000;

/** The reports for one topic, the id of the newest change among them, and the heartbeats of each name. */
let reports = { topic: null, agents: [] };

/** The agents that count. The summary of the rollout names those that are gone. */
const agents = () => (reports.topic === topic ? reports.agents.filter((it) => reports.machines?.get(it.name)?.state !== "gone") : []);

function parseReport({ key: name, payload, time_ms }) {
  try {
    const { keys, others = [], errors, heartbeats, rollout } = JSON.parse(payload);
    const errorOf = ({ error }) => errors[error] && String(errors[error]);
    const handled = Object.entries(keys).map(([key, it]) => [key, { ...it, error: errorOf(it) }]);
    const rangesOf = (group) => Object.entries(group.ids).flatMap(([stream, ranges]) =>
      ranges.map(([first, last]) => ({ stream, first, last, error: errorOf(group) })));
    return { name, time_ms, keys: new Map(handled), ranges: others.flatMap(rangesOf), heartbeats, rollout: { ...rollout } };
  } catch {
    // As for `--wait-applied`, any key of the topic is an agent.
    return { name, time_ms, keys: new Map(), ranges: [], rollout: {} };
  }
}

async function permissionsIfValid(name) {
  return new TextEncoder().encode(name).length > 255 ? [] : await permissionsFor(name);
}

async function allKeys(name) {
  const entries = [];
  for (let page = { more: true }; page.more; ) {
    page = await api("GET", ["topics", name, "keys"], { after: page.next, limit: 1000 });
    entries.push(...page.keys);
  }
  return entries;
}

export async function refreshAgents() {
  if (topic === null) return;
  if (reports.topic !== topic) {
    const name = topic;
    const [permissions, ofHeartbeats] = await Promise.all([`${name}.applied`, `${name}.alive`].map(permissionsIfValid));
    reports = { topic: name, agents: [], permissions, seesHeartbeats: ofHeartbeats.includes("read"), heartbeatsAt: 0 };
  }
  const known = reports;
  if (!known.permissions.includes("read")) return refreshOverviewOnly(known);
  const newestId = (await api("GET", ["topics", `${known.topic}.applied`, "newest"], { limit: 1 })).messages[0]?.id ?? null;
  const hasNews = newestId !== known.newestId;
  const all = hasNews ? (await allKeys(`${known.topic}.applied`)).map(parseReport) : known.agents;
  const wantsHeartbeats = known.seesHeartbeats && all.some((it) => it.heartbeats);
  if (!hasNews && (!all.length || Date.now() - known.heartbeatsAt < HEARTBEATS_EVERY)) return;
  if (wantsHeartbeats) {
    // The keys are `STAGE/NAME/HASH`.
    const names = (await allKeys(`${known.topic}.alive`)).map(({ key }) => key.slice(key.indexOf("/") + 1, key.lastIndexOf("/")));
    known.alive = Map.groupBy(names, (it) => it);
  }
  Object.assign(known, { newestId, agents: all, heartbeatsAt: Date.now() });
  await refreshRollout(known, all.length > 0);
  showTopic();
  showKeyHistory();
}

/** A token that may read the topic, but not the reports, still learns which values the agents have rejected. */
async function refreshOverviewOnly(known) {
  if (!may("read") || Date.now() - known.heartbeatsAt < HEARTBEATS_EVERY) return;
  known.heartbeatsAt = Date.now();
  await refreshRollout(known, true);
  showAgents();
}

/** A large report lists most changes only by id. */
function findById(agent, id = "") {
  const dash = id.lastIndexOf("-");
  const [stream, sequence] = [id.slice(0, dash), Number(id.slice(dash + 1))];
  const range = agent.ranges.find((it) => it.first <= sequence && sequence <= it.last && it.stream === stream);
  return range && { id, error: range.error };
}

/** The fate of a change at an agent, with the tone that shows it. */
function fateOf(agent, key, { id, version }) {
  const handled = agent.keys.get(key) ?? findById(agent, id);
  if (handled?.id !== id) {
    if (handled?.version > version) return { tone: "behind", text: "has a later change" };
    return { tone: "behind", text: agent.rollout.held ? `held: ${agent.rollout.held}` : "hasn't applied it yet" };
  }
  return handled.error ? { tone: "trouble", text: `failed: ${handled.error}` } : { tone: "up", text: "applied" };
}

const WORST_TONES = ["trouble", "behind", "up"];

/** A few words for a list of values, or nothing if the topic has no agents. */
export function appliedSummary(key, change) {
  const tones = agents().map((agent) => fateOf(agent, key, change).tone);
  if (!tones.length || key === OVERRIDE_KEY) return null;
  const [failed, , applied] = WORST_TONES.map((tone) => tones.filter((it) => it === tone).length);
  const text = `applied by ${num(applied)} of ${num(tones.length)}${failed ? `, ${num(failed)} failed` : ""}`;
  return el("span", { class: `dot ${WORST_TONES.find((it) => tones.includes(it))}` }, text);
}

/** The agents by stage, each stage after the one that it waits for. Agents without a stage come last. */
function stages() {
  const groups = Map.groupBy(agents(), (it) => String(it.rollout.stage ?? ""));
  const depth = (stage, left = groups.size) => {
    const after = groups.get(stage)?.[0].rollout.after;
    return after && left ? 1 + depth(after, left - 1) : 0;
  };
  return [...groups].sort(([a], [b]) => !a - !b || depth(a) - depth(b) || byName(a, b));
}

function stageHeading(stage, rows) {
  const { after, soak_ms } = rows[0].agent.rollout;
  const done = `${num(rows.filter((it) => it.tone === "up").length)} of ${count(rows.length, "agent")} done`;
  const facts = after ? `follows ${after} after a soak of ${duration(soak_ms * 1000)} · ${done}` : done;
  return el("li", { class: "agent stage", "data-key": `/${stage}` }, el("bdi", {}, stage ? `Stage ${stage}` : "Without a stage"), el("span", { class: "small" }, facts));
}

/** In each stage, lists the agents in trouble first, and leaves out the end of a long list. */
function agentRows(fateAt, more = () => [], overview = null) {
  const hasStages = agents().some((it) => it.rollout.stage);
  return stages().flatMap(([stage, members]) => {
    const all = members.map((agent) => ({ agent, ...fateAt(agent) }));
    all.sort((a, b) => WORST_TONES.indexOf(a.tone) - WORST_TONES.indexOf(b.tone));
    const rows = all.slice(0, ROWS).map(({ agent, tone, text }, at) => {
      const isRepeated = text.startsWith("held: ") && text === all[at - 1]?.text;
      const fate = el("span", { class: "fate" }, isRepeated ? "held for the same reason" : shortened(text, 1200));
      const name = el("bdi", { class: `dot ${tone}` }, agent.name);
      return el("li", { class: "agent", "data-key": agent.name }, name, fate, more(agent));
    });
    if (all.length > ROWS) rows.push(el("li", { class: "agent small" }, `and ${count(all.length - ROWS, "more agent")}`));
    return [...(hasStages ? [stageHeading(stage, all)] : []), ...stageRevision(overview, stage), ...rows];
  });
}

/** One row per agent, about one change. */
export const appliedRows = (key, change) => (key === OVERRIDE_KEY ? [] : agentRows((agent) => fateOf(agent, key, change)));

/** The tone and the words for each state. The node derives the state and its reason, in `rollout/state.rs`. */
const AGENT_STATES = {
  applied: ["up", "has applied the values above"],
  soaking: ["behind", "has applied the values above, and is soaking"],
  lagging: ["behind", "lagging"],
  held: ["behind", "held"],
  failed: ["trouble", "failed"],
  dead: ["trouble", "has no heartbeat, so it is stopped, or can't reach this node"],
};

function describeAgent({ name, heartbeats, keys, rollout }) {
  const running = (heartbeats && reports.alive?.get(name)?.length) || 0;
  if (running > 1) return { tone: "trouble", text: `${num(running)} running agents have this name, and count as one` };
  if (reports.overviewError) {
    const errors = [...keys.values()].filter((it) => it.error).slice(0, 1).map((it) => `. It reports: ${it.error}`);
    return { tone: "trouble", text: `its state is unknown: ${reports.overviewError}${errors}` };
  }
  const { state, reason } = reports.machines?.get(name) ?? {};
  const [tone, words] = AGENT_STATES[state] ?? ["behind", "the node hasn't said its state"];
  // All changed files of a revision fail together, also the innocent ones.
  const culprit = state === "failed" && !rollout.revision && [...keys].find(([, it]) => it.error === reason)?.[0];
  return { tone, text: `${culprit ? `${culprit} ` : ""}${words}${reason ? `: ${reason}` : ""}` };
}

const agentRemover = new Writer();

async function removeAgent(name) {
  if (!confirm(`Stop counting the agent “${name}”? If it still runs, it comes back with its next report.`)) return;
  await reporting(`Removing the agent “${name}”…`, async () => {
    await agentRemover.send("DELETE", ["topics", `${topic}.applied`, "keys", name]);
    $("topic-name").focus({ preventScroll: true });
    return `Removed the agent “${name}”.`;
  });
}

export function showAgents() {
  $("agents").hidden = reports.topic !== topic || !(reports.agents.length || reports.overview?.rejected.length);
  update($("rollout"), rolloutSummary(reports.overview));
  update($("agent-list"), agentRows(describeAgent, ({ name, time_ms }) => [
    time_ms && el("span", { class: "small" }, `reported ${clock(time_ms)}`),
    reports.permissions.includes("write") &&
      el("button", { "aria-label": `Remove the agent: ${name}`, onclick: () => removeAgent(name) }, "Remove"),
  ], reports.overview));
}

// The `sync` agents of the open topic, and which changes they have applied. `client/sync/report.rs` has
// the format of their reports.

/* global $, ROWS, action, api, clock, count, el, num, permissionsFor, say, shortened, showKeyHistory, showTopic, topic, update, valueList */

/** The reports for one topic, and the id of the newest change among them. */
let reports = { topic: null, agents: [] };

const agents = () => (reports.topic === topic ? reports.agents : []);

function parseReport({ key: name, payload, time_ms }) {
  try {
    const { keys, others = [], errors } = JSON.parse(payload);
    const errorOf = ({ error }) => errors[error] && String(errors[error]);
    const handled = Object.entries(keys).map(([key, it]) => [key, { ...it, error: errorOf(it) }]);
    const rangesOf = (group) => Object.entries(group.ids).flatMap(([stream, ranges]) =>
      ranges.map(([first, last]) => ({ stream, first, last, error: errorOf(group) })));
    return { name, time_ms, keys: new Map(handled), ranges: others.flatMap(rangesOf) };
  } catch {
    // As for `--wait-applied`, any key of the topic is an agent.
    return { name, time_ms, keys: new Map(), ranges: [] };
  }
}

export async function refreshAgents() {
  if (topic === null) return;
  if (reports.topic !== topic) {
    const name = topic;
    const isTooLong = new TextEncoder().encode(`${name}.applied`).length > 255;
    reports = { topic: name, agents: [], permissions: isTooLong ? [] : await permissionsFor(`${name}.applied`) };
  }
  const known = reports;
  if (!known.permissions.includes("read")) return;
  const path = ["topics", `${known.topic}.applied`];
  const newestId = (await api("GET", [...path, "newest"], { limit: 1 })).messages[0]?.id ?? null;
  if (newestId === known.newestId) return;
  const entries = [];
  for (let page = { more: true }; page.more; ) {
    page = await api("GET", [...path, "keys"], { after: page.next, limit: 1000 });
    entries.push(...page.keys);
  }
  Object.assign(known, { newestId, agents: entries.map(parseReport) });
  showTopic();
  showKeyHistory();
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
    return { tone: "behind", text: handled?.version > version ? "has a later change" : "hasn't applied it yet" };
  }
  return handled.error ? { tone: "trouble", text: `failed: ${handled.error}` } : { tone: "up", text: "applied" };
}

const WORST_TONES = ["trouble", "behind", "up"];

/** A few words for a list of values, or nothing if the topic has no agents. */
export function appliedSummary(key, change) {
  const tones = agents().map((agent) => fateOf(agent, key, change).tone);
  if (!tones.length) return null;
  const [failed, , applied] = WORST_TONES.map((tone) => tones.filter((it) => it === tone).length);
  const text = `applied by ${num(applied)} of ${num(tones.length)}${failed ? `, ${num(failed)} failed` : ""}`;
  return el("span", { class: `dot ${WORST_TONES.find((it) => tones.includes(it))}` }, text);
}

/** Lists the agents in trouble first, and leaves out the end of a long list. */
function agentRows(fate, more = () => []) {
  const all = agents().map((agent) => ({ agent, ...fate(agent) }));
  all.sort((a, b) => WORST_TONES.indexOf(a.tone) - WORST_TONES.indexOf(b.tone));
  const rows = all.slice(0, ROWS).map(({ agent, tone, text }) => {
    const name = el("bdi", { class: `dot ${tone}` }, agent.name);
    return el("li", { class: "agent", "data-key": agent.name }, name, el("span", { class: "fate" }, shortened(text, 1200)), more(agent));
  });
  return all.length > ROWS ? [...rows, el("li", { class: "agent small" }, `and ${count(all.length - ROWS, "more agent")}`)] : rows;
}

/** One row per agent, about one change. */
export const appliedRows = (key, change) => agentRows((agent) => fateOf(agent, key, change));

function stateOf(agent) {
  const failed = [...agent.keys].find(([, it]) => it.error);
  if (failed) return { tone: "trouble", text: `${failed[0]} failed: ${failed[1].error}` };
  const missing = valueList.items.filter((it) => !it.damaged && fateOf(agent, it.key, it).tone !== "up");
  if (!missing.length) return { tone: "up", text: "has applied the values above" };
  return { tone: "behind", text: `hasn't applied ${missing.length > 1 ? count(missing.length, "value") : missing[0].key}` };
}

async function removeAgent(name) {
  if (!confirm(`Stop counting the agent “${name}”? If it still runs, it comes back with its next report.`)) return;
  await api("DELETE", ["topics", `${topic}.applied`, "keys", name]);
  say($("done"), `Removed the agent “${name}”.`);
  $("topic-name").focus();
  await refreshAgents();
}

export function showAgents() {
  $("agents").hidden = !agents().length;
  update($("agent-list"), agentRows(stateOf, ({ name, time_ms }) => [
    time_ms && el("span", { class: "small" }, `reported ${clock(time_ms)}`),
    reports.permissions.includes("write") &&
      el("button", { "aria-label": `Remove the agent: ${name}`, onclick: action("topic-error", () => removeAgent(name)) }, "Remove"),
  ]));
}

// The verdict, what was run, and how to run it again.

const verdictWord = results.valid === true ? "valid" : results.valid === false ? "invalid" : "unknown";

/** Parameters that differ from the challenge’s. With any, the run neither passes nor fails. */
const deviations = results.challenge?.deviations || [];

/** Whether the first reason quotes a traceback from a node’s stderr. */
const hasTraceback = /^[\w, -]+ wrote a traceback to stderr /.test(results.reasons[0] ?? "");

/** The limits that the run missed. */
const missed = deviations.length ? [] : (results.challenge?.limits || []).filter((limit) => !limit.passed);

/** The answer in a word, and its color: whether the challenge is passed, or else whether the run is valid. */
function headline() {
  const tone = results.valid && missed.length ? "invalid" : verdictWord;
  const words = results.challenge && !deviations.length
    ? { valid: "Passed", invalid: "Not passed", unknown: "Undecided" }
    : { valid: "Valid", invalid: "Invalid", unknown: "Unknown" };
  return [words[tone], tone];
}

/** The run’s settings in a sentence. */
function aboutRun() {
  const target = plan.nemesis_target === "hub" ? " aimed at the hub" : "";
  const faults = plan.nemesis.length ? `, with faults${target}: ${plan.nemesis.join(", ")}` : "";
  return (
    `${count(names.length, "node")} of ${plan.program}, workload ${plan.workload}, ` +
    `${num(plan.rate_hz)} operations per second for ${num(plan.time_limit_s)} s${faults}.`
  );
}

function facts() {
  const list = [
    ["seed", run.seed],
    ["topology", plan.topology],
    ["latency", `${ms(plan.latency_ms)} ${plan.latency_dist}`],
    ["clients", num(plan.concurrency)],
  ];
  if (results.clock) list.push(["clock", results.clock]);
  if (results.host?.started) list.push(["started", results.host.started]);
  return el("ul", { class: "facts" }, list.map(([name, value]) => el("li", {}, el("b", {}, name), String(value))));
}

/** The first sentence below a valid verdict. */
function success() {
  if (plan.workload === "echo") return "Every echo came back unchanged.";
  if (plan.workload === "unique-ids") return "All ids differ.";
  if (missed.length) {
    const names = listed(missed.map((limit) => `the ${limit.what}`));
    const verb = missed.length > 1 || missed[0].what.startsWith("messages") ? "are" : "is";
    return `No value was lost, but ${names} ${verb} not below the limit. ${run.evidence ? "" : results.challenge.advice.join(" ")}`;
  }
  const { never_read, orphaned } = results.set;
  const parts = [];
  if (never_read) parts.push(`${count(never_read, "value")} appeared in no read`);
  if (orphaned) parts.push(`${count(orphaned, "value")} died with the only node that had ${orphaned > 1 ? "them" : "it"}`);
  return `No value was lost${parts.length ? `. ${parts.join(", and ")}` : ""}.`;
}

/** A reason: a sentence, and below it the node’s last lines, if it quotes them. */
function reasonItem(reason, place) {
  const [sentence, ...words] = reason.split("\n");
  const parts = sentence.split("`");
  const isMarked = parts.length % 2 === 1;
  return el(
    place ? "li" : "div",
    { class: place ? "" : "cause" },
    isMarked ? parts.map((part, at) => (at % 2 ? el("code", {}, part) : part)) : sentence,
    words.length ? el("pre", { tabindex: "0", role: "region", "aria-label": "The node’s last lines" }, words.join("\n")) : null,
  );
}

/** The failure’s story, as the terminal tells it: blocks of rows, and then sentences, the headline last. */
function evidenceBox(cause) {
  const blocks = run.evidence.trimEnd().split("\n\n");
  const sentences = blocks.pop().split("\n");
  // A cause with several lines quotes the log itself.
  const rows = blocks.filter((block) => !(cause.includes("\n") && block.startsWith("From the stderr")));
  const item = (sentence, place) => {
    const made = reasonItem(sentence, 1);
    made.classList.toggle("headline", place === sentences.length - 1);
    return cause.includes(sentence) ? null : made;
  };
  return el(
    "div",
    { class: "evidence", id: "evidence" },
    rows.length ? el("pre", { tabindex: "0", role: "region", "aria-label": "The evidence" }, rows.join("\n\n")) : null,
    el("ul", {}, sentences.map(item)),
  );
}

/** A button that shows one value’s way through the cluster. */
function suspectButton() {
  // In a run that was cut short, values may still have been on their way.
  // After a traceback, the route of a value is a symptom.
  if (!suspect || !hasDiagram || ending || hasTraceback) return null;
  // The slowest value says nothing about too many messages.
  if (results.valid && missed.length && missed.every((limit) => !limit.unit)) return null;
  const { value, isStuck } = suspect;
  const follow = run.values.named ? `Follow value ${value}` : `Follow the most delayed value, ${value}`;
  const text = isStuck ? `See where value ${value} got stuck` : follow;
  return el("button", { type: "button", class: isStuck ? "suspect stuck" : "suspect", onclick: () => followValue(value, true) }, `${text} ↓`);
}

/** Lateness in ms from which on the machine distorts the figures. */
const LATE_MS = 10;

function showVerdict() {
  const [word, tone] = headline();
  const challenge = results.challenge && `${deviations.length ? "Compared with challenge" : "Challenge"} ${results.challenge.name}`;
  document.title = `${word}: ${challenge || plan.workload}, seed ${run.seed}`;
  document.getElementById("brand").append(
    icon(["M12 4v5M12 9l-6 6M12 9l6 6", "M12 2a2 2 0 1 1 0 4a2 2 0 1 1 0-4", "M5 15a2 2 0 1 1 0 4a2 2 0 1 1 0-4", "M19 15a2 2 0 1 1 0 4a2 2 0 1 1 0-4"]),
    el("span", {}, "gossiper test"),
  );
  const head = el("header", {}, icon(SIGNS[tone], { class: "sign" }), el("h1", {}, word));
  if (results.challenge) {
    head.append(el("p", { class: "challenge" }, el("strong", {}, challenge), results.challenge.title));
  }
  const panel = el("div", { class: `panel verdict ${tone}`, id: "verdict" }, head);
  const sentences = [...results.reasons];
  // A traceback comes first, also in a valid run.
  if (results.valid) sentences.splice(hasTraceback ? 1 : 0, 0, success());
  const [cause, ...others] = sentences.filter((it, place) => !place || !run.evidence.includes(it)).map(reasonItem);
  panel.append(cause);
  if (run.evidence) panel.append(evidenceBox(sentences[0]));
  const button = suspectButton();
  if (button) panel.append(button);
  if (others.length) panel.append(el("ul", { class: "reasons" }, others));
  if (deviations.length) {
    panel.append(el("p", { class: "caution" }, `This run neither passes nor fails challenge ${results.challenge.name}, because it had ${deviations.join(", ")}.`));
  }
  const late = results.host?.lateness_ms?.["0.99"];
  if (late >= LATE_MS) {
    panel.append(el("p", { class: "caution" }, `This machine was too slow for this run: it delivered 1 % of all messages at least ${ms(late)} late. Latencies are too high by about as much.`));
  }
  panel.append(el("p", { class: "about" }, aboutRun()), facts(), commandBox(plan.command));
  document.getElementById("page").append(panel);
}

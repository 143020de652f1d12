// Check and Play: starts a job, and shows what comes of it. A new job stops the previous one, and any measurement.

import { count } from "play:report.js";
import { marksOf } from "./diagnostic.js";
import { button, byId, inputById, saveFile, showDialog, unfold } from "./dom.js";
import { Results } from "./results.js";
import { runOn } from "./runner.js";
import { TASKS } from "./tasks.js";
import { closeTheater, openTheater, recorded } from "./theater.js";
import { verdictOf } from "./verdict.js";

/** @import { Cluster, News, Ruling, Submission, TaskName } from "../protocol.js" */
/** @import { Desk } from "./desk.js" */
/** @import { Measurements } from "./measurements.js" */
/** @import { Runner } from "./runner.js" */
/** @import { Show } from "./theater.js" */
/** @import { Verdict } from "./verdict.js" */

const LOST_GOSSIP = "In the failing run, the network loses all periodic gossip, so that rounds can’t do this task’s work.";

export class Jobs {
  #runner;
  #desk;
  #measurements;
  #results = new Results((line, diagnostic) => {
    this.#desk.editor.mark(marksOf(diagnostic));
    this.#reveal(line);
  });
  /** The check or the live cluster, while it runs. @type {AbortController | undefined} */
  #current;
  /** The user's program that the results are for. @type {string | undefined} */
  #code;
  /** Each Play begins with the settings that the user has chosen last. Only the topology belongs to a task. */
  #cluster = { nodes: 5, latency: 100, loss: 0 };
  /** @type {Partial<Record<TaskName, string>>} */
  #topologies = {};

  /** @param {Promise<Runner>} runner @param {Desk} desk @param {Measurements} measurements */
  constructor(runner, desk, measurements) {
    this.#runner = runner;
    this.#desk = desk;
    this.#measurements = measurements;
    measurements.onChange = () => this.#showStop();
  }

  /** Stops the check or the cluster, and removes its results. */
  clear() {
    this.#end();
    this.#code = undefined;
    this.#results.clear();
    closeTheater();
  }

  /** Stops what runs. The rules that have finished, the nodes' stderr, and a verdict stay. */
  stop() {
    this.#measurements.stop();
    if (this.#current) {
      closeTheater();
      this.#conclude(verdictOf({ kind: "stopped" }));
    }
    byId("check").focus({ preventScroll: true });
  }

  onEdit() {
    byId("stale").hidden = this.#code === undefined || this.#code === this.#desk.editor.code;
  }

  /** @param {Submission} submission */
  async check(submission) {
    const signal = this.#begin(submission, { kind: "running", label: "Checking", title: "Looking for a run that breaks a rule", texts: ["Waiting for Python"] });
    /** @type {Ruling[]} */
    const rulings = [];
    let recording = "";
    const onNews = (/** @type {News} */ news) => {
      if (signal.aborted) return;
      if (news.kind === "criteria") this.#results.showCriteria(news.criteria);
      else if (news.kind === "progress") this.#results.showProgress(news);
      else if (news.kind === "preview") this.#results.showPreview(news.id, news.status);
      else if (news.kind === "crash") this.#results.showCrash(news.diagnostic);
      else if (news.kind === "searched") this.#results.showRemark(searched(news));
      else if (news.kind === "threads") byId("races").hidden = false;
      else if (news.kind === "recording") {
        recording = news.json;
        if (news.loses_gossip) this.#results.showRemark(LOST_GOSSIP);
      } else {
        rulings.push(news.ruling);
        this.#results.showRuling(news.ruling);
      }
    };
    const ending = await runOn(this.#runner, { ...submission, command: "check" }, signal, { onNews });
    if (signal.aborted) return;
    const verdict = verdictOf(ending, rulings);
    this.#conclude(verdict);
    if (ending.kind === "not_started") unfold("task", true);
    if (verdict.kind === "pass" || verdict.kind === "fail") this.#measurements.noteVerdict(submission, verdict.kind === "pass");
    if (recording && verdict.failure?.saved && verdict.failure.diagnostic?.topic === "messages") {
      openTheater({ mode: "failure", fetch: recorded(recording), onLine: (line) => this.#desk.editor.point(line) });
    }
  }

  /** An experiment sets up its own cluster, and leaves the user's settings alone. @param {Submission} submission @param {string} title */
  async play(submission, title, isExperiment = false) {
    const { task } = submission;
    const signal = this.#begin(submission, { kind: "playing", label: "Live", title, texts: [] });
    const cluster = isExperiment
      ? { nodes: 5, latency: 100, loss: 0, topology: TASKS[task].topology }
      : { ...this.#cluster, topology: this.#topologies[task] ?? TASKS[task].topology };
    /** @type {Runner["fetch"]} */
    const fetch = async (url, options) => (await this.#runner).fetch(url, options);
    /** @type {Show} */
    const show = {
      mode: "live",
      fetch,
      command: isExperiment ? `experiment ${task}` : cluster.loss > 0 ? `loss ${cluster.loss}%` : undefined,
      onSettings: isExperiment ? undefined : (changes) => this.#remember(task, changes),
      onStderr: showStderr,
      onCrash: (crash) => this.#showCrash(crash),
      onSave: async () => saveFile("session.play", await (await fetch("session.play")).text()),
    };
    const ending = await runOn(this.#runner, { ...submission, ...cluster, command: "play" }, signal, { onStart: () => openTheater(show) });
    if (signal.aborted) return;
    closeTheater();
    this.#conclude(verdictOf(ending));
  }

  /** @param {TaskName} task @param {Partial<Cluster>} changes */
  #remember(task, { topology, ...others }) {
    Object.assign(this.#cluster, others);
    if (topology) this.#topologies[task] = topology;
  }

  /** The cluster goes on. The editor gets a mark only if it shows the program that runs. @type {Required<Show>["onCrash"]} */
  #showCrash({ node, error, line }) {
    const marks = line && this.#code !== undefined ? [{ number: line, fact: error }] : [];
    const buttons = marks.map(({ number }) => button(`Show line ${number}`, () => this.#reveal(number)));
    this.#results.showVerdict({ kind: "playing", label: "Error", title: `${node} has raised ${error}`, texts: [] }, buttons);
    byId("verdict").classList.add("troubled");
    this.#desk.editor.mark(marks, marks[0]?.number);
  }

  /** @param {Submission} submission @param {Verdict} headline */
  #begin({ code }, headline) {
    this.#measurements.stop();
    this.clear();
    this.#current = new AbortController();
    this.#code = code === this.#desk.editor.code ? code : undefined;
    this.#desk.editor.pin();
    unfold("task", false);
    byId("verdict").classList.remove("troubled");
    this.#results.showVerdict(headline);
    this.#showStop();
    byId("output").scrollTo(0, 0);
    revealVerdict();
    return this.#current.signal;
  }

  #end() {
    this.#current?.abort();
    this.#current = undefined;
    this.#showStop();
  }

  #showStop() {
    inputById("stop").disabled = !this.#current && !this.#measurements.isRunning;
  }

  /** @param {Verdict} verdict */
  #conclude(verdict) {
    const { kind, marks = [], line, failure } = verdict;
    // The evidence for a failure has its own buttons.
    const buttons = line && !failure ? [button(`Show line ${line}`, () => this.#reveal(line))] : [];
    if (kind === "refused" || kind === "crashed") buttons.push(button("Install gossiper", () => showDialog("installing")));
    this.#end();
    byId("verdict").classList.remove("troubled");
    this.#results.showVerdict(verdict, buttons);
    // A student who has gone on typing stays at the editor.
    if (byId("stale").hidden) revealVerdict();
    // After Stop, the mark of a crash in the live cluster stays.
    if (kind !== "stopped") this.#desk.editor.mark(marks, line);
  }

  /** @param {number} line */
  #reveal(line) {
    if (byId("desk").hidden) byId("wide").click();
    this.#desk.editor.point(line);
    byId("editor").scrollIntoView({ block: "nearest" });
  }
}

/** A smooth scroll would aim at the place that the verdict had before the results grew. */
const revealVerdict = () => byId("verdict").scrollIntoView({ block: "nearest", behavior: "instant" });

/** @param {News & { kind: "searched" }} news */
function searched({ scenarios, cut_short }) {
  const unfinished = cut_short > 0 ? ` ${cut_short} of them ended early, because they took too long.` : "";
  return `These results come from ${count(scenarios, "scenario")}.${unfinished}`;
}

/** Follows the end of the text, unless the user has scrolled up. @param {string} text */
function showStderr(text) {
  const pane = byId("stderr-lines");
  if (pane.textContent === text) return;
  const isAtEnd = pane.scrollTop + pane.clientHeight >= pane.scrollHeight - 4;
  byId("stderr").hidden = !text;
  pane.textContent = text;
  if (isAtEnd) pane.scrollTop = pane.scrollHeight;
}

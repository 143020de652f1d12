// Starts the page, and connects its buttons.

import { startTheme } from "play:report.js";
import { messageOf } from "../text.js";
import { Desk } from "./desk.js";
import { byId, inputById, notify, showDialog, unfold } from "./dom.js";
import { downloadRuntime } from "./downloads.js";
import { Jobs } from "./jobs.js";
import { pack, taskIn, unpack } from "./link.js";
import { Measurements } from "./measurements.js";
import { Runner } from "./runner.js";
import { openSandbox } from "./sandbox.js";
import { Story } from "./story.js";
import { parseSeed } from "./submission.js";
import { TASKS } from "./tasks.js";

/** @import { Submission } from "../protocol.js" */

startTheme();
const hasJspi = typeof WebAssembly === "object" && "Suspending" in WebAssembly;
let seed = 1;
const desk = new Desk();
const story = new Story();
// Whoever shows an animation reports a failure to load it.
const storyLoaded = story.load().catch(() => {});
// The story greets only a newcomer. A link names a task or a program.
if (!desk.hasBegun && !location.hash) story.open();
const runner = hasJspi ? startRunner() : refuseBrowser();
const measurements = new Measurements(runner, desk);
const jobs = new Jobs(runner, desk, measurements);

/** Shows what is known about the program that the editor has opened. A solved task needs its figures more than its steps. */
function showOpened() {
  measurements.onOpen();
  unfold("task", !measurements.isSolved);
  if (!byId("figures").hidden) story.close();
}

/** @param {number} next */
function setSeed(next) {
  seed = next;
  inputById("seed").value = `${seed}`;
}

/** @returns {Promise<never>} */
function refuseBrowser() {
  byId("unsupported").hidden = false;
  byId("unsupported").append(byId("install-steps").cloneNode(true));
  byId("loading").hidden = true;
  for (const id of ["check", "play", "try-own", "try-solution", "try-examples", "examples", "measure"]) inputById(id).disabled = true;
  return new Promise(() => {});
}

async function startRunner() {
  try {
    // On a slow network, the large files would hold up the story.
    await Promise.race([storyLoaded, new Promise((go) => setTimeout(go, 3000))]);
    const onProgress = (/** @type {number} */ share) => byId("loaded").setAttribute("value", `${share}`);
    const [{ script, downloads }, startWorker] = await Promise.all([downloadRuntime(onProgress), openSandbox()]);
    byId("loading-text").textContent = "Starting Python";
    const started = new Runner(() => startWorker(script), downloads);
    await started.ready();
    return started;
  } finally {
    byId("loading").hidden = true;
  }
}

/** @param {string} id @param {(submission: Submission) => unknown} use */
function onSubmit(id, use) {
  byId(id).onclick = () => {
    story.close();
    use({ code: desk.editor.code, task: desk.task, seed });
  };
}

async function openLink() {
  const fragment = location.hash;
  const task = taskIn(fragment);
  if (fragment) story.close();
  if (task) return desk.openDraft(task);
  try {
    const shared = await unpack(fragment);
    if (!shared || !desk.openGuest("This program comes from a link. It runs when you press Check or Play.", shared.code, shared.task)) return;
    setSeed(shared.seed);
    history.replaceState(null, "", fragment);
  } catch (error) {
    notify(messageOf(error));
  }
}

function leaveLink() {
  // Otherwise, a reload would bring back a shared program that the user has left.
  history.replaceState(null, "", location.pathname + location.search);
  // A link's seed must not stick to the user's own drafts.
  setSeed(1);
}

/** @param {Submission} submission */
async function share(submission) {
  inputById("link").value = new URL(await pack(submission), location.href).href;
  byId("copy").textContent = "Copy the link";
  showDialog("sharing");
  inputById("link").select();
}

async function copyLink() {
  try {
    await navigator.clipboard.writeText(inputById("link").value);
    byId("copy").textContent = "Copied";
  } catch {
    inputById("link").select();
    byId("copy").textContent = "Press Ctrl+C to copy";
  }
}

runner.catch((error) => notify(`Python hasn’t started: ${messageOf(error)}. Reload the page to try again.`));
desk.onEdit = () => {
  story.close();
  jobs.onEdit();
  measurements.onEdit();
};
desk.onOpen = () => {
  leaveLink();
  if (!story.isOpen) jobs.clear();
  showOpened();
};
desk.onAdopt = () => {
  leaveLink();
  measurements.onAdopt();
  // A failure's marks don't survive the replacement of the editor's text.
  if (!measurements.isSolved) jobs.clear();
  showOpened();
};
story.onLeave = () => {
  unfold("task", !measurements.isSolved);
  byId("task").querySelector("summary")?.focus();
};
byId("why").onclick = () => {
  jobs.clear();
  unfold("task", false);
  story.open();
  byId("story-next").focus();
};
onSubmit("check", (it) => jobs.check(it));
onSubmit("play", (it) => jobs.play(it, "Each node runs your program"));
onSubmit("try-own", (it) => jobs.play(it, "The experiment, with your program", true));
onSubmit("try-solution", (it) => jobs.play({ ...it, code: TASKS[it.task].solution }, "The experiment, with our solution", true));
onSubmit("try-examples", () => {
  jobs.clear();
  unfold("task", false);
  measurements.showExamples(true);
});
onSubmit("share", share);
byId("seed").onchange = () => {
  const typed = parseSeed(inputById("seed").value.trim());
  if (typed === undefined) notify("The seed must be a whole number of up to 15 digits, such as 1.");
  setSeed(typed ?? seed);
};
byId("reseed").onclick = () => {
  setSeed(parseSeed(`${seed + 1}`) ?? 1);
  byId("check").focus();
  byId("check").click();
};
byId("stop").onclick = () => jobs.stop();
byId("copy").onclick = copyLink;
byId("install").onclick = () => showDialog("installing");
byId("wide").onclick = () => (byId("wide").textContent = byId("desk").toggleAttribute("hidden") ? "Show code" : "Hide code");
addEventListener("keydown", (event) => {
  if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
  event.preventDefault();
  if (event.target === byId("seed")) byId("check").focus();
  byId("check").click();
});
addEventListener("hashchange", openLink);
showOpened();
openLink();

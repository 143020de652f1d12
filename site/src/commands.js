// The command line of `gossiper` for each job. In a terminal, the same command gives the same result.

/** @import { Job, TaskName } from "./protocol.js" */

/**
 * What a comparison must change so that a node gets only its own task's requests. In the task Failure, a node may look for
 * timeouts only at `check_acks`, so that request must come about as often as another node's timer would fire.
 * @type {Record<TaskName, string[]>}
 */
const REQUESTS = {
  fanout: ["--no-topology"],
  rounds: ["--no-topology"],
  failure: ["--topology=tree2", "--drive=check_acks", "--every=250ms"],
  hybrid: ["--topology=tree2"],
};

/** Stored figures are recognized by their command line, so it spells out the defaults that they depend on. */
const DESIGN = ["--nodes=16", "--partition=0,3", "--values=10", "--time-limit=10", "--latency=50", "--seeds=1", "--seed=1", "--virtual"];

/** @param {TaskName} task */
export const comparing = (task) => ["compare", "main.py", ...DESIGN, ...REQUESTS[task]];

/** @param {Job} job */
export function argumentsOf(job) {
  switch (job.command) {
    case "check":
      return ["check", "main.py", `--task=${job.task}`, `--seed=${job.seed}`, "--virtual"];
    case "compare":
      return comparing(job.task);
    case "play":
      return ["play", "main.py", `--nodes=${job.nodes}`, `--topology=${job.topology}`, `--latency=${job.latency}`, `--seed=${job.seed}`, "--virtual", "--web"];
  }
}

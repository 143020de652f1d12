// The texts of the four tasks. Their steps come from the lessons in docs/learn, and the scripts of their experiments from `gossiper play`.

import steps from "built:steps.json";
import failure from "../../../examples/failure.py";
import fanout from "../../../examples/fanout.py";
import hybrid from "../../../examples/hybrid.py";
import rounds from "../../../examples/rounds.py";
import starter from "../../../examples/starter.py";

/** Its second paragraph names the commands of the installed program. */
export const STARTER = starter.replace(/Copy it to main\.py[^"]*/, "Change it, or paste your own main.py, and press Check.\n");

/**
 * @typedef {object} Task
 * @property {string} title
 * @property {string} idea
 * @property {string[]} steps
 * @property {string} section The address of the task's lesson in the manual.
 * @property {string} topology The links with which Play begins.
 * @property {string} experiment
 * @property {string} solution
 */

/** @type {Record<import("../protocol.js").TaskName, Task>} */
export const TASKS = {
  fanout: {
    title: "Fanout",
    idea: "Push each new value to a few random peers.",
    steps: steps.fanout,
    section: "manual/learn/fanout.html",
    topology: "none",
    experiment: "The value 42 spreads on a healthy network. Then the first pushes of 43 are lost. Each node pushes only once, so 43 stays at n1, even after the network heals.",
    solution: fanout,
  },
  rounds: {
    title: "Rounds",
    idea: "Repair losses by repeating what you know.",
    steps: steps.rounds,
    section: "manual/learn/rounds.html",
    topology: "none",
    experiment: "n1 gets 42 while the network loses every message. After the network heals, each round brings more nodes up to date. Each hop waits for a timer, and the traffic never stops.",
    solution: rounds,
  },
  failure: {
    title: "Failure",
    idea: "Forward along a tree, and go around a silent neighbor.",
    steps: steps.failure,
    section: "manual/learn/tree.html",
    topology: "tree2",
    experiment: "Five nodes form a line, and n2 is dead. n1 gets no acknowledgement, and then sends 42 past n2. When n2 returns, no node brings it up to date.",
    solution: failure,
  },
  hybrid: {
    title: "Hybrid",
    idea: "Let the tree be fast, and let gossip repair the rest.",
    steps: steps.hybrid,
    section: "manual/learn/hybrid.html",
    topology: "tree2",
    experiment: "The link between n1 and n3 is cut. The tree brings 42 to the other nodes at once. n3 gets the value later, in a round of gossip.",
    solution: hybrid,
  },
};

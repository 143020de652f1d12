// What the figures of each task mean. Any program that passes gets these sentences, so each claim must follow from its own figures.

/** @import { Comparison, Row, TaskName } from "../protocol.js" */
/** @typedef {"reached" | "time_ms" | "rounds" | "round_ms" | "messages_per_value"} Key */
/**
 * The figures of a run in words. A figure that the run lacks, such as a time to all that is "never", is empty.
 * @typedef {Record<Key, string> & { isWhole: boolean }} Run
 * @typedef {{ calm: Run, split: Run, nodes: number, limit: string }} Figures `calm` had no faults, and `split` a partition.
 */

/** @param {Figures} figures */
const tooSlow = ({ calm, nodes, limit }) =>
  `Even without a fault, the values reach only ${calm.reached} of the ${nodes} nodes within the run’s ${limit}, for ${calm.messages_per_value} messages each.`;

/** @type {Record<TaskName, { read(figures: Figures): string, question: string }>} */
const LESSONS = {
  fanout: {
    read({ calm, split, nodes, limit }) {
      const cost = `for ${calm.messages_per_value} messages each`;
      // The time to all is that of the median value, so it exists although some values miss nodes.
      if (!calm.isWhole && calm.time_ms) return `Most values reach all ${nodes} nodes, but on average only ${calm.reached} of them, ${cost}; a node that no peer happens to choose never hears of a value.`;
      if (!calm.isWhole) return `Even without a fault, the values reach only ${calm.reached} of the ${nodes} nodes within ${limit}, ${cost}; a node that no peer happens to choose never hears of a value.`;
      const partition = split.isWhole ? "and they also do after a partition" : `but only ${split.reached} after a partition, in which pushes are lost`;
      return `In this run, the values reach all ${nodes} nodes, ${cost}, ${partition}.`;
    },
    question: "Change K, and check again. How does the reach grow with K, what does that cost, and why is 100 % here no guarantee?",
  },
  rounds: {
    read(figures) {
      const { calm, split, nodes } = figures;
      if (!calm.time_ms) return tooSlow(figures);
      const time = calm.rounds ? `${calm.rounds} rounds of ${calm.round_ms}, or ${calm.time_ms},` : calm.time_ms;
      const partition = split.isWhole ? "the rounds also repair a partition" : `after a partition, values reach ${split.reached} of the nodes within the run`;
      return `A value needs ${time} to reach all ${nodes} nodes, for ${calm.messages_per_value} messages, and ${partition}.`;
    },
    question: "Halve the interval, and check again. What happens to the time, to the number of rounds, and to the messages?",
  },
  failure: {
    read(figures) {
      const { calm, split, nodes } = figures;
      if (!calm.time_ms) return tooSlow(figures);
      const partition = split.isWhole ? "and it also does after a partition" : `but only ${split.reached} of them after a partition, which loses the direct messages, too`;
      return `Along the tree, a value reaches all ${nodes} nodes in ${calm.time_ms}, for ${calm.messages_per_value} messages, ${partition}.`;
    },
    question: "Compare this row with your rounds, or with the example’s. How much time does the tree save, and what do rounds do after a partition that a bypass doesn’t?",
  },
  hybrid: {
    read(figures) {
      const { calm, split, nodes } = figures;
      if (!calm.time_ms) return tooSlow(figures);
      const partition = split.isWhole && split.time_ms ? `and in ${split.time_ms} despite a partition` : `and ${split.reached} of them within the run after a partition`;
      return `A value reaches all ${nodes} nodes in ${calm.time_ms}, ${partition}; the tree and the gossip together cost ${calm.messages_per_value} messages per value.`;
    },
    question: "Double the interval, and check again. Which figures does the tree keep, which depend on the gossip, and what does the hybrid pay for having both?",
  },
};

/** @param {TaskName} task */
export const questionOf = (task) => LESSONS[task].question;

/**
 * One sentence about a program's figures.
 * @param {TaskName} task @param {Comparison} comparison @param {(key: Key, value: number) => string} format
 */
export function readingOf(task, { cases, time_limit_ms }, format) {
  /** @param {Row} row @returns {Run} */
  const words = (row) => {
    const say = (/** @type {Key} */ key) => {
      const value = row[key]?.median;
      return typeof value === "number" ? format(key, value).replace(" ", "\u00a0") : "";
    };
    const [reached, time_ms, rounds, round_ms] = [say("reached"), say("time_ms"), say("rounds"), say("round_ms")];
    return { reached, time_ms, rounds, round_ms, messages_per_value: say("messages_per_value"), isWhole: row.reached?.median === 1 };
  };
  const [calm, split] = cases.map(({ rows }) => words(rows[0]));
  return LESSONS[task].read({ calm, split, nodes: cases[0].nodes, limit: `${time_limit_ms / 1000}\u00a0s` });
}

// Makes a topic's keys equal to those of a file.

import { writeAll } from "./batches.js";
import { UnavailableError } from "./errors.js";
import { planOf } from "./export.js";

/** @import { ImportOptions, ImportPlan } from "../types.js" */
/** @import { Item } from "./export.js" */
/** @import { Listing } from "./listing.js" */
/** @import { Nodes } from "./nodes.js" */

const RERUN = "it is safe to run the import again, which makes the rest";

/**
 * Compares a file's items with a node's keys, and writes the differences.
 *
 * A node that isn't current may have missed changes. A key can then look unchanged although the
 * cluster has another value, and pruning overlooks the keys that the node lacks. The import writes
 * the differences anyway, so that a fix can go out during an outage. It then compares again with a
 * current node, and only that comparison lets it succeed.
 * @param {Nodes} nodes @param {string} path @param {Listing} listing @param {Item[]} items
 * @param {ImportOptions} options
 */
export async function importItems(nodes, path, listing, items, options) {
  const { prefix = "", prune = false, dryRun, signal } = options;

  /** Returns the number of changes. @param {ImportPlan} plan */
  async function write(plan) {
    const unchanged = new Set(plan.unchanged);
    const values = items.filter(({ key }) => !unchanged.has(key));
    const writes = [...values, ...plan.removed.map((key) => ({ key }))];
    await writeAll(nodes, path, writes, RERUN, signal);
    return writes.length;
  }

  const listed = await listing.read(prefix, signal);
  const plan = planOf(items, listed.entries, prune);
  const isCertain = listed.isCurrent || !(prune || plan.unchanged.length > 0);
  if (dryRun) {
    if (!isCertain)
      nodes.warn(`the node isn't current (${listed.state}), so the plan may lack keys`);
    return plan;
  }
  const count = await write(plan);
  if (isCertain) return plan;
  const entries = await listing.whenCurrent(prefix, signal).catch((error) => {
    if (!(error instanceof UnavailableError) || error === signal?.reason) throw error;
    throw new UnavailableError(
      `the import has changed ${count} of the keys, but only a current node can tell ` +
        `whether other keys differ from the file; run the import again there: ${error.message}`,
      { cause: error },
    );
  });
  const rest = planOf(items, entries, prune);
  await write(rest);
  return merged(plan, rest);
}

/**
 * Lists each key once, by the first change that the import has made to it.
 * @param {ImportPlan} first @param {ImportPlan} second @returns {ImportPlan}
 */
function merged(first, second) {
  const skipped = new Set(first.unchanged);
  const wasSkipped = (/** @type {string} */ key) => skipped.has(key);
  return {
    added: [...first.added, ...second.added.filter(wasSkipped)],
    changed: [...first.changed, ...second.changed.filter(wasSkipped)],
    removed: [...new Set([...first.removed, ...second.removed])].sort(),
    unchanged: second.unchanged.filter(wasSkipped),
  };
}

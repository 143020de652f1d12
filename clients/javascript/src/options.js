// Refuses the arguments that a method would ignore, because a misspelled `ifMatch` or `dryRun` must not write.

const WRITE = ["reach", "zones", "reachTimeout", "signal"];

/** The options of each method. types.d.ts documents them. */
const KNOWN = {
  Gossiper: [
    "token",
    "tokenFile",
    "timeout",
    "retryFor",
    "idleTimeout",
    "maxRequests",
    "ca",
    "caFile",
    "onWarning",
  ],
  topic: [],
  messages: ["since", "reader", "autoConfirm", "signal"],
  history: ["since", "signal"],
  latest: ["prefix", "signal"],
  view: ["prefix", "cache", "renewals", "signal"],
  hold: ["ttl", "signal"],
  members: ["signal"],
  removeReader: ["signal"],
  publish: ["idempotencyKey", ...WRITE],
  publishBatch: ["idempotencyKey", ...WRITE],
  set: ["ttl", "lifetime", "retry", "ifMatch", "ifAbsent", "idempotencyKey", ...WRITE],
  remove: ["retry", "ifMatch", "idempotencyKey", ...WRITE],
  removePrefix: ["signal"],
  get: ["signal"],
  getBytes: ["signal"],
  entry: ["signal"],
  entries: ["prefix", "signal"],
  revisions: ["limit", "signal"],
  restore: ["id", ...WRITE],
  exportKeys: ["prefix", "signal"],
  importKeys: ["prefix", "prune", "dryRun", "signal"],
};

/**
 * Returns the options among the last arguments of a call.
 * @template T
 * @param {keyof typeof KNOWN} method @param {[T?, ...unknown[]]} rest
 * @returns {Partial<T>}
 */
export function optionsOf(method, [options, ...extra]) {
  /** @type {string[]} */
  const known = KNOWN[method];
  const hint = () =>
    known.length > 0 ? `its options are { ${known.join(", ")} }` : "it has no options";
  if (extra.some((argument) => argument !== undefined)) {
    throw new TypeError(`${method}() doesn't take arguments after its options`);
  }
  if (options === undefined || options === null) return {};
  const type = Object.prototype.toString.call(options).slice("[object ".length, -1);
  if (!["Object", "Module"].includes(type)) {
    const patterns = ["messages", "history", "latest"].includes(method) && type === "String";
    const advice = patterns ? "pass several patterns to the client's method as an array" : hint();
    throw new TypeError(`${method}() doesn't take an argument of type ${type}: ${advice}`);
  }
  for (const [name, value] of Object.entries(options)) {
    if (value !== undefined && !known.includes(name)) {
      throw new TypeError(`${method}() doesn't take the unknown option "${name}": ${hint()}`);
    }
  }
  return options;
}

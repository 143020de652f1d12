// Reports arguments that a method would ignore. JavaScript itself accepts any.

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

// A program that passes its data as options could otherwise cause new warnings without end.
const WARNINGS_MAX = 100;

/** Warns of each mistake once. It doesn't throw, because such programs may otherwise work. */
export class OptionChecker {
  #warn;
  /** @type {Set<string>} */
  #given = new Set();

  /** @param {(warning: string) => void} warn */
  constructor(warn) {
    this.#warn = warn;
  }

  /**
   * Returns the options among the last arguments of a call.
   * @template T
   * @param {keyof typeof KNOWN} method @param {[T?, ...unknown[]]} rest
   * @returns {Partial<T>}
   */
  check(method, [options, ...extra]) {
    /** @type {string[]} */
    const known = KNOWN[method];
    const hint = known.length > 0 ? `its options are { ${known.join(", ")} }` : "it has no options";
    if (extra.some((argument) => argument !== undefined)) {
      this.warn(`${method}() ignores the arguments after its options`);
    }
    if (options === undefined || options === null) return {};
    const type = Object.prototype.toString.call(options).slice("[object ".length, -1);
    if (!["Object", "Module"].includes(type)) {
      const patterns = ["messages", "history", "latest"].includes(method) && type === "String";
      const advice = patterns ? "pass several patterns to the client's method as an array" : hint;
      this.warn(`${method}() ignores an argument of type ${type}: ${advice}`);
      return {};
    }
    for (const [name, value] of Object.entries(options)) {
      if (value !== undefined && !known.includes(name)) {
        this.warn(`${method}() ignores the unknown option ${JSON.stringify(name)}: ${hint}`);
      }
    }
    return options;
  }

  /**
   * Like `check`, but it throws instead of warning.
   * @template T
   * @param {keyof typeof KNOWN} method @param {[T?, ...unknown[]]} rest
   */
  require(method, rest) {
    return new OptionChecker((warning) => {
      throw new TypeError(warning.replace("ignores", "doesn't take"));
    }).check(method, rest);
  }

  /** @param {string} warning */
  warn(warning) {
    if (this.#given.has(warning) || this.#given.size >= WARNINGS_MAX) return;
    this.#given.add(warning);
    this.#warn(warning);
  }
}

// The messages between the page and its worker. crates/gossiper/src/check/page.rs writes the news of a check.

import type { Diagnostic } from "./diagnostic.js";

export type TaskName = "fanout" | "rounds" | "failure" | "hybrid";

/** A program and the settings of its check. A link holds the same three fields. */
export interface Submission {
  code: string;
  task: TaskName;
  seed: number;
}

export interface Criterion {
  id: string;
  name: string;
  source: "sample" | "task" | "advice";
}

export interface Ruling extends Criterion {
  status: "pass" | "note" | "warning" | "fail" | "not_reached";
  reason: string;
  saved: string | null;
  /** A failure, a warning, and a note each have one. */
  diagnostic: Diagnostic | null;
}

export interface Progress {
  kind: "progress";
  phase: "samples" | "probing" | "playing" | "confirming" | "shrinking";
  /** The scenarios, in the phase "playing". */
  played: number | null;
  total: number | null;
}

export type News =
  | { kind: "criteria"; criteria: Criterion[] }
  | Progress
  /** The status of a rule while the check goes on. Its ruling follows. */
  | { kind: "preview"; id: string; status: Ruling["status"] }
  | { kind: "ruling"; ruling: Ruling }
  /** The search has found no broken rule. */
  | { kind: "searched"; scenarios: number; cut_short: number; is_slow: boolean }
  /** A node has written a traceback, but no rule broke. */
  | { kind: "crash"; diagnostic: Diagnostic }
  /** The saved failure, in the JSON that the page of `gossiper play` reads. */
  | { kind: "recording"; json: string; loses_gossip: boolean }
  /** A node has started a thread. */
  | { kind: "threads" };

/** A figure over the seeds. `null` means "never". */
export type Spread = Record<"min" | "median" | "max", number | null>;

/** One program in one setting, as docs/learn/compare.md describes it. */
export type Row = Record<"reached" | "complete" | "time_ms" | "rounds" | "round_ms" | "messages_per_value", Spread | null> & {
  program: string;
  runs: number;
  problems: string[];
  /** Figures that 0.8.0 has stored lack these three fields. */
  still_sending?: boolean;
  empty_replies_per_value?: Spread | null;
  other_messages_per_value?: Spread | null;
};

/** The output of `gossiper compare --json`. */
export interface Comparison {
  command: string;
  values: number;
  time_limit_ms: number;
  latency_ms: number;
  seeds: number;
  ages_ms: number[];
  cases: { title: string; nodes: number; partition_ms: number; rows: Row[] }[];
}

/** How a job has ended. */
export type Ending =
  | { kind: "pass" | "fail" | "stopped" }
  /** The node doesn't know these requests of its task. */
  | { kind: "not_started"; unknown: string[] }
  | { kind: "measured"; comparison: Comparison }
  /** The reason is a sentence, and may be empty. */
  | { kind: "undecided" | "crashed"; reason: string }
  /** The reason is a clause, such as "it uses a socket". */
  | { kind: "refused" | "endless"; reason: string; line?: number | null };

/** The settings of a live cluster. */
export interface Cluster {
  nodes: number;
  topology: string;
  /** In ms. */
  latency: number;
  /** In percent. */
  loss: number;
}

export type Job =
  | (Submission & { command: "check" })
  | (Omit<Submission, "seed"> & { command: "compare" })
  | (Submission & Cluster & { command: "play" });

/** A request of the page of `gossiper play`. */
export interface Request {
  id: number;
  method: string;
  url: string;
  body: string;
}

/** The large files, compressed with gzip. */
export type Downloads = Record<"python" | "library" | "gossiper", Blob>;

export type ToWorker =
  | { kind: "boot"; downloads: Downloads }
  | { kind: "run"; job: Job }
  | { kind: "request"; request: Request }
  | { kind: "stop" };

export type FromWorker =
  | { kind: "booted" }
  | { kind: "broken"; reason: string }
  | { kind: "alive" }
  | { kind: "news"; news: News }
  | { kind: "answer"; id: number; status: number; body: string }
  | { kind: "ended"; ending: Ending };

// A failure, a warning, or a note of the checker, as data. Prose may have code between backticks. Any text may come from the
// user's program, and the checker has already limited its length.

export interface Diagnostic {
  severity: "error" | "warning" | "note";
  /** The name of the sample or the rule. */
  rule: string;
  /** What went wrong, in one sentence. */
  headline: string;
  details: string[];
  /** In the order of time. */
  events: Event[];
  /** The short names of long values, such as `v1`. The animation uses the same names. */
  aliases: { name: string; value: string }[];
  /** For a sample, aligned rows with what was expected and what was printed. */
  comparison: string[];
  /** For a traceback, there is one for each frame of the program, the innermost last. */
  excerpts: Excerpt[];
  /** `lines` has the traceback only if no excerpt shows it. */
  exception: { node: string | null; name: string; message: string; module: string | null; lines: string[] } | null;
  stderr: { node: string | null; lines: string[] } | null;
  /** An animation explains only a failure that is about messages. */
  topic: "messages" | "timer" | "crash" | "output";
  /** A hint with a flag is for the installed program. */
  next: { hints: { text: string; flag: string | null }[] };
  /** Where the rule comes from, and the scenario. */
  background: string[];
}

/** `at` is in ms, and a sample has no times. `line` has sent the message, or printed the text. */
export type Event =
  | { kind: "message"; at: number | null; from: string; to: string; type: string; fields: string; fate: string | null; line: number | null; is_wrong: boolean }
  | { kind: "fault"; at: number | null; text: string }
  | { kind: "log"; at: number | null; from: string; text: string }
  | { kind: "output"; at: number | null; from: string; text: string; line: number | null };

export interface Excerpt {
  title: string;
  /** A `fact` says what the line is known to have done wrong, such as "prints to stdout". */
  lines: { number: number; text: string; state: "ran" | "skipped" | "neutral"; fact: string | null }[];
  /** What the code has read at that moment. */
  values: { name: string; value: string }[];
}

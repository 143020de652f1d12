// The types of what TypeScript can't see: JSPI, and the modules that tools/bundle.js provides.

declare namespace WebAssembly {
  const Suspending: new (call: (...values: any[]) => unknown) => Function;
  function promising(call: Function): (...values: number[]) => Promise<number>;
}

declare module "*.py" {
  const text: string;
  export default text;
}

declare module "built:*.wasm" {
  const bytes: Uint8Array<ArrayBuffer>;
  export default bytes;
}

declare module "built:files.json" {
  type Name = "python" | "library" | "gossiper" | "worker" | "story" | "sandbox" | "stage";
  const files: Record<Name, { url: string; bytes: number }>;
  export default files;
}

declare module "built:steps.json" {
  const steps: Record<import("./protocol.js").TaskName, string[]>;
  export default steps;
}

declare module "compare:figures.js" {
  type Comparison = import("./protocol.js").Comparison;
  type Row = import("./protocol.js").Row;
  export interface Look {
    color: string;
    width: number;
    dash?: number[];
  }
  export type Key = "reached" | "complete" | "time_ms" | "rounds" | "other_messages_per_value";
  export const COLUMNS: Record<Key, { title: string; meaning: string; format(value: number, comparison: Comparison): string }>;
  export function cell(row: Row, key: Key, comparison: Comparison): HTMLElement;
  export function intervalOf(row: Row): string;
  export function swatch(look: Look): SVGElement;
  export function coveragePanel(
    box: HTMLElement, comparison: Comparison, one: Comparison["cases"][number], options: { lines: (Row & { look: Look })[]; height: number },
  ): { remove(): void; plot: { width: number; height: number; setSize(size: { width: number; height: number }): void } };
}

declare module "play:main.js";

declare module "play:report.js" {
  type Child = Node | string | null | undefined | Child[];
  export function el<Tag extends keyof HTMLElementTagNameMap>(tag: Tag, props?: object, ...children: Child[]): HTMLElementTagNameMap[Tag];
  export function icon(paths: string[], props?: object): SVGElement;
  export function listed(words: string[]): string;
  export function ms(time: number): string;
  export function count(number: number, noun: string, plural?: string): string;
  export function startTheme(): void;
  export function setTheme(name: string): void;
  export function onTheme(listener: () => void): () => void;
}

declare module "play:view.js" {
  export function errorOf(crash: { text: string }): string;
}

declare module "play:state.js" {
  interface Trace {
    now: number;
    nodes: { name: string; stderr: { at: number; line: string }[]; crashes: { at: number; text: string }[] }[];
    network(time: number): { loss: number; latency: number };
    messages: { at: number; role: string; values: string[] }[];
    byId: Map<number | undefined, { source?: { number: number } }>;
  }
  export const state: {
    trace?: Trace;
    status: { topology?: string };
    t: number;
    isPlaying: boolean;
    isFollowing: boolean;
    selection?: { id?: number };
  };
  export const session: { fetch(url: string, options?: { method?: string; body?: string }): Promise<Response> };
  export function change(changes: Partial<typeof state>): void;
  export function onRefresh(listener: () => void): void;
  export function send(line: string): void;
  export function showOpened(): void;
}

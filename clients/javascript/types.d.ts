/** Text is sent as UTF-8. */
export type Payload = string | Uint8Array;

/** All times are in milliseconds. */
export interface Options {
  /** A token from the nodes' `--token-file`. */
  token?: string | undefined;
  /** A file with that token. The client reads it again when a node refuses it. Only in Node. */
  tokenFile?: string | URL | undefined;
  /** The limit for one attempt. The default is 10 seconds. */
  timeout?: number;
  /** How long requests and `history()` retry. The default is 30 seconds. */
  retryFor?: number;
  /** A silent subscription to messages reconnects after this time. The default is 35 seconds. */
  idleTimeout?: number;
  /** Beyond this many requests at a time, further ones queue. The default is 32. */
  maxRequests?: number;
  /** The PEM certificates of a private CA, instead of the default ones. Only in Node. */
  ca?: string | Uint8Array | readonly (string | Uint8Array)[] | undefined;
  /** A file with those certificates, which is read again when they reject a node. Only in Node. */
  caFile?: string | URL | undefined;
  /** Reports outages and gaps. The default is `console.warn`. */
  onWarning?: (warning: string) => void;
}

export interface Abortable {
  /** Aborting makes the call or loop throw the signal's reason. */
  signal?: AbortSignal | undefined;
}

export interface WriteOptions extends Abortable {
  /** Waits until this many nodes have stored the write. If too few do, it throws a `ReachError`. */
  reach?: number;
  /** Waits until nodes in this many zones have stored it. Nodes without a zone don't count. */
  zones?: number;
  /** How many milliseconds to wait for them. The default is 5 seconds. */
  reachTimeout?: number;
}

export interface PublishOptions extends WriteOptions {
  /** Repeating a write with the same key has no effect. The default is a random key. */
  idempotencyKey?: string | undefined;
}

export interface RemoveOptions extends PublishOptions {
  /** With `false`, there is only one attempt. */
  retry?: boolean;
  /** Throws a `ConflictError` unless the value has this id. Each node checks that by itself. */
  ifMatch?: string | undefined;
}

export interface SetOptions extends RemoveOptions {
  /** Throws a `ConflictError` if the key has a value. Each node checks that by itself. */
  ifAbsent?: boolean | undefined;
  /** Removes the key after this many milliseconds. */
  ttl?: number | undefined;
  /** Another name for `ttl`. */
  lifetime?: number;
}

export interface PrefixOptions extends Abortable {
  /** Selects the keys that begin with this. */
  prefix?: string | undefined;
}

export interface ViewOptions extends PrefixOptions {
  /** A file from which the view starts if no node answers. Only in Node. */
  cache?: string | URL | undefined;
  /** With `false`, the node doesn't send the writes that only renew a TTL. */
  renewals?: boolean | undefined;
}

export interface HoldOptions extends Abortable {
  /** The key expires this many milliseconds after its last renewal. */
  ttl: number;
}

export interface RevisionsOptions extends Abortable {
  limit?: number | undefined;
}

export interface RestoreOptions extends WriteOptions {
  /** The id of a revision. The default is the last value that differs from the current one. */
  id?: string | undefined;
}

export interface ImportOptions extends PrefixOptions {
  /** Also removes the keys that the file lacks. */
  prune?: boolean | undefined;
  /** Only returns the plan. */
  dryRun?: boolean | undefined;
}

/** The keys of an import, by what it does with them. */
export interface ImportPlan {
  added: string[];
  changed: string[];
  removed: string[];
  unchanged: string[];
}

export interface HistoryOptions extends Abortable {
  /** `"now"`, `"start"`, or a message's position. */
  since?: string | undefined;
}

export interface MessagesOptions extends HistoryOptions {
  /** Resumes after this reader's last acknowledged message. A new one defaults to the start. */
  reader?: string | undefined;
  /**
   * A reader needs this option. With `true`, asking for the next message acknowledges the previous
   * one, so your loop must finish each message first. With `false`, only `confirm()` acknowledges.
   */
  autoConfirm?: boolean | undefined;
}

export interface Receipt {
  id: string;
  /** It is false only in the receipt of a `ReachError`. */
  reached: boolean;
  /** With `reach` or `zones`, the nodes that have confirmed. */
  at: string[];
  /** With `reach` or `zones`, the nodes that haven't. */
  lacking: string[];
  /** The zones of the nodes in `at`, if any has one. */
  zones?: string[];
}

export interface BatchReceipt extends Omit<Receipt, "id"> {
  ids: string[];
}

/** A published message, or a change of `key`. */
export interface Message {
  id: string;
  topic: string;
  payload: Uint8Array;
  /** The payload, decoded as UTF-8. */
  text: string;
  /** The node that accepted the message. */
  publisher: string;
  /** The name of the token that wrote it, if that has one. */
  author?: string | undefined;
  time: Date;
  key: string | undefined;
  /** Whether the message removes its key. */
  removed: boolean;
  /** Whether earlier messages may have expired before the subscription got them. */
  afterGap: boolean;
  /** Pass this as `since` to resume with the same topics, at any node. */
  position: string;
}

/** The write that has set a value. */
export interface Details {
  /** Pass this as `ifMatch` to replace only this value. */
  id: string;
  /** Of two changes of a key, the higher version wins. A cache file of version 0.4 doesn't say. */
  version: number | undefined;
  time: Date;
  /** The node that accepted the write. */
  publisher: string;
  /** The name of the token that made the write, if that has one. */
  author: string | undefined;
  /** The TTL in milliseconds, as it was set. */
  ttl: number | undefined;
}

export interface Entry extends Details {
  topic: string;
  key: string;
  /** The payload, decoded as UTF-8. */
  value: string;
  payload: Uint8Array;
}

/** A key that is gone. */
export interface Removal {
  topic: string;
  key: string;
  value: undefined;
  payload: undefined;
  /** Whether its TTL has ended. */
  expired: boolean;
}

/** The new value of a key. `value` and `payload` are undefined if the key is gone. */
export type Change = Entry | Removal;

/** A change in the history of a key. `value` and `payload` are undefined for a removal. */
export interface Revision extends Details {
  value: string | undefined;
  payload: Uint8Array | undefined;
  /** Whether this change decides the key. */
  isCurrent: boolean;
  /** The ids of conditional writes that other nodes accepted for the same value. */
  conflictWith: string[];
}

/** Keys and their values as text. It reads like a `Map`, without I/O, and stays current. */
export interface View extends Iterable<[string, string]> {
  /** Whether the view has the values of a node that has caught up. If not, see `problem`. */
  readonly isCurrent: boolean;
  /** Why the view isn't current, in words for a log or a health check. */
  readonly problem: string | undefined;
  /** The keys for which the view keeps a change that the cluster lacks, as after a restore. */
  readonly lostKeys: string[];
  readonly size: number;
  get(key: string): string | undefined;
  has(key: string): boolean;
  /** Returns a value with its bytes, id, version, time, publisher, and author. */
  entry(key: string): Entry | undefined;
  keys(): IterableIterator<string>;
  values(): IterableIterator<string>;
  entries(): IterableIterator<[string, string]>;
  toJSON(): Record<string, string>;
  /** Calls `callback` with each later change, in order. Returns a function that undoes this. */
  onChange(callback: (change: Change) => unknown): () => void;
  /** Stops following. The view keeps its values, and is no longer current. */
  close(): Promise<void>;
}

/** A key that the client renews. It is no lock. */
export interface Hold {
  readonly key: string;
  /** Whether a node has stored a renewal whose TTL hasn't ended. */
  readonly isHeld: boolean;
  /** Removes the key. If no node answers, it expires instead. */
  close(): Promise<void>;
}

export interface Member {
  name: string;
  /** Whether the answering node can reach it. */
  connected: boolean;
  addresses: string[];
  /** Its zone, if it has one. */
  zone?: string;
}

/** Iterate over it with `for await`. */
export interface Subscription<T> extends AsyncIterable<T> {
  next(): Promise<IteratorResult<T, void>>;
  /** Connects now, instead of when the loop begins. */
  ready(): Promise<Subscription<T>>;
  /** Acknowledges all messages that a reader has delivered, including the current one. */
  confirm(): Promise<void>;
  /** Acknowledges only these, in any order. The reader resumes at its first unacknowledged one. */
  confirm(messages: Message | readonly Message[]): Promise<void>;
  /** Ends the subscription. A loop finishes its current message, and ends without an error. */
  close(): Promise<void>;
}

/** The stored messages. The loop ends after the last one. */
export interface MessageHistory extends Subscription<Message> {
  /**
   * Whether messages may have expired after the last one that was delivered. Check it after the
   * loop, because no message's `afterGap` shows such a gap.
   */
  readonly hasTrailingGap: boolean;
  ready(): Promise<MessageHistory>;
}

/** The value of each key, and then the changes. */
export interface Latest extends Subscription<Change> {
  /** Whether the changes so far were all that a caught-up node had sent. */
  readonly isCurrent: boolean;
  ready(): Promise<Latest>;
  /** Waits until the first values are complete, and returns those that weren't yielded yet. */
  initial(): Promise<Change[]>;
}

/** Messages and keys under one name. */
export interface Topic {
  readonly name: string;
  /** Publishes a message. Subscribers get it once, however many attempts it takes. */
  publish(payload: Payload, options?: PublishOptions): Promise<Receipt>;
  /** Publishes up to 10,000 messages in order. They can't contain line feeds. */
  publishBatch(payloads: readonly Payload[], options?: PublishOptions): Promise<BatchReceipt>;
  set(key: string, value: Payload, options?: SetOptions): Promise<Receipt>;
  remove(key: string, options?: RemoveOptions): Promise<Receipt>;
  get(key: string, options?: Abortable): Promise<string | undefined>;
  getBytes(key: string, options?: Abortable): Promise<Uint8Array | undefined>;
  /** Returns all keys with their values, sorted by key. */
  entries(options?: PrefixOptions): Promise<Entry[]>;
  /** Returns the value of a key with its id, time, and author. */
  entry(key: string, options?: Abortable): Promise<Entry | undefined>;
  /** Removes the keys that begin with `prefix`, and returns how many the node had. */
  removePrefix(prefix: string, options?: Abortable): Promise<number>;
  /** Returns the history of a key, newest first. */
  revisions(key: string, options?: RevisionsOptions): Promise<Revision[]>;
  /** Sets a key to an earlier value. Throws a `RangeError` if its history has no such value. */
  restore(key: string, options?: RestoreOptions): Promise<Receipt>;
  /**
   * Returns the keys as JSON Lines, like `gossiperd export`. Throws an `UnavailableError` if the
   * export would be empty at a node that isn't current.
   */
  exportKeys(options?: PrefixOptions): Promise<string>;
  /**
   * Sets the keys of an export. An invalid one throws a `TypeError` before any write. It writes in
   * batches, and isn't atomic: after an error, run it again. At a node that isn't current, it
   * writes the keys that differ, and then needs a current node to confirm the others, or throws an
   * `UnavailableError` after `retryFor`.
   */
  importKeys(content: Payload, options?: ImportOptions): Promise<ImportPlan>;
  /** Returns when the values are complete. Aborting the signal later closes the view. */
  view(options?: ViewOptions): Promise<View>;
  /** Sets a key with a TTL, and renews it until the hold is closed or its signal aborts. */
  hold(key: string, value: Payload, options: HoldOptions): Promise<Hold>;
  /** Follows the topic, by default from now on. */
  messages(options?: MessagesOptions): Subscription<Message>;
  /** Yields the stored messages, and then ends. */
  history(options?: HistoryOptions): MessageHistory;
  /** Yields the value of each key, and then the changes. */
  latest(options?: PrefixOptions): Latest;
}

/** A client for one or more nodes of a cluster. */
export class Gossiper {
  constructor(urls: string | URL | readonly (string | URL)[], options?: Options);
  /** Returns the topic with exactly this name. Topics need not be created. */
  topic(name: string): Topic;
  /** Like {@link Topic.messages}, for patterns such as `orders.*` and `config.>`. */
  messages(patterns: string | readonly string[], options?: MessagesOptions): Subscription<Message>;
  history(patterns: string | readonly string[], options?: HistoryOptions): MessageHistory;
  latest(patterns: string | readonly string[], options?: PrefixOptions): Latest;
  members(options?: Abortable): Promise<Member[]>;
  /** Makes the cluster forget a reader and its position. */
  removeReader(name: string, options?: Abortable): Promise<void>;
  /** Ends all subscriptions, views, holds, and requests. */
  close(): Promise<void>;
}

/** The base class. It is also thrown if the client is closed, or a server isn't a node. */
export class GossiperError extends Error {}

/** A request was refused, or a topic is out of space. Repeating it won't help. */
export class RefusedError extends GossiperError {
  constructor(reason: string, status: number);
  reason: string;
  status: number;
  /** Tells refusals with the same status apart, such as "no_space" and "no_memory". */
  code?: string;
}

/** The condition of a write doesn't hold: the key has changed since it was read. */
export class ConflictError extends RefusedError {
  /** The id of the key's value at that node, if it has one. */
  currentId: string | undefined;
}

/** No node answered in time. A write may still take effect. */
export class UnavailableError extends GossiperError {
  /** If a write has failed, this key makes it safe to try again. */
  idempotencyKey: string | undefined;
}

/** A write is stored, but fewer nodes or zones than wanted have confirmed it in time. */
export class ReachError extends GossiperError {
  constructor(message: string, receipt: Receipt | BatchReceipt, idempotencyKey: string);
  /** Names the write, the nodes that have confirmed it, and the nodes that haven't. */
  receipt: Receipt | BatchReceipt;
  /** With this key, the same call waits again, instead of making a second write. */
  idempotencyKey: string;
}

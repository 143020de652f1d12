/** Text is sent as UTF-8. */
export type Payload = string | Uint8Array;

/** All times are in milliseconds. */
export interface Options {
  /** A token from the nodes' `--token-file`. */
  token?: string | undefined;
  /** The limit for one attempt. The default is 10 seconds. */
  timeout?: number;
  /** How long requests and `history()` retry. The default is 30 seconds. */
  retryFor?: number;
  /** A silent subscription reconnects after this time. The default is 35 seconds. */
  idleTimeout?: number;
  /** Beyond this many requests at a time, further ones queue. The default is 32. */
  maxRequests?: number;
  /** The PEM certificates of a private CA, instead of the default ones. Only in Node. */
  ca?: string | Uint8Array | readonly (string | Uint8Array)[] | undefined;
  /** Reports outages, gaps, and arguments that are ignored. The default is `console.warn`. */
  onWarning?: (warning: string) => void;
}

export interface Abortable {
  /** Aborting makes the call or loop throw the signal's reason. */
  signal?: AbortSignal | undefined;
}

export interface WriteOptions extends Abortable {
  /** Waits until this many nodes have stored the write. Check the receipt's `reached`. */
  reach?: number;
  /** How many milliseconds to wait for them. The default is 5 seconds. */
  reachTimeout?: number;
}

export interface PublishOptions extends WriteOptions {
  /** Publishing again with the same key adds no message. The default is a random key. */
  idempotencyKey?: string | undefined;
}

export interface RemoveOptions extends WriteOptions {
  /** A retry may write the change again. With `false`, there is only one attempt. */
  retry?: boolean;
}

export interface SetOptions extends RemoveOptions {
  /** Removes the key after this many milliseconds. */
  ttl?: number;
  /** Another name for `ttl`. */
  lifetime?: number;
}

export interface HistoryOptions extends Abortable {
  /** `"now"`, `"start"`, or a message's position. */
  since?: string | undefined;
}

export interface MessagesOptions extends HistoryOptions {
  /** Resumes after this reader's last acknowledged message. A new one defaults to the start. */
  reader?: string | undefined;
  /**
   * With `true`, asking for the next message acknowledges the previous one. With `false`, only
   * `confirm()` does. By default it is on, until the client notices that the program reads ahead.
   */
  autoConfirm?: boolean | undefined;
}

export interface Receipt {
  id: string;
  /** False if fewer than `reach` nodes confirmed in time. The others get the message later. */
  reached: boolean;
  /** With `reach`, the nodes that have confirmed. */
  at: string[];
  /** With `reach`, the nodes that haven't. */
  lacking: string[];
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
  time: Date;
  key: string | undefined;
  /** Whether the message removes its key. */
  removed: boolean;
  /** Whether earlier messages may have expired before the subscription got them. */
  afterGap: boolean;
  /** Pass this as `since` to resume with the same topics, at any node. */
  position: string;
}

export interface Entry {
  topic: string;
  key: string;
  /** The payload, decoded as UTF-8. */
  value: string;
  payload: Uint8Array;
}

/** The new value of a key. `value` and `payload` are undefined if the key is gone. */
export type Change = Entry | { topic: string; key: string; value: undefined; payload: undefined };

export interface Member {
  name: string;
  /** Whether the answering node can reach it. */
  connected: boolean;
  addresses: string[];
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
  entries(options?: Abortable): Promise<Entry[]>;
  /** Follows the topic, by default from now on. */
  messages(options?: MessagesOptions): Subscription<Message>;
  /** Yields the stored messages, and then ends. */
  history(options?: HistoryOptions): Subscription<Message>;
  /** Yields the value of each key, and then every change. */
  latest(options?: Abortable): Subscription<Change>;
}

/** A client for one or more nodes of a cluster. */
export class Gossiper {
  constructor(urls: string | URL | readonly (string | URL)[], options?: Options);
  /** Returns the topic with exactly this name. Topics need not be created. */
  topic(name: string): Topic;
  /** Like {@link Topic.messages}, for patterns such as `orders.*` and `config.>`. */
  messages(patterns: string | readonly string[], options?: MessagesOptions): Subscription<Message>;
  history(patterns: string | readonly string[], options?: HistoryOptions): Subscription<Message>;
  latest(patterns: string | readonly string[], options?: Abortable): Subscription<Change>;
  members(options?: Abortable): Promise<Member[]>;
  /** Makes the cluster forget a reader and its position. */
  removeReader(name: string, options?: Abortable): Promise<void>;
  /** Ends all subscriptions and requests. */
  close(): Promise<void>;
}

/** The base class. It is also thrown if the client is closed, or a server isn't a node. */
export class GossiperError extends Error {}

/** A request was refused, or a topic is out of space. Repeating it won't help. */
export class RefusedError extends GossiperError {
  constructor(reason: string, status: number);
  reason: string;
  status: number;
}

/** No node answered in time. A write may still take effect. */
export class UnavailableError extends GossiperError {
  /** If publishing has failed, this key makes it safe to try again. */
  idempotencyKey: string | undefined;
}

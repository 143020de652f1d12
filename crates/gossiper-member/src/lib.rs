//! A member of a gossiper cluster, without I/O.
//!
//! This crate decides everything that `gossiper-net` does: which messages are kept, in which order
//! subscribers see them, which value of a key wins, and which peers it dials. It has no threads, sockets, or
//! clocks. A *host* supplies those, so the simulator runs the same code as the daemon.
//!
//! It is internal, and its interface changes in any version. Applications use
//! [`gossiper-net`](https://docs.rs/gossiper-net).
//!
//! # Layers
//!
//! Each layer is a folder, and uses only those before it. `tests/layers.rs` checks that.
//!
//! | layer | job | start with |
//! | --- | --- | --- |
//! | [`model`] | plain values: numbers, times, progress, and settings | `model/numbers.rs` |
//! | [`format`](mod@format) | the bytes on the wire and on disk | `format/record.rs` |
//! | [`store`] | entries in segments, and their compaction | [`store::Store`] |
//! | [`log`] | topics, keys, retention, and subscriptions | `log/index/topic.rs` |
//! | [`cluster`] | the member list, and the connections | [`cluster::links::Links`] |
//! | [`node`] | publishing, and all exchanges with peers | `node/dispatch.rs` |
//!
//! # The life of a message
//!
//! 1. The host passes it to [`Node::handle`](node::Node::handle), from the application or from a peer. The
//!    node hands it to `gossiper-core`, which broadcasts it.
//! 2. The node submits it in a [`Batch`](log::write::commit::Batch). A [`Worker`](log::write::commit::Worker)
//!    passes that to the [`Writer`](log::write::Writer), on the thread that may wait for the disk.
//! 3. The message gets an [`Offset`](model::numbers::Offset). It stays *hidden* in the
//!    [reorder buffer](log::write::reorder::ReorderBuffer) until its publisher's earlier messages are there.
//! 4. It is written, gets a [`Position`](model::numbers::Position), and enters its topic's *timeline*. Now it
//!    is *visible*: a subscriber's [`Cursor`](log::Cursor) finds it.
//! 5. Retention *passes* it. It stays while a key needs it. Otherwise it is *discarded*, and the topic records
//!    the loss, so that subscribers who haven't read it get a notice.
//! 6. Compaction frees its space.
//!
//! These are all states of a message. *Passed* ones are kept only for a key. Subscribers get the states in capitals.
//!
//! ```text
//!             arrives                       a peer sends a change early
//!                │                                      │
//!                ▼                                      ▼
//!             hidden                                 preview ── loses, or its original is visible ──► freed
//!                │ its predecessors are visible
//!                ▼
//!   silent ◄─► VISIBLE ── retention or a limit passes it ──┬─ it decides its key ──► DECIDING ── its TTL ends ──► bare
//!   a duplicate  │                                         ├─ it is the last value ─► PREVIOUS                      │
//!     │          ├─ short-lived, and its TTL ends ─► freed └─ otherwise ─┐               │ its key no longer        │
//!     │          │ a removal of its topic covers it                      ▼               ▼ needs it                 │
//!     └──────────┴────────────────────────────────────────────────► discarded ◄──────────┴──────────────────────────┘
//!                                                                        │ the topic records the loss
//!                                                                        ▼
//!                                                                      freed
//! ```
//!
//! A deciding value that is replaced becomes the previous one, or is discarded. An expired value that retention passes is bare at
//! once. A tombstone that a removal of its topic covers stays deciding, but silent.
//!
//! **The same messages give the same answers,** in any order of arrival and after any restart. The specification of those
//! answers is `log/tests/model.rs`, a naive model that `log/tests/property.rs` compares with the real log.
//!
//! Keys follow from the messages alone, so nodes with the same messages agree. A node that lags fetches the
//! messages that decide keys ahead of the others, as *previews* (`node/values/mod.rs`).
//!
//! # Words
//!
//! | word | meaning |
//! | --- | --- |
//! | id, `RumorId` | Names a message at every node: publisher, incarnation, and sequence number. |
//! | stream | The messages of one incarnation of one publisher. |
//! | place | The core's index of a message. The log translates it to an offset. |
//! | [location](store::Location) | Where an entry is on disk. |
//! | [epoch](format::epochs::Epochs) | Tells the positions of this log from those of a restored copy. |
//! | [progress](model::progress::Progress) | The last id of each publisher. It means the same at every node. |
//! | note | A small metadata record in the store, under a name. |
//! | request | A message with an idempotency key. |
//! | attempt | An idempotency key with the hash of its write's content. |
//! | tombstone | The last change of a key that was removed, or whose TTL has ended. |
//! | bare | An expired value without its payload. It keeps its id, its version, and its end. |
//! | claim | One write's hold on an idempotency key. |
//! | pinned | No limit removes it: the newest values, tombstones, and removals of topics. |
//! | evict | Remove a message for the total limit, a full volume, or full memory, whatever its topic's retention says. |
//! | expired | Removed by retention, or evicted for the total limit. No node waits for such a message. |
//!
//! # Changing a rule
//!
//! Each rule has one place. The type at the top of that file states the rules and invariants around it.
//!
//! | question | file |
//! | --- | --- |
//! | Which settings do topics have? | `model/retention.rs` |
//! | When does a message expire, and which one is evicted next? | `log/index/topic.rs` |
//! | When does a tick look at a topic, and with which settings? | `log/index/topics.rs` |
//! | Which topic gives way when space runs out? | `log/index/eviction.rs`, `log/write/space.rs` |
//! | How much history fits into memory? | `log/index/room.rs`, `log/write/memory.rs` |
//! | How old is a message? | `log/index/age.rs` |
//! | Which change of a key wins, and how long is it kept? | `log/index/changes.rs` |
//! | Which message is a duplicate, and when is an idempotency key free? | `log/index/attempts.rs` |
//! | Is a write accepted, and with which version? | `node/change.rs` |
//! | When does a subscriber learn of a loss? | `log/read/notices.rs` |
//! | Which changes does a watcher get? | `log/read/feed.rs` |
//! | Where does a reader resume? | `log/read/readers.rs` |
//! | When does a node give up on a message? | `node/ask/search.rs` |
//! | When are a node's values current? | `node/values/status.rs` |
//! | How does a node recover from a restored snapshot? | `node/rollback.rs` |
//!
//! Four things hold for every change:
//!
//! - **It is deterministic.** Time and random numbers come from the host. Never iterate over a hash table.
//! - **Work follows the question.** Nothing walks all topics or all keys under the log's lock. A tick looks only
//!   at the topics that have changed or are due, so a rule that depends on time must also say when it is due.
//! - **Released formats stay readable.** Add tags, packets, and notes that older versions skip.
//! - **Documented types stay as they are.** `gossiper-net` exports [`Retention`](model::retention::Retention), so
//!   a new setting goes into [`Retentions`](model::retention::Retentions), and gets a method on the
//!   `Builder` of `gossiper-net`.
//!
//! # Testing
//!
//! Tests of the log drive a `Writer` on a [disk in memory](store::faulty::Faulty), and pass it the time. Copy
//! one from `log/write/tests.rs`, or from `node/tests.rs` for a rule between nodes. To let time pass, call
//! [`Writer::tick`](log::write::Writer::tick) with a [`Now`](model::time::Now) whose two clocks have both advanced.
//! If you change what the log shows, change the model with it, and let its test run for some minutes.
//! Then let the swarm run whole clusters under faults. Its debug build also checks every invariant.
//!
//! ```sh
//! cargo test -p gossiper-member
//! .ci/hunt seeds 300 agrees_with_the_model
//! cargo run --release -- sim --swarm --network --seeds 1000
//! ```

pub mod cluster;
pub mod format;
pub mod log;
pub mod model;
pub mod node;
pub mod store;

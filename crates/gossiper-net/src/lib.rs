//! Leaderless, durable pub/sub and key-value replication, embedded in your program.
//!
//! Each process runs a *node*, and every node keeps a full copy of every topic. A node accepts
//! writes and answers reads by itself, even during a partition, and a node that was offline catches
//! up when it returns. There is no broker, and no quorum. The price is eventual consistency:
//! another node may not have your write yet, and there is no total order, transaction, or lock.
//!
//! Nodes talk over encrypted QUIC connections, with [iroh](https://docs.rs/iroh), and run on Tokio.
//!
//! # Installing
//!
//! The crate isn't on crates.io yet, so add it from a checkout:
//!
//! ```sh
//! cargo add --no-default-features --path …/crates/gossiper-net
//! cargo add tokio --features macros,rt-multi-thread,sync
//! ```
//!
//! The only feature, `sqlite`, is on by default. You need it only to [`upgrade`] the data folders
//! of version 0.1. It links SQLite, and a program can link only one version of that library. So
//! beside sqlx, even for PostgreSQL, Cargo would fail "to select a version for `libsqlite3-sys`".
//!
//! The crate turns on rustls's provider `ring`. If another dependency turns on rustls's default,
//! `aws-lc-rs`, rustls panics when your own code asks it to choose. In that case, call
//! `rustls::crypto::aws_lc_rs::default_provider().install_default()` at the start of `main`. The node
//! itself works with either choice.
//!
//! # Two nodes
//!
//! A [`Gossiper`] is a cloneable handle to a node. A node needs a name that is unique in its
//! cluster, a place for its data, and the cluster's [`Secret`]. To join, it also needs a *seed*: the
//! [`Address`] of a member, from which it learns the other members. This program starts two
//! nodes, and sends a message from one to the other:
//!
//! ```
//! use gossiper_net::{Event, Gossiper, Secret, Since};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let secret = Secret::generate();
//!     let listen = "127.0.0.1:0".parse()?; // The system chooses a free UDP port.
//!
//!     let a = Gossiper::builder().name("a").in_memory().start(secret.clone(), listen, []).await?;
//!     let own = a.members().into_iter().find(|member| member.name == "a").unwrap();
//!     let seed = format!("a@{}", own.addresses[0]).parse()?;
//!     let b = Gossiper::builder().name("b").in_memory().start(secret, listen, [seed]).await?;
//!
//!     a.topic("greetings").publish("hello").await?;
//!
//!     let mut greetings = b.topic("greetings").subscribe(Since::Start)?;
//!     let Some(Ok(Event::Message(message))) = greetings.next().await else { panic!() };
//!     assert_eq!(message.payload, "hello");
//!     assert_eq!(&*message.publisher, "a");
//!
//!     b.shutdown().await;
//!     a.shutdown().await;
//!     Ok(())
//! }
//! ```
//!
//! Members trust each other: any program that has the secret can read and write every topic. If
//! your application already has an iroh endpoint, run the node on it with [`Builder::spawn`] and
//! [`Gossiper::router`].
//!
//! # A node in a service
//!
//! Suppose that the replicas of a service cache database rows and share a setting, and that each
//! deployment replaces them with replicas of new names. The next five steps build that service. The
//! crate's `examples/service.rs` puts them together.
//!
//! ## 1. Start the node
//!
//! [`Builder::start`] returns at once, even if all seeds are down. The node then connects in the
//! background, and reconnects by itself.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use gossiper_net::{Address, Gossiper, Retention, Secret};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! // The file has 64 hexadecimal digits, such as those of `openssl rand -hex 32`.
//! let secret = Secret::from_file("/run/secrets/gossiper")?;
//! // This seed stands for all nodes at that host, whatever their names.
//! let seeds = [Address::any("web-peers:7000")?];
//! // A new replica fetches the whole history, so keep little of it.
//! let short = Retention { age: Duration::from_secs(600), ..Retention::default() };
//!
//! let node = Gossiper::builder()
//!     .name(std::env::var("HOSTNAME")?)
//!     .in_memory()
//!     .retain_topic("invalidations", short)
//!     .start(secret, "[::]:7000".parse()?, seeds) // This is a UDP port.
//!     .await?;
//! # Ok(()) }
//! ```
//!
//! **Give every replica seeds that lead to the others,** including the first replica. A node
//! without a seed other than itself takes itself for a new, empty cluster. If names change, write
//! seeds with [`Address::any`]; parsing an address needs a name, as in `b@10.0.0.7:7000`. The list
//! may include the node's own address.
//!
//! To join a running cluster, one seed that answers is enough. But empty nodes found a cluster only
//! when [all their seeds have answered](Gossiper::silent_seeds), so start the first replicas together,
//! and don't wait for one to be ready before you start the next. In Kubernetes, use a headless
//! Service with `publishNotReadyAddresses: true`.
//!
//! Nodes [in memory](Builder::in_memory) keep the data only while at least one of them runs. If the
//! setting must survive a stop of all replicas, give some nodes a lasting name and a
//! [data folder](Builder::store). **Make each of those nodes a seed of all replicas, under a host name
//! of its own.** A name such as `web-peers` lists only the running replicas, so the first replica
//! to return would find only itself, and become ready without the setting.
//!
//! ## 2. Become ready
//!
//! A new node has no values yet, and it can't tell whether its peers are down or have another
//! secret. So it can't read the setting. **Report the service as ready only when its node has
//! been current and has caught up.** Wait for that in a task of its own, so that the service starts and
//! answers its probes meanwhile:
//!
//! ```
//! use gossiper_net::{Closed, Currency, Gossiper};
//!
//! async fn until_ready(node: &Gossiper) -> Result<(), Closed> {
//!     let mut statuses = node.statuses();
//!     while let Some(status) = statuses.next().await {
//!         // The second test is for a new node that is a cluster of its own.
//!         if status.has_been_current || status.state == Currency::CaughtUp {
//!             break;
//!         }
//!     }
//!     node.caught_up().await?; // The values come first. This also waits for the history.
//!     Ok(())
//! }
//! ```
//!
//! From then on, stay ready. A node whose peers are down is [`Isolated`](Currency::Isolated), and
//! keeps answering with the values that it has.
//!
//! [`Gossiper::wait_for_values`] and [`Gossiper::catch_up`] are no tests of readiness by themselves,
//! because both also return when no peer has answered. With a wrong secret, `get` then fails
//! with [`NeverCurrent`]. While a replica isn't ready, [`Gossiper::silent_seeds`] lists the seeds
//! that it waits for, and the node's [log](#limits-and-errors) gives the reason.
//!
//! ## 3. Invalidate the cache
//!
//! After the database has committed a change, remove the row from the replica's own cache, and
//! publish the row's key with `node.topic("invalidations").publish(key)`. Each replica subscribes
//! after step 2, and before it caches its first row. If it subscribed earlier, the history would arrive
//! later, and [`Since::Now`] would deliver all of it as new.
//!
//! ```
//! # use gossiper_net::Gossiper;
//! # async fn until_ready(_: &Gossiper) -> Result<(), gossiper_net::Closed> { Ok(()) }
//! use std::collections::HashMap;
//! use std::sync::atomic::{AtomicBool, Ordering};
//! use std::sync::{Arc, Mutex};
//!
//! use gossiper_net::{Since, Update};
//! use tokio::sync::OnceCell;
//!
//! type Rows = Mutex<HashMap<String, Arc<OnceCell<String>>>>;
//! type Error = Box<dyn std::error::Error + Send + Sync>;
//!
//! /// Spawn this. Without invalidations, the cache would go stale.
//! async fn run(node: &Gossiper, rows: &Rows, is_ready: &AtomicBool) -> Result<(), Error> {
//!     let result = follow(node, rows, is_ready).await;
//!     is_ready.store(false, Ordering::SeqCst);
//!     result
//! }
//!
//! async fn follow(node: &Gossiper, rows: &Rows, is_ready: &AtomicBool) -> Result<(), Error> {
//!     until_ready(node).await?;
//!     let mut invalidations = node.follow(["invalidations"], Since::Now)?;
//!     is_ready.store(true, Ordering::SeqCst);
//!
//!     while let Some(update) = invalidations.next().await {
//!         let mut rows = rows.lock().unwrap();
//!         match update? {
//!             Update::Message(message) => {
//!                 rows.remove(&*String::from_utf8_lossy(&message.payload));
//!             }
//!             Update::Live => {}
//!             // Invalidations may be missing, as after `Update::Truncated`.
//!             _ => rows.clear(),
//!         }
//!     }
//!     Ok(())
//! }
//!
//! /// If an invalidation overtakes the query, the result fills a cell
//! /// that is no longer in the cache.
//! async fn row(
//!     rows: &Rows,
//!     key: &str,
//!     query: impl Future<Output = Result<String, Error>>,
//! ) -> Result<String, Error> {
//!     let cell = rows.lock().unwrap().entry(key.to_owned()).or_default().clone();
//!     cell.get_or_try_init(|| query).await.cloned()
//! }
//! ```
//!
//! ## 4. Share a setting
//!
//! A setting is a [key](#keys) whose value you encode yourself, here as JSON with `serde` and
//! `serde_json`. `get` reads the local copy, so a ready service can call it for each request.
//!
//! ```
//! # use gossiper_net::Gossiper;
//! # type Error = Box<dyn std::error::Error + Send + Sync>;
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Settings {
//!     page_size: u32,
//! }
//!
//! fn settings(node: &Gossiper) -> Result<Settings, Error> {
//!     match node.topic("config").get("settings")? {
//!         Some(json) => Ok(serde_json::from_slice(&json)?),
//!         None => Ok(Settings { page_size: 20 }),
//!     }
//! }
//!
//! async fn change(node: &Gossiper, settings: &Settings) -> Result<(), Error> {
//!     node.topic("config").set("settings", serde_json::to_vec(settings)?).await?;
//!     Ok(())
//! }
//! ```
//!
//! **Keep the default in your code, and never write it.** The last writer wins, so a default from a new
//! replica can replace the value that an operator has set.
//!
//! ## 5. Leave
//!
//! **If the node's name won't return, drain and leave.** After [`Gossiper::shutdown`], a node
//! remains a member, and the others count it as down for 24 hours. In the second deployment, the
//! running replicas would then be a minority, and report themselves as `Isolated`.
//!
//! ```
//! # use std::time::Duration;
//! # use gossiper_net::Gossiper;
//! /// Call this on SIGTERM, after the service has answered its last request.
//! async fn stop(node: &Gossiper) {
//!     // This waits until other members have all of the node's data.
//!     // It takes at least 2.5 seconds, and fails at the last replica.
//!     let drained = node.drain(Duration::from_secs(10)).await;
//!     node.leave().await;
//!     if let Err(error) = drained {
//!         eprintln!("this replica may have had the last copy of the data: {error}");
//!     }
//! }
//! ```
//!
//! From the start of `drain` on, the node refuses writes with [`PublishError::Store`], and stores none of them. So
//! stop your own writers first.
//!
//! **When you stop everything, stop the nodes with data folders last,** after the replicas in memory
//! have left. Only a running node hears that a replica leaves. A node that stops earlier still has those
//! replicas in its member list when it returns, and after two such stops, the healthy nodes can be a minority, and
//! `Isolated`. If that has happened, call [`Gossiper::forget`] for each replica that is gone.
//!
//! A replica that crashes can't leave, and each new replica then waits five seconds for that member
//! before it is ready. Remove the dead replica's name with [`Gossiper::forget`] at any other
//! node; [`Gossiper::watch_members`] reports which members are down. A node whose name and folder
//! will return calls [`shutdown`](#shutting-down) instead.
//!
//! The remaining sections describe each feature. In their examples, `node` is a running node.
//!
//! # Publishing and subscribing
//!
//! A [`Topic`] is a named log of messages, and you don't have to create it. Every subscriber gets
//! each message of its topics once. It reads the local node's log at its own pace, so a slow
//! subscriber never slows down a publisher.
//!
//! **Order is per publisher,** and the publisher is the node that accepted the message. All nodes
//! deliver one publisher's messages in the same order, but they may interleave two publishers
//! differently. Publish messages that depend on each other at the same node.
//!
//! [`Topic::subscribe`] reads one topic. [`Gossiper::follow`] reads all topics that match a
//! pattern. As in NATS, `*` matches one part of a dotted name, and a final `>` matches the rest.
//!
//! ```
//! # use gossiper_net::{Since, Update};
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let node = gossiper_net::Gossiper::builder().name("a").in_memory();
//! # let node = node.start(gossiper_net::Secret::generate(), "127.0.0.1:0".parse()?, []).await?;
//! node.topic("orders.eu").publish("tea").await?;
//! node.topic("invoices").publish("3 EUR").await?;
//! node.topic("orders.us").publish("coffee").await?;
//!
//! let mut orders = node.follow(["orders.*"], Since::Start)?;
//! let mut payloads = Vec::new();
//! while let Some(update) = orders.next().await {
//!     match update? {
//!         Update::Message(message) => payloads.push(message.payload),
//!         Update::Truncated => eprintln!("messages expired before we read them"),
//!         Update::Live => break, // The history ends here. A service would keep reading.
//!         _ => {}
//!     }
//! }
//! assert_eq!(payloads, ["tea", "coffee"]);
//! # node.shutdown().await;
//! # Ok(()) }
//! ```
//!
//! # Resuming a subscription
//!
//! A [`Bookmark`] records how far a subscriber has read, and every node of the cluster accepts it.
//! Store its text in the same transaction as the effects of a message, and your program misses
//! nothing after a crash. At another node, a message can occasionally arrive again, with the same
//! [id](Message::id).
//!
//! ```
//! # use gossiper_net::{Bookmark, Since, Update};
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let node = gossiper_net::Gossiper::builder().name("a").in_memory();
//! # let node = node.start(gossiper_net::Secret::generate(), "127.0.0.1:0".parse()?, []).await?;
//! node.topic("orders").publish("tea").await?;
//! node.topic("orders").publish("coffee").await?;
//!
//! let mut orders = node.follow(["orders"], Since::Start)?;
//! orders.next().await.transpose()?; // This is the tea.
//! let saved = orders.bookmark().to_string();
//!
//! let mut orders = node.follow(["orders"], saved.parse::<Bookmark>()?)?;
//! let Some(Ok(Update::Message(next))) = orders.next().await else { panic!() };
//! assert_eq!(next.payload, "coffee");
//! # node.shutdown().await;
//! # Ok(()) }
//! ```
//!
//! With a [`Reader`], the cluster stores the bookmark for you. A reader is a named, durable
//! consumer with at-least-once delivery: it resumes, at any node, after the last message that you
//! have confirmed. It isn't a work queue, so two programs with the same reader both get every
//! message. A confirmation is itself a write, so confirm in batches if the topic is busy.
//!
//! ```
//! # use gossiper_net::{Since, Update};
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let node = gossiper_net::Gossiper::builder().name("a").in_memory();
//! # let node = node.start(gossiper_net::Secret::generate(), "127.0.0.1:0".parse()?, []).await?;
//! # node.topic("orders").publish("tea").await?;
//! # node.topic("orders").publish("coffee").await?;
//! let billing = node.reader("billing");
//! let mut orders = billing.follow(["orders"], Since::Start).await?;
//! orders.next().await.transpose()?; // This is the tea.
//! billing.confirm(orders.bookmark()).await?;
//!
//! // `Since::Start` only applies to a new reader, so the tea doesn't arrive again.
//! let mut orders = billing.follow(["orders"], Since::Start).await?;
//! let Some(Ok(Update::Message(next))) = orders.next().await else { panic!() };
//! assert_eq!(next.payload, "coffee");
//! # node.shutdown().await;
//! # Ok(()) }
//! ```
//!
//! # Keys
//!
//! A topic is also a key-value store. [`Topic::set`] and [`Topic::remove`] publish a change, and
//! [`Topic::get`] answers from the local copy. [`Topic::latest`] is a watch: it yields the current
//! value of each key, then [`Update::Live`], and then the changes.
//!
//! ```
//! # use gossiper_net::{PublishError, Update};
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let node = gossiper_net::Gossiper::builder().name("a").in_memory();
//! # let node = node.start(gossiper_net::Secret::generate(), "127.0.0.1:0".parse()?, []).await?;
//! let flags = node.topic("flags");
//! flags.set("dark_mode", "on").await?;
//! assert_eq!(flags.get("dark_mode")?.unwrap(), "on");
//!
//! let mut watch = flags.latest();
//! let Some(Ok(Update::Message(current))) = watch.next().await else { panic!() };
//! assert_eq!(current.key.as_deref(), Some("dark_mode"));
//! assert_eq!(watch.next().await.transpose()?, Some(Update::Live));
//!
//! flags.remove("dark_mode").await?;
//! assert!(matches!(watch.next().await, Some(Ok(Update::Removed { .. }))));
//!
//! // This write is refused, because the key has changed since the watch yielded `current`.
//! let stale = flags.edit("dark_mode").if_match([current.id]).set("off").await;
//! assert!(matches!(stale, Err(PublishError::Unmet { .. })));
//! # node.shutdown().await;
//! # Ok(()) }
//! ```
//!
//! **The last writer wins.** A write beats every write that its node had already seen. Between
//! concurrent writes, the publishers' clocks decide, and all nodes choose the same winner. Unlike
//! in etcd, a [conditional write](Edit) is checked only at the local node, so two nodes can each
//! accept one. Don't use a key as a lock or a counter.
//!
//! A partitioned node keeps answering with the values that it has. [`Gossiper::status`] tells you
//! whether the node is caught up, catching up, or isolated. A node that joins for the first time
//! has no values yet, so [wait until it has been current](#2-become-ready). Before that, `get` blocks its
//! thread for up to 30 seconds, and then fails with [`NeverCurrent`]. On a single-threaded runtime, it fails at once.
//!
//! [`Topic::set_for`] gives a value a TTL. [`Topic::hold`] also renews the TTL in the background,
//! so the key disappears when your program dies, like a key with a lease in etcd. You can also
//! [list keys](Topic::entries_with_prefix), read [a key's history](Topic::key_history), and
//! [export](Topic::export) or [import](Topic::import) a topic's keys.
//!
//! # Durability and receipts
//!
//! When `publish` or `set` returns, the message is synced to the local disk, and survives a crash
//! or a power failure. Replication is asynchronous, so you choose for each write how long to wait:
//!
//! | To continue when the message is | use |
//! | --- | --- |
//! | queued in memory, in the order of your calls | [`Topic::send`], which returns a [`Receipt`] |
//! | on this node's disk | [`Topic::publish`], or await the receipt |
//! | stored at several nodes | [`Sent::reached`], which waits up to ten seconds |
//! | stored at several [sites](Builder::zone) | [`Sent::reached_zones`] |
//!
//! A node that runs [in memory](Builder::in_memory) has no disk, so its messages survive a restart
//! only if another node has them. In this example, `node` has a data folder and one peer, `b`:
//!
//! ```
//! # use gossiper_net::{Gossiper, Secret};
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let (secret, listen) = (Secret::generate(), "127.0.0.1:0".parse()?);
//! # let folder = tempfile::tempdir()?;
//! # let node = Gossiper::builder().name("a").store(&folder);
//! # let node = node.start(secret.clone(), listen, []).await?;
//! # let join = format!("a@{}", node.members()[0].addresses[0]).parse()?;
//! # let b = Gossiper::builder().name("b").in_memory().start(secret, listen, [join]).await?;
//! # // `reached` waits for only ten seconds, so the nodes connect before it is called.
//! # node.topic("ready").publish("").await?;
//! # b.topic("ready").subscribe(gossiper_net::Since::Start)?.next().await;
//! let orders = node.topic("orders");
//!
//! // Messages that are queued together can share one sync, which is the way to publish in bulk.
//! let receipts = [orders.send("tea")?, orders.send("cake")?];
//! for receipt in receipts {
//!     receipt.await?;
//! }
//!
//! let sent = orders.publish_once("order-4711", "coffee").await?;
//! assert!(sent.reached(2).await?.at.contains(&"b".to_owned()));
//!
//! // A retry with the same idempotency key adds no second message.
//! assert_eq!(orders.publish_once("order-4711", "coffee").await?.id(), sent.id());
//! # b.shutdown().await;
//! # node.shutdown().await;
//! # Ok(()) }
//! ```
//!
//! A write that returns an error may still take effect. After [`NotReached`], the message is
//! stored locally and keeps spreading. After [`PublishError::Store`], the node may still store and
//! send the message. A write that you cancel, for example with a timeout, may or may not take
//! effect. To retry safely, at any node, publish with [`Topic::publish_once`].
//!
//! # Limits and errors
//!
//! A topic drops its oldest messages when it exceeds its [`Retention`], but it keeps the newest
//! value of each key. A subscriber that has missed messages gets [`Update::Truncated`] or
//! [`Event::Truncated`]. Retention therefore bounds how long a node can be offline without missing
//! messages. Give all nodes the same retention, with [`Builder::retain`] and
//! [`Builder::retain_pattern`].
//!
//! | What | Limit | Beyond the limit |
//! | --- | --- | --- |
//! | a topic's history | by default a week, a million messages, and 1 GiB | the oldest messages expire |
//! | all topics together | the free disk space, or [`Builder::retain_total`] | the largest topics lose their oldest messages |
//! | keys and their values | about half of the space, if the node is nearly full | [`PublishError::NoSpace`] |
//! | a payload | 1 MiB, or up to 8 MiB with [`Builder::payload_max`] | [`PublishError::TooLarge`] |
//! | a topic's name | 255 bytes | [`PublishError::TopicTooLong`] |
//! | a key, an idempotency key, or a reader's name | 1,024 bytes | [`PublishError::InvalidKey`] |
//! | queued messages | 128 MiB | `publish` waits, and `send` returns [`PublishError::Busy`] |
//! | readers | 10,000, each with 4,096 bytes of patterns | [`ReaderError::TooMany`], [`ReaderError::TooLarge`] |
//! | members | 10,000; above 80, each node connects to only a few others | a new member is refused |
//!
//! An unreachable peer causes no error in `publish`, because the node reconnects and catches up by
//! itself. To monitor a node, use [`Gossiper::members`], [`Gossiper::storage_error`], and
//! [`Gossiper::stats`], which counts everything that the node drops. The node logs with
//! [`tracing`](https://docs.rs/tracing), so install a subscriber to see its warnings. Where those
//! advise the daemon's flag `--join`, they mean the seeds. A healthy node from [`Builder::start`] logs no
//! warning. On an endpoint of your own, iroh's router warns of each discovery probe ("Ignoring
//! connection"), so add `iroh=error` to your subscriber's filter there.
//!
//! A node reads the system's clock. So test it in real time: Tokio's paused clock doesn't speed it up.
//!
//! # Shutting down
//!
//! Before your program exits, call [`Gossiper::shutdown`] if the node will return under its name,
//! and [drain and leave](#5-leave) if it won't. Both store and send the queued messages, end all
//! streams, and free the port.
//!
//! Dropping the last handle also stops the node, but in the background, so the program may exit
//! first. **The handles are more than the clones of [`Gossiper`]:** a [`Topic`], an [`Edit`], a [`Hold`], a
//! [`Reader`], a [`Receipt`], a [`Sent`], and a [`Drained`] each keep the node running, too. So to remember a
//! message, store its [`Sent::id`] instead of the `Sent`.
//!
//! After `shutdown`, a node remains a member, and resumes from its folder:
//!
//! ```
//! # use gossiper_net::{Gossiper, PublishError, Secret};
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let (secret, listen) = (Secret::generate(), "127.0.0.1:0".parse()?);
//! # let folder = tempfile::tempdir()?;
//! let builder = || Gossiper::builder().name("a").store(&folder);
//!
//! let node = builder().start(secret.clone(), listen, []).await?;
//! let flags = node.topic("flags");
//! flags.set("dark_mode", "on").await?;
//! node.shutdown().await;
//! assert!(matches!(flags.set("dark_mode", "off").await, Err(PublishError::Closed(_))));
//!
//! let node = builder().start(secret, listen, []).await?;
//! assert_eq!(node.topic("flags").get("dark_mode")?.unwrap(), "on");
//! # node.shutdown().await;
//! # Ok(()) }
//! ```
//!
//! A node with a folder sends the messages that no peer has got after its next start. A node in
//! memory can't, so it waits up to three seconds for a peer, and logs a warning if its messages remain
//! unconfirmed. A short job that must know the outcome calls [`Gossiper::hand_over`] or
//! [`Sent::reached`] before it leaves.
//!
//! A node shuts down by itself if its endpoint fails, as when the machine loses the one IP address on
//! which the node listens for several seconds. [`Statuses::next`] then returns `None`. Start a new node,
//! or exit with an error so that a service manager restarts your program.
//!
//! # Further reading
//!
//! Besides the service, the crate's `examples` folder has a terminal chat, and a program that
//! keeps feature flags on disk. In the repository, `docs/daemon/guarantees.md` states the exact guarantees. Programs in other
//! languages use the daemon `gossiperd`, which serves a node over HTTP.

mod admission;
mod allocator;
mod backup;
mod builder;
mod catch_up;
#[doc(hidden)]
pub mod channels;
mod committer;
mod disk;
mod edit;
mod endpoint;
mod export;
mod folder;
mod follow;
mod freezes;
mod gossiper;
mod hand_over;
mod history;
mod hold;
mod incoming;
mod links;
mod members;
mod migrate;
mod reader;
mod reading;
mod removals;
mod run;
mod seeds;
#[cfg(test)]
mod skip;
mod stats;
mod status;
mod storage;
mod subscription;
mod survey;
#[cfg(test)]
mod testing;
mod topic;
mod usage;
mod values;
mod waiting;
mod way;
mod zones;

use gossiper_member::format::{codec, packet, record};

pub use admission::{Address, Admission, InvalidAddress, InvalidSecret, Secret, UnknownKey};
pub use backup::backup;
#[doc(hidden)]
pub use backup::{BackupMethod, link_or_copy};
pub use builder::{Builder, StartError};
#[doc(no_inline)]
pub use bytes::Bytes;
pub use catch_up::CatchUpError;
#[doc(hidden)]
pub use edit::Enqueued;
pub use edit::{Author, Edit, InvalidAuthor};
pub use endpoint::endpoint;
pub use export::{
    Export, ExportEntry, ImportError, ImportOptions, ImportPlan, ImportStep, InvalidExport,
};
pub use folder::StoreError;
#[doc(hidden)]
pub use folder::sync_and_close;
pub use follow::{Begin, Bookmark, EndReason, Ending, Follower, PatternError, Update, literal};
#[doc(no_inline)]
pub use futures_core::Stream;
pub use gossiper::{Closed, Gossiper};
pub use gossiper_member::format::codec::ALPN;
pub use gossiper_member::format::survey::Via;
pub use gossiper_member::format::zone::{InvalidZone, Zone};
pub use gossiper_member::model::retention::Retention;
pub use gossiper_member::node::Currency;
pub use hand_over::{Drained, HandOverError};
pub use history::{Change, HistoryPosition, RestoreError};
pub use hold::Hold;
#[doc(no_inline)]
pub use iroh;
#[doc(hidden)]
pub use links::cluster_ids::ClusterIds;
#[doc(hidden)]
pub use links::{cause::Cause, outages::Health};
pub use members::{ForgetError, MemberChange, MemberEvents, MemberStatus};
pub use migrate::upgrade;
pub use reader::{Reader, ReaderError, ReaderStatus};
#[doc(hidden)]
pub use seeds::{MEMBER_ADVICE, SEED_ADVICE};
pub use stats::Stats;
pub use status::{NeverCurrent, Status, Statuses};
pub use subscription::{
    Event, Message, MessageId, ParseError, Position, Since, SubscribeError, Subscription,
};
pub use survey::{MemberReport, Silence};
pub use topic::{NotReached, PublishError, Reach, Receipt, Sent, Topic};
pub use usage::Usage;
pub use values::{Damaged, TopicSummary};
pub use way::{Arrival, Way, Whereabouts};
pub use zones::{ZoneReach, ZonesNotReached};

/// Runs the README's example as a test.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

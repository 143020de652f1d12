//! A program that uses everything that a release offered. If it no longer compiles, neither does a
//! user's program. So change the library, never this file, except to add what a new release offers.
#![allow(clippy::let_underscore_future, clippy::type_complexity, reason = "nothing here runs")]

#[macro_use]
mod types;

mod v0_10;
mod v0_11;
mod v0_12;
mod v0_4;

use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::str::FromStr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use futures_core::Stream;
use gossiper_net::*;
use iroh::protocol::ProtocolHandler;
use iroh::{Endpoint, EndpointId, SecretKey};

/// The future of an asynchronous function, which programs can send to another thread.
type Task<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

// In arguments, `Box<str>` stands for everything that converts to a string, and `Option` for every
// iterator.

#[test]
fn start() {
    types! {
        struct Builder: Debug + Send + Sync { .. }
        struct Retention: Copy + Eq + Debug + Default { age: Duration, count: usize, bytes: u64 }
        #[non_exhaustive] enum StartError: Error {
            Missing(what: &'static str), InvalidName(name: String),
            InvalidAddress(address: String, error: InvalidAddress), WrongKey(name: String),
            Store(error: StoreError), Io(error: io::Error),
        }
        #[non_exhaustive] enum StoreError: Error {
            InUse(folder: PathBuf), Io { folder: PathBuf, error: io::Error },
        }
    }
    let _: &[u8] = ALPN;
    let _ = |key: SecretKey, listen: SocketAddr, builder: Builder, on: Endpoint| {
        let _: Task<'_, io::Result<Endpoint>> = Box::pin(endpoint(key, listen));
        let _: Task<'_, Result<Gossiper, StartError>> = Box::pin(builder.spawn(on));
    };
    let _: fn() -> Builder = Gossiper::builder;
    let _: fn(Builder, Box<str>) -> Builder = Builder::name;
    let _: fn(Builder, Admission) -> Builder = Builder::admit;
    let _: fn(Builder, Box<Path>) -> Builder = Builder::store;
    let _: fn(Builder) -> Builder = Builder::in_memory;
    let _: fn(Builder, Option<String>) -> Builder = Builder::advertise;
    let _: fn(Builder, usize) -> Builder = Builder::payload_max;
    let _: fn(Builder, Retention) -> Builder = Builder::retain;
    let _: fn(Builder, Box<str>, Retention) -> Builder = Builder::retain_topic;
    let _: fn(StoreError) -> StartError = StartError::from;
    let _: fn(io::Error) -> StartError = StartError::from;
}

#[test]
fn admission() {
    types! {
        struct Admission: Clone + Debug + Send + Sync { .. }
        struct Secret: Clone + Eq + Debug + Send + Sync { .. }
        struct InvalidSecret: Copy + Eq + Error {}
        struct Address: Clone + Eq + Debug + Display + Send + Sync { .. }
        #[non_exhaustive] enum InvalidAddress: Copy + Eq + Error {
            NoName, Name, NoHost, NoPort, NoBrackets,
        }
        struct UnknownKey: Clone + Eq + Error + Send + Sync { .. }
    }
    type NameOf = Box<dyn Fn(&EndpointId) -> Option<String> + Send + Sync>;
    let _: fn(Secret) -> Admission = Admission::secret;
    let _: fn(NameOf) -> Admission = Admission::check;
    let _: fn() -> Secret = Secret::generate;
    let _: fn(Box<Path>) -> io::Result<Secret> = Secret::from_file;
    let _: fn(&str) -> Result<Secret, InvalidSecret> = Secret::from_str;
    let _: fn(&Secret) -> String = Secret::to_text;
    let _: fn(&Secret, &str) -> SecretKey = Secret::key_for;
    let _: fn(&str) -> Result<Address, InvalidAddress> = Address::from_str;
    let _: InvalidSecret = InvalidSecret;
}

#[test]
fn node() {
    types! {
        struct Gossiper: Clone + Debug + ProtocolHandler + Send + Sync { .. }
        struct MemberStatus: Clone + Debug + Send + Sync {
            name: String, addresses: Vec<String>, is_connected: bool, since: Instant, ..
        }
        struct Stats: Copy + Eq + Debug + Default + Send + Sync {
            is_storing: bool, published: u64, delivered: u64, packets_sent: u64,
            packets_dropped: u64, packets_malformed: u64, connections_refused: u64,
            members_refused: u64, bypassed: u64, messages_refused: u64, messages_unreadable: u64, ..
        }
        struct Closed: Copy + Eq + Error {}
        struct Reach: Clone + Eq + Debug { at: Vec<String>, lacking: Vec<String> }
    }
    let _: fn(&Gossiper) -> &str = Gossiper::name;
    let _: fn(&Gossiper, Option<Address>) -> Result<(), UnknownKey> = Gossiper::join;
    let _: fn(&Gossiper, Box<str>) -> Topic = Gossiper::topic;
    let _: fn(&Gossiper) -> Vec<MemberStatus> = Gossiper::members;
    let _ = |gossiper: &Gossiper, id: MessageId| {
        let _: Task<'_, Reach> = Box::pin(gossiper.reach(id, 3, Duration::ZERO));
        let _: Task<'_, Result<Stats, Closed>> = Box::pin(gossiper.stats());
        let _: [Task<'_, ()>; 2] = [Box::pin(gossiper.leave()), Box::pin(gossiper.shutdown())];
    };
    let _ =
        |stats: &Stats| -> Option<(&'static str, &'static str, u64)> { stats.counters().next() };
    let _: Closed = Closed;
}

#[test]
fn topic() {
    types! {
        struct Topic: Clone + Debug + Send + Sync { .. }
        #[non_exhaustive] enum PublishError: Clone + Error {
            TooLarge { len: usize, max: usize }, TopicTooLong, Store(error: Arc<io::Error>),
            Closed(closed: Closed),
        }
        struct Sent: Clone + Debug + Send + Sync { .. }
        struct NotReached: Clone + Eq + Error { count: usize, reach: Reach }
        enum Since: Copy + Eq + Debug { Start, After(position: Position), Now }
        enum SubscribeError: Copy + Eq + Error { UnknownPosition }
        struct Subscription: Debug + Stream + Send + Unpin { .. }
        enum Event: Clone + Eq + Debug { Message(message: Message), Truncated { upto: Position } }
        struct Message: Clone + Eq + Debug + Send + Sync {
            id: MessageId, publisher: Arc<str>, topic: Arc<str>, time: SystemTime,
            position: Position, payload: Bytes, ..
        }
        struct MessageId: Copy + Ord + Hash + Debug + Display + Send + Sync { .. }
        struct Position: Copy + Eq + Hash + Debug + Display + Send + Sync { .. }
        struct ParseError: Copy + Eq + Error {}
    }
    let _ = |topic: &Topic, payload: Box<[u8]>, sent: &Sent, subscription: &mut Subscription| {
        let _: Task<'_, Result<Sent, PublishError>> = Box::pin(topic.publish(payload));
        let _: Task<'_, Result<Reach, NotReached>> = Box::pin(sent.reached(3));
        let _: Task<'_, Option<io::Result<Event>>> = Box::pin(subscription.next());
    };
    let _: fn(Closed) -> PublishError = PublishError::from;
    let _: fn(&Sent) -> MessageId = Sent::id;
    let _: [fn(&Topic, Since) -> Result<Subscription, SubscribeError>; 2] =
        [Topic::subscribe, Topic::history];
    let _: fn(Pin<&mut Subscription>, &mut Context<'_>) -> Poll<Option<io::Result<Event>>> =
        Subscription::poll_next;
    let _: fn(&Subscription) -> Position = Subscription::position;
    let _: fn(&str) -> Result<MessageId, ParseError> = MessageId::from_str;
    let _: fn(&str) -> Result<Position, ParseError> = Position::from_str;
    let _: ParseError = ParseError;
}

//! All nodes are real endpoints, on loopback.

use std::net::Ipv4Addr;

use gossiper_core::{Frame, Payload, RumorId};
use gossiper_member::cluster::links::{Event, IDLE_TIMEOUT};
use gossiper_member::format::greeting::{Greeting, RELEASE};
use gossiper_member::model::memory_limit::MemoryLimit;
use iroh::dns::DnsResolver;
use iroh::endpoint::{PortmapperConfig, QuicTransportConfig, SendStream, presets};
use iroh::{EndpointAddr, NetReportConfig, RelayMode, SecretKey};
use tracing::Level;

use super::cause::Cause;
use super::packets::read_greeting;
use super::*;
use crate::codec::ALPN;
use crate::record::Record;
use crate::testing::{Logged, PATIENCE, secret, until};

struct Node {
    links: Links,
    events: mpsc::Receiver<LinkEvent>,
    endpoint: Endpoint,
    stats: Arc<Counters>,
    accepted: Arc<Mutex<Vec<Connection>>>,
}

/// An endpoint that sends nothing outside of this machine. It has no idle timeout, so only that of the node which dials applies.
async fn endpoint(key: SecretKey) -> Endpoint {
    Endpoint::builder(presets::Minimal)
        .secret_key(key)
        .alpns(vec![ALPN.to_vec()])
        .transport_config(QuicTransportConfig::builder().max_idle_timeout(None).build())
        .relay_mode(RelayMode::Disabled)
        .clear_ip_transports()
        .bind_addr((Ipv4Addr::LOCALHOST, 0))
        .unwrap()
        .portmapper_config(PortmapperConfig::Disabled)
        .net_report_config(NetReportConfig::minimal())
        .dns_resolver(DnsResolver::with_nameserver("127.0.0.1:9".parse().unwrap()))
        .bind()
        .await
        .unwrap()
}

/// Starts a node that never gives up on a peer, however long a busy machine keeps the peer from running.
async fn start(name: &str, number: u64, incarnation: u64) -> Node {
    start_with(name, number, incarnation, Timeouts::NEVER).await
}

async fn start_with(name: &str, number: u64, incarnation: u64, timeouts: Timeouts) -> Node {
    start_within(MemoryLimit::default(), name, number, incarnation, timeouts).await
}

async fn start_within(
    limit: MemoryLimit,
    name: &str,
    number: u64,
    incarnation: u64,
    timeouts: Timeouts,
) -> Node {
    let endpoint = endpoint(secret().key_for(name)).await;
    let (sender, events) = mpsc::channel(16);
    let stats = Arc::new(Counters::default());
    let (name, number) = (name.to_owned(), NodeId(number));
    let me = Me { name, zone: None, number, incarnation, addresses: Vec::new(), timeouts };
    let admission = Admission::secret(secret());
    let links = Links::start(
        endpoint.clone(),
        admission,
        me,
        vec![],
        Log::in_memory(limit, crate::storage::now()),
        sender,
        stats.clone(),
    );
    let accepted = Arc::new(Mutex::new(Vec::new()));
    let node = Node { links, events, endpoint, stats, accepted };
    let (endpoint, links, accepted) =
        (node.endpoint.clone(), node.links.clone(), node.accepted.clone());
    tokio::spawn(async move {
        while let Some(incoming) = endpoint.accept().await {
            if let Ok(accepting) = incoming.accept()
                && let Ok(connection) = accepting.await
            {
                accepted.lock().unwrap().push(connection.clone());
                let links = links.clone();
                tokio::spawn(async move { links.accept(connection).await });
            }
        }
    });
    node
}

impl Node {
    fn address(&self, name: &str) -> Address {
        format!("{name}@{}", self.endpoint.bound_sockets()[0]).parse().unwrap()
    }

    /// The next event, in a short form.
    async fn next(&mut self) -> String {
        let (event, _) = timeout(PATIENCE, self.events.recv()).await.expect("an event").unwrap();
        match event {
            Input::Member(Event::Known(NodeId(peer))) => format!("known {peer}"),
            Input::Member(Event::Left(NodeId(peer))) => format!("left {peer}"),
            Input::Member(Event::Up(NodeId(peer))) => format!("up {peer}"),
            Input::Member(Event::Down(NodeId(peer))) => format!("down {peer}"),
            Input::Received { from: NodeId(peer), packet: Packet::Has { query }, .. } => {
                format!("{query} from {peer}")
            }
            Input::Member(Event::Shape(_) | Event::Zone(..) | Event::Zoning(_)) => {
                Box::pin(self.next()).await
            }
            Input::Arriving { .. } => Box::pin(self.next()).await,
            event => panic!("unexpected: {event:?}"),
        }
    }

    /// Waits for these events, in any order, and for no others.
    async fn expect<const N: usize>(&mut self, events: [&str; N]) {
        let mut left = events.to_vec();
        while !left.is_empty() {
            let event = self.next().await;
            let at = left.iter().position(|left| *left == event);
            left.remove(at.unwrap_or_else(|| panic!("{event}, and not one of {left:?}")));
        }
    }

    /// Waits for these events, in any order, and skips all others. If a third node brings two nodes together and the first
    /// dial is slow, both dial. One connection then replaces the other, which adds a "down" and an "up".
    async fn await_all<const N: usize>(&mut self, events: [&str; N]) {
        let mut left = events.to_vec();
        while !left.is_empty() {
            let event = self.next().await;
            left.retain(|left| *left != event);
        }
    }

    /// Dials another node now.
    async fn dial(&self, to: &Self) -> bool {
        let host = to.endpoint.bound_sockets()[0].to_string();
        self.links.connect(to_key(&to.endpoint.id()), &[host]).await.is_ok()
    }

    fn says(&self, number: u64, to: u64) {
        assert!(self.links.send(NodeId(to), Packet::Has { query: number }));
    }
}

/// Two nodes with a connection.
async fn pair() -> (Node, Node) {
    let (mut a, mut b) = (start("a", 1, 1).await, start("b", 2, 1).await);
    b.links.join(vec![a.address("a")]).unwrap();
    a.expect(["known 2", "up 2"]).await;
    b.expect(["known 1", "up 1"]).await;
    (a, b)
}

#[tokio::test]
async fn two_nodes_meet_by_one_address() {
    let (mut a, mut b) = pair().await;
    a.says(5, 2);
    b.says(6, 1);
    a.expect(["6 from 2"]).await;
    b.expect(["5 from 1"]).await;
    let members = a.links.members();
    let members: Vec<_> = members.iter().map(|m| (&*m.name, m.number.0, m.is_connected)).collect();
    assert_eq!(members, [("a", 1, true), ("b", 2, true)]);
}

#[tokio::test]
async fn the_peers_of_a_small_node_share_its_inbox_and_lose_no_packet() {
    let limit = MemoryLimit { bytes: 32 << 20, ..MemoryLimit::default() };
    let mut a = start_within(limit, "a", 1, 1, Timeouts::NEVER).await;
    let mut peers = [start("b", 2, 1).await, start("c", 3, 1).await];
    for peer in &mut peers {
        peer.links.join(vec![a.address("a")]).unwrap();
        peer.await_all(["up 1"]).await;
    }
    // The inbox has room for one of the smaller packets, and for half of the largest.
    let sizes = [600_000, 2 * limit.inbox_bytes(), 600_000];
    for (peer, size) in peers.iter().flat_map(|peer| sizes.map(|size| (peer, size))) {
        let id = RumorId {
            origin: NodeId(9),
            incarnation: 1,
            sequence: getrandom::u32().unwrap().into(),
        };
        let copies = vec![(id, Record::new("t", 0, &vec![7; size]))];
        assert!(peer.links.send(NodeId(1), Packet::Copies(copies)));
    }
    let mut left = peers.len() * sizes.len();
    while left > 0 {
        let (event, room) = timeout(PATIENCE, a.events.recv()).await.unwrap().unwrap();
        if let Input::Received { packet: Packet::Copies(_), .. } = event {
            let room = room.unwrap();
            assert!(Arc::ptr_eq(room.semaphore(), &a.links.0.inbox));
            assert!(room.num_permits() > 600_000 && a.links.0.inbox.available_permits() < 600_000);
            left -= 1;
        }
    }
}

#[tokio::test]
async fn megabytes_can_be_in_flight_from_a_member() {
    let (a, b) = (start("a", 1, 1).await, endpoint(secret().key_for("b")).await);
    a.links.join(vec![format!("b@{}", b.bound_sockets()[0]).parse().unwrap()]).unwrap();
    // While it can't announce the new member, the node reads only the greeting.
    let _full = a.links.0.events.reserve_many(a.events.max_capacity()).await.unwrap();
    let connection = b.accept().await.unwrap().await.unwrap();
    let greeting = start("b", 2, 1).await.links.state().links.greeting(Instant::now());
    let bytes = [&greeting.to_packet()[..], &vec![0; 4_000_000]].concat();
    let mut stream = connection.open_uni().await.unwrap();
    timeout(PATIENCE, stream.write_all(&bytes)).await.unwrap().unwrap();
}

/// Connects to a node by hand, and says that it is `name`.
async fn greet(node: &Node, key: SecretKey, name: &str) -> (Endpoint, Connection, SendStream) {
    greet_with(node, key, name, |_| ()).await
}

/// The same with a greeting that `change` has edited.
async fn greet_with(
    node: &Node,
    key: SecretKey,
    name: &str,
    change: impl FnOnce(&mut Greeting),
) -> (Endpoint, Connection, SendStream) {
    let endpoint = endpoint(key).await;
    let to = EndpointAddr::new(node.endpoint.id()).with_ip_addr(node.endpoint.bound_sockets()[0]);
    let connection = endpoint.connect(to, ALPN).await.unwrap();
    let member = Member::new(name.into(), NodeId(9), to_key(&endpoint.id()), Vec::new());
    let mut stream = connection.open_uni().await.unwrap();
    let mut greeting =
        links::Links::new(member, 1, vec![], 1, Instant::now()).greeting(Instant::now());
    change(&mut greeting);
    stream.write_all(&greeting.to_packet()).await.unwrap();
    (endpoint, connection, stream)
}

/// Greets a node, and returns its answer.
async fn introduce(node: &Node, key: SecretKey, name: &str) -> (Endpoint, io::Result<Greeting>) {
    let (endpoint, connection, _stream) = greet(node, key, name).await;
    let answer = async { read_greeting(connection.accept_uni().await?).await.map(|it| it.0) };
    (endpoint, timeout(PATIENCE, answer).await.unwrap())
}

#[tokio::test]
async fn an_outsider_gets_not_one_byte() {
    let node = start("a", 1, 1).await;
    let (_outsider, answer) = introduce(&node, SecretKey::generate(), "b").await;
    assert_eq!(answer.unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
    assert_eq!(node.stats.connections_refused.total(), 1);
    assert_eq!(node.links.members().len(), 1);
}

#[tokio::test]
async fn a_member_cannot_take_the_name_of_another() {
    let node = start("a", 1, 1).await;
    let (_member, answer) = introduce(&node, secret().key_for("b"), "c").await;
    assert_eq!(answer.unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
    let (_member, answer) = introduce(&node, secret().key_for("b"), "b").await;
    assert_eq!(answer.unwrap().member.name, "a");
    assert_eq!(node.stats.connections_refused.total(), 1);
}

#[tokio::test]
async fn if_both_dial_at_once_one_connection_stays() {
    let (mut a, mut b) = (start("a", 1, 1).await, start("b", 2, 1).await);
    let (a_dials, b_dials) = tokio::join!(a.dial(&b), b.dial(&a));
    assert!(a_dials || b_dials);
    let open = |node: &Node| {
        let accepted = node.accepted.lock().unwrap();
        accepted.iter().filter(|connection| connection.close_reason().is_none()).count()
    };
    // The links don't know of these two dials. If `a` loses the connection of `b` before its own dial has ended, it dials
    // again, and that third connection replaces the second. Packets can get lost then, so both nodes repeat theirs.
    let (from_a, from_b) = (a.links.clone(), b.links.clone());
    let repeat = until("both packets", || {
        from_a.send(NodeId(2), Packet::Has { query: 5 });
        from_b.send(NodeId(1), Packet::Has { query: 6 });
        false
    });
    tokio::select! {
        _ = async { tokio::join!(a.await_all(["6 from 2"]), b.await_all(["5 from 1"])) } => {}
        () = repeat => {}
    }
    until("only the lower node's connection", || (open(&a), open(&b)) == (0, 1)).await;
}

#[tokio::test]
async fn a_restarted_node_replaces_its_old_connection() {
    let (mut a, old) = pair().await;
    let mut new = start("b", 2, 2).await;
    new.links.join(vec![a.address("a")]).unwrap();
    // The order matters here.
    assert_eq!([a.next().await, a.next().await], ["down 2", "up 2"]);
    new.expect(["known 1", "up 1"]).await;
    // The old one can't come back.
    assert!(!old.dial(&a).await);
    a.says(5, 2);
    new.expect(["5 from 1"]).await;
}

#[tokio::test]
async fn of_two_nodes_with_one_name_the_older_one_is_left_out_and_says_why() {
    let (errors, _logging) = Logged::at(Level::ERROR);
    let (mut a, mut older) = pair().await;
    let c = start("c", 4, 1).await;
    c.links.join(vec![a.address("a")]).unwrap();
    a.expect(["known 4", "up 4"]).await;
    older.await_all(["known 4", "up 4"]).await;
    // It has another number, because it has a data folder of its own.
    let mut newer = start("b", 3, 2).await;
    newer.links.join(vec![a.address("a")]).unwrap();
    newer.await_all(["known 1", "up 1", "known 4", "up 4"]).await;
    older.await_all(["down 1", "down 4"]).await;
    let error = r#"another node runs as "b", and the others only talk to that one"#;
    until("both links say why", || errors.lines() == [error, error]).await;

    // The older one can't come back.
    for other in [&a, &c] {
        assert!(!older.dial(other).await);
    }
    // A packet is lost if its connection is replaced, so the others repeat theirs.
    let repeat = until("the newer one's end", || {
        [&a, &c].iter().for_each(|it| _ = it.links.send(NodeId(3), Packet::Has { query: 5 }));
        false
    });
    tokio::select! {
        () = newer.await_all(["5 from 1", "5 from 4"]) => {}
        () = repeat => {}
    }
}

#[test]
fn a_node_that_dies_silently_is_down_after_the_idle_timeout() {
    let here = tokio::runtime::Runtime::new().unwrap();
    let mut a = here.block_on(start("a", 1, 1));
    // This runtime has no threads, so it stops for good when `block_on` returns.
    let there = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let _b = there.block_on(async {
        let timeouts = Timeouts { idle: IDLE_TIMEOUT, ..Timeouts::NEVER };
        let mut b = start_with("b", 2, 1, timeouts).await;
        b.links.join(vec![a.address("a")]).unwrap();
        b.expect(["known 1", "up 1"]).await;
        b
    });
    // The endpoints have no timeout of their own, so only b's setting can end the connection.
    here.block_on(a.expect(["known 2", "up 2", "down 2"]));
}

#[tokio::test]
async fn nodes_that_know_one_address_each_find_all_others() {
    let (mut a, mut b, mut c) =
        (start("a", 1, 1).await, start("b", 2, 1).await, start("c", 3, 1).await);
    b.links.join(vec![a.address("a")]).unwrap();
    c.links.join(vec![b.address("b")]).unwrap();
    a.await_all(["known 2", "up 2", "known 3", "up 3"]).await;
    b.await_all(["known 1", "up 1", "known 3", "up 3"]).await;
    c.await_all(["known 1", "up 1", "known 2", "up 2"]).await;
    until("equal lists", || {
        let records =
            |links: &Links| links.with_members(|it| Vec::from_iter(it.records().cloned()));
        records(&a.links) == records(&b.links) && records(&b.links) == records(&c.links)
    })
    .await;
}

#[tokio::test]
async fn a_node_that_leaves_is_no_member_anymore() {
    let (mut a, b) = pair().await;
    b.links.leave(PATIENCE).await;
    a.expect(["down 2", "left 2"]).await;
}

#[tokio::test]
async fn a_node_that_leaves_before_it_has_answered_a_greeting_is_still_heard() {
    let (mut a, b) = (start("a", 1, 1).await, start("b", 2, 1).await);
    // This endpoint has b's key, and lets the test accept the connection.
    let door = endpoint(secret().key_for("b")).await;
    a.links.join(vec![format!("b@{}", door.bound_sockets()[0]).parse().unwrap()]).unwrap();
    b.links.accept(door.accept().await.unwrap().await.unwrap()).await;
    // The task that answers the greeting hasn't run yet.
    b.says(5, 1);
    timeout(PATIENCE, b.links.leave(Timeouts::NEVER.close)).await.unwrap();
    a.await_all(["5 from 2", "left 2"]).await;
}

#[tokio::test]
async fn a_node_that_closes_remains_a_member_and_its_last_packets_arrive() {
    let (mut a, b) = pair().await;
    for number in 0..999 {
        b.says(number, 1);
    }
    let (_, ()) = tokio::join!(b.links.close(PATIENCE), async {
        for number in 0..999 {
            assert_eq!(a.next().await, format!("{number} from 2"));
        }
        assert_eq!(a.next().await, "down 2");
    });
    assert_eq!(a.links.members().len(), 2);
}

#[tokio::test]
async fn two_nodes_that_close_before_they_have_announced_each_other_do_not_wait() {
    let (a, b) = (start("a", 1, 1).await, start("b", 2, 1).await);
    // While its events have no room, a node can't announce the new member.
    let _full = a.links.0.events.reserve_many(a.events.max_capacity()).await.unwrap();
    let _full = b.links.0.events.reserve_many(b.events.max_capacity()).await.unwrap();
    b.links.join(vec![a.address("a")]).unwrap();
    until("the connection", || [&a, &b].iter().all(|it| !it.links.state().wires.is_empty())).await;
    let time = Timeouts::NEVER.close;
    timeout(PATIENCE, async { tokio::join!(a.links.close(time), b.links.close(time)) })
        .await
        .unwrap();
}

#[tokio::test]
async fn a_peer_that_does_not_read_loses_packets_but_not_the_member_list() {
    let (mut a, mut b) = pair().await;
    let rumor = |sequence| {
        let id = RumorId { origin: NodeId(1), incarnation: 1, sequence };
        gossiper_core::Rumor { id: Some(id), hops: 0, payload: Payload::kept(1) }
    };
    let record = Record::new("", 0, &vec![b'r'; 1 << 20]);
    let mut sent = 0;
    loop {
        let frame = Frame { rumors: vec![rumor(sent + 1)], ..Frame::default() };
        if !a.links.send(NodeId(2), Packet::Frame { frame, records: vec![Some(record.clone())] }) {
            break;
        }
        sent += 1;
        tokio::task::yield_now().await;
    }
    assert!(sent >= 15, "{sent}");
    assert_eq!(a.stats.packets_dropped.total(), 1);

    // Others aren't held up.
    let mut c = start("c", 3, 1).await;
    c.links.join(vec![a.address("a")]).unwrap();
    a.expect(["known 3", "up 3"]).await;
    a.says(5, 3);
    while c.next().await != "5 from 1" {}

    let (mut received, mut knows_c) = (0, false);
    while received < sent || !knows_c {
        match timeout(PATIENCE, b.events.recv()).await.unwrap().unwrap().0 {
            Input::Received { packet: Packet::Frame { .. }, .. } => received += 1,
            Input::Member(Event::Known(NodeId(3))) => knows_c = true,
            // If b and c both dial, one connection replaces the other.
            Input::Member(Event::Up(NodeId(3)) | Event::Down(NodeId(3))) => {}
            Input::Arriving { .. } => {}
            event => panic!("{event:?}"),
        }
    }
}

#[tokio::test]
async fn a_member_that_sends_garbage_loses_its_connection() {
    let mut a = start("a", 1, 1).await;
    let (_endpoint, _connection, mut stream) = greet(&a, secret().key_for("b"), "b").await;
    a.expect(["known 9", "up 9"]).await;
    stream.write_all(&[2, 0, 0, 0xff, 0xff]).await.unwrap();
    a.expect(["down 9"]).await;
    assert_eq!(a.stats.packets_malformed.total(), 1);
}

#[tokio::test]
async fn a_node_that_is_too_old_is_refused_and_both_sides_say_what_to_do() {
    let (logged, _guard) = Logged::at(Level::WARN);
    let a = start("a", 1, 1).await;
    // Version 0.11.0 sends neither of these fields.
    let of_0_11 = |it: &mut Greeting| (it.takes_shortcuts, it.release) = (false, None);
    for _attempt in 0..2 {
        let (endpoint, connection, _stream) =
            greet_with(&a, secret().key_for("old"), "old", of_0_11).await;
        let error = connection.closed().await;
        assert_eq!(Cause::of_close(&error), Some(Cause::LocalOutdated));
        assert!(error.to_string().contains(&format!("upgrade it to {RELEASE}")), "{error}");
        // A probe of a seed at this address reports that cause.
        assert!(a.links.is_outdated(&iroh::TransportAddr::Ip(endpoint.bound_sockets()[0])));
    }
    assert!(!a.links.is_outdated(&iroh::TransportAddr::Ip(a.endpoint.bound_sockets()[0])));
    assert_eq!(a.links.members().len(), 1);
    let lines = logged.lines();
    let advises =
        |line: &&String| line.starts_with("old can't join") && line.contains("upgrade it");
    assert_eq!(lines.iter().filter(advises).count(), 1, "{lines:?}");
}

#[tokio::test]
async fn the_health_of_a_member_names_its_release_only_if_that_differs() {
    for (release, shown) in [
        (Some(RELEASE), None),
        (Some("99.0.0"), Some("99.0.0")),
        (Some("9\n\x1b[2J"), Some("9  [2J")),
        (None, Some("0.13.0 or earlier")),
    ] {
        let mut a = start("a", 1, 1).await;
        let change = |it: &mut Greeting| it.release = release.map(Into::into);
        let _peer = greet_with(&a, secret().key_for("b"), "b", change).await;
        a.expect(["known 9", "up 9"]).await;
        let state = a.links.state();
        let b = state.links.members().status().find(|it| it.member.name == "b").unwrap();
        assert_eq!(state.outages.health(b, false, Instant::now()).version.as_deref(), shown);
    }
}

#[tokio::test]
async fn a_lost_connection_comes_back() {
    let (mut a, b) = pair().await;
    let connection = || a.links.state().wire(NodeId(2)).map(|wire| wire.connection.clone());
    let old = connection().unwrap();
    old.close(VarInt::from_u32(9), b"");
    until("another connection", || {
        connection().is_some_and(|new| new.stable_id() != old.stable_id())
    })
    .await;
    until("the other end", || b.links.send(NodeId(1), Packet::Has { query: 5 })).await;
    while a.next().await != "5 from 2" {}
}

#[tokio::test]
async fn silent_outsiders_do_not_keep_members_out() {
    let (mut a, b) = pair().await;
    // Leave only 8 turns, so that a few outsiders can take them all.
    let turns = &a.links.0.greetings;
    turns.forget_permits(GREETINGS_MAX - 8);
    let outsider = endpoint(SecretKey::generate()).await;
    let to = EndpointAddr::new(a.endpoint.id()).with_ip_addr(a.endpoint.bound_sockets()[0]);
    let mut silent = Vec::new();
    for _ in 0..8 {
        silent.push(outsider.connect(to.clone(), ALPN).await.unwrap());
    }
    until("the outsiders have all turns", || turns.available_permits() == 0).await;
    // A member that the node knows needs no turn.
    assert!(b.dial(&a).await);
    a.expect(["down 2", "up 2"]).await;
    // A new one gets in when an outsider's turn has ended.
    let c = start("c", 3, 1).await;
    assert!(!c.dial(&a).await);
    silent[0].close(VarInt::from_u32(0), b"");
    c.links.join(vec![a.address("a")]).unwrap();
    a.expect(["known 3", "up 3"]).await;
}

#[tokio::test]
async fn a_silent_outsider_loses_its_turn_after_the_timeout_for_greetings() {
    let timeouts = Timeouts { greeting: Duration::from_millis(50), ..Timeouts::NEVER };
    let (a, outsider) =
        (start_with("a", 1, 1, timeouts).await, endpoint(SecretKey::generate()).await);
    let to = EndpointAddr::new(a.endpoint.id()).with_ip_addr(a.endpoint.bound_sockets()[0]);
    let silent = outsider.connect(to, ALPN).await.unwrap();
    timeout(PATIENCE, silent.closed()).await.unwrap();
    assert_eq!(a.stats.connections_refused.total(), 1);
    assert_eq!(a.links.0.greetings.available_permits(), GREETINGS_MAX);
}

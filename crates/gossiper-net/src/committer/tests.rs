//! Tests that need a real disk, a thread, or a whole node. The others are in `gossiper-member`.

use std::env;
use std::path::Path;
use std::process;
use std::sync::Arc;
use std::time::SystemTime;

use gossiper_core::{Frame, NodeId, Payload, Rumor, RumorId};
use gossiper_member::log::write::commit::{self, Backlog};
use gossiper_member::model::retention::Retentions;
use gossiper_member::node::past::Past;
use gossiper_member::node::{Input, Limits, Need, Node};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::sync::mpsc::{Sender, UnboundedSender, channel, unbounded_channel};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

use super::*;
use crate::admission::{Admission, Secret};
use crate::links::{LinkEvent, Links, Me, Timeouts};
use crate::packet::Packet;
use crate::reading::records;
use crate::record::Record;
use crate::run::{Command, Task, has_caught_up};
use crate::storage;
use crate::testing::{PATIENCE, until};

/// Tells a test that runs as a process of its own which folder to use.
const FOLDER: &str = "GOSSIPER_TEST_FOLDER";

type Answer = oneshot::Receiver<Result<RumorId, Arc<io::Error>>>;

/// Submits a message, and a publisher and a packet that wait for it.
fn submit(queue: &mut commit::Committer, committer: &mut Committer<u64>, sequence: u64) -> Answer {
    let id = RumorId { origin: NodeId(1), incarnation: 1, sequence };
    let (publisher, answer) = oneshot::channel();
    let mut batch = Batch::default();
    batch.publishers.push((id, publisher));
    batch.packets.push((NodeId(2), sequence));
    batch.push(id, Record::new("t", u64::MAX, &[7; 1000]));
    committer.carry_out(queue.submit(batch, Instant::now()));
    answer
}

#[tokio::test]
async fn packets_leave_when_messages_are_on_disk() {
    let folder = tempfile::tempdir().unwrap();
    let writer = storage::open(folder.path(), Retentions::default()).unwrap();
    let log = writer.log().clone();
    let (sent, sends) = mpsc::channel();
    let send = move |to, packet: u64| {
        // Each packet follows the message of the same number.
        assert!(log.end().1.0 >= packet);
        sent.send((to, packet)).unwrap();
    };
    let (mut queue, worker) = Worker::new(writer, send, |_| (), Instant::now());
    let mut committer = Committer::start(worker, CancellationToken::new()).unwrap();
    let answers = Vec::from_iter((1..=200).map(|it| submit(&mut queue, &mut committer, it)));
    for answer in answers {
        answer.await.unwrap().unwrap();
    }
    has_caught_up(queue.backlog()).await;
    committer.close().await;
    assert!(sends.iter().eq((1..=200).map(|number| (NodeId(2), number))));
    let writer = storage::open(folder.path(), Retentions::default()).unwrap();
    assert_eq!(writer.log().restored().count(), 200);
}

/// Runs an ignored test of this program as a process of its own.
fn process(test: &str, folder: &Path) -> process::Command {
    // If a file gets too large, the system would end the process. It must get an error instead.
    let mut command = process::Command::new("sh");
    command.args(["-c", r#"trap "" XFSZ; exec "$0" "$@""#]);
    command.arg(env::current_exe().unwrap());
    command.args(["--exact", "--ignored", "--nocapture", test]).env(FOLDER, folder);
    command
}

#[test]
fn a_full_disk_is_an_error_until_there_is_room() {
    let folder = tempfile::tempdir().unwrap();
    let output = process("committer::tests::with_a_full_disk", folder.path()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"));
}

/// The limit on the size of files applies to the whole process.
#[tokio::test]
#[ignore = "a part of a_full_disk_is_an_error_until_there_is_room"]
async fn with_a_full_disk() {
    let Some(folder) = env::var_os(FOLDER) else { return };
    let limit = |bytes| {
        let maximum = getrlimit(Resource::Fsize).maximum;
        setrlimit(Resource::Fsize, Rlimit { current: bytes, maximum }).unwrap();
    };
    let writer = storage::open(Path::new(&folder), Retentions::default()).unwrap();
    let log = writer.log().clone();
    let (sent, sends) = mpsc::channel();
    let send = move |_, packet| sent.send(packet).unwrap();
    let (mut queue, worker) = Worker::new(writer, send, |_| (), Instant::now());
    let (mut committer, backlog) =
        (Committer::start(worker, CancellationToken::new()).unwrap(), queue.backlog().clone());
    submit(&mut queue, &mut committer, 1).await.unwrap().unwrap();
    let end = log.end();
    limit(Some(1500));
    for number in 2..=4 {
        submit(&mut queue, &mut committer, number).await.unwrap().unwrap_err();
        let read = records(&log, &[0]).await;
        assert!(read[0].as_ref().is_ok_and(Option::is_some), "reading still works");
        assert_eq!(log.end(), end, "subscribers don't see what isn't stored");
    }
    limit(None);
    committer.carry_out(queue.submit(Batch::default(), Instant::now()));
    has_caught_up(&backlog).await;
    assert!(backlog.failure(Instant::now()).is_none());
    assert_eq!(backlog.packets_dropped(), 3);
    submit(&mut queue, &mut committer, 5).await.unwrap().unwrap();
    committer.close().await;
    assert_eq!(sends.iter().collect::<Vec<_>>(), [1, 5]);
    let writer = storage::open(Path::new(&folder), Retentions::default()).unwrap();
    assert_eq!(writer.log().restored().count(), 5, "nothing that was taken in is lost");
}

/// The sending ends of a node's channels.
struct Inputs {
    events: Sender<LinkEvent>,
    commands: UnboundedSender<Command>,
    reports: UnboundedSender<Input>,
    backlog: Arc<Backlog>,
}

/// Starts a node whose disk takes no work until the sender is dropped. No write is under way meanwhile, so the disk is
/// slow for any length of time without counting as failed.
async fn start_node(folder: &Path, disk: mpsc::Receiver<()>) -> Inputs {
    let mut writer = storage::open(folder, Retentions::default()).unwrap();
    let past = Past::load(&mut writer, "a", 1, SystemTime::now()).unwrap();
    let log = writer.log().clone();
    let (queue, mut worker) = Worker::new(writer, |_, _| (), |_| (), Instant::now());
    let ((batches, received), backlog) = (mpsc::channel(), queue.backlog().clone());
    let thread = thread::spawn(move || {
        _ = disk.recv();
        received.iter().for_each(|batch| carry_out(&mut worker, vec![batch]));
    });
    let committer = Committer::Thread { batches, thread };

    let secret = Secret::generate();
    let local = "127.0.0.1:0".parse().unwrap();
    let endpoint = crate::endpoint(secret.key_for("a"), local).await.unwrap();
    let (number, incarnation) = (past.number, past.incarnation);
    let (addresses, timeouts) = (Vec::new(), Timeouts::NEVER);
    let me = Me { name: "a".into(), zone: None, number, incarnation, addresses, timeouts };
    let (events, events_out) = channel(100);
    let (commands, commands_out) = unbounded_channel();
    let (reports, reports_out) = unbounded_channel();
    let (admission, stats) = (Admission::secret(secret), Arc::default());
    let links = Links::start(endpoint, admission, me, vec![], log.clone(), events.clone(), stats);
    let node = Node::new(&past, log, queue, Limits::default(), Box::new(|| 0), now());
    let (board, handled) = (Arc::new(crate::status::Board::new(node.status())), now().at);
    let task = Task { node, links, committer, board, handled };
    tokio::spawn(task.run(events_out, commands_out, reports_out));
    Inputs { events, commands, reports, backlog }
}

#[tokio::test]
async fn a_node_takes_in_no_more_messages_until_a_slow_disk_has_caught_up() {
    let folder = tempfile::tempdir().unwrap();
    let (disk, hangs) = mpsc::channel::<()>();
    let Inputs { events, commands, reports, backlog } = start_node(folder.path(), hangs).await;

    // This query tells the test when the node has handled a report. The node handles reports even
    // while the disk is behind.
    let id = |sequence| RumorId { origin: NodeId(2), incarnation: 1, sequence };
    let (holders, mut handled) = unbounded_channel();
    commands
        .send(Command::Input(
            Input::Ask { key: None, need: Need::members(1), id: id(1_000), holders },
            None,
        ))
        .unwrap();
    let (answer, has_asked) = oneshot::channel();
    commands.send(Command::Inspect(answer)).unwrap();
    has_asked.await.unwrap();

    // A peer and the application each send 80 MiB.
    let record = Record::new("t", u64::MAX, &vec![7; 1 << 20]);
    let queue = Arc::new(Semaphore::new(100));
    let publish = || {
        let (publisher, answer) = oneshot::channel();
        let input = Input::Publish { record: record.clone(), publisher };
        commands
            .send(Command::Input(input, Some(queue.clone().try_acquire_owned().unwrap())))
            .unwrap();
        answer
    };
    let room = Arc::new(Semaphore::new(80));
    for sequence in 1..=80 {
        let payload = Payload::kept(record.as_bytes().len());
        let rumors = vec![Rumor { id: Some(id(sequence)), hops: 0, payload }];
        let frame = Frame { rumors, ..Frame::default() };
        let packet = Packet::Frame { frame, records: vec![Some(record.clone())] };
        let room = room.clone().try_acquire_owned().unwrap();
        events.try_send((Input::Received { from: NodeId(2), packet }, Some(room))).unwrap();
        publish();
    }
    // Each report gives the node a chance to take in 4 MiB too many.
    for _ in 0..50 {
        reports
            .send(Input::Received { from: NodeId(2), packet: Packet::Has { query: 1 } })
            .unwrap();
        timeout(PATIENCE, handled.recv()).await.unwrap().unwrap();
    }
    let waiting = |capacity, left| capacity - left;
    let left =
        waiting(events.max_capacity(), events.capacity()) + waiting(100, queue.available_permits());
    let taken = (160 - left) << 20;
    let bytes_max = 64 << 20;
    assert!((bytes_max..bytes_max + 2 * GROUP_BYTES).contains(&taken), "{taken}");

    drop(disk);
    until("the rest", || {
        room.available_permits() == 80 && queue.available_permits() == 100 && backlog.bytes() == 0
    })
    .await;
    has_caught_up(&backlog).await;
    timeout(PATIENCE, publish()).await.unwrap().unwrap().unwrap();
}

#[tokio::test]
async fn only_a_panic_of_the_thread_counts_as_its_failure() {
    for panics in [false, true] {
        let (folder, failed) = (tempfile::tempdir().unwrap(), CancellationToken::new());
        let writer = storage::open(folder.path(), Retentions::default()).unwrap();
        let send = move |_, _: u64| assert!(!panics, "this test wants a panic");
        let (mut queue, worker) = Worker::new(writer, send, |_| (), Instant::now());
        let mut committer = Committer::start(worker, failed.clone()).unwrap();
        _ = submit(&mut queue, &mut committer, 1).await;
        committer.close().await;
        assert_eq!(failed.is_cancelled(), panics);
    }
}

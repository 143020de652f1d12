//! Nodes as processes, and a client for their HTTP API.

use std::fs::{self, File};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

pub(crate) const GOSSIPERD: &str = env!("CARGO_BIN_EXE_gossiperd");
const FREE_PORTS: [&str; 4] = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"];

/// The API's token for nodes that run with the token file of their [`Cluster`].
pub(crate) const TOKEN: &str = "open-sesame";

/// A test that waits for longer than this has found a bug. No machine is that slow.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

/// Waits until something is true.
pub(crate) fn wait_until(what: &str, mut is_true: impl FnMut() -> bool) {
    let start = Instant::now();
    while !is_true() {
        assert!(start.elapsed() < PATIENCE, "waited too long until {what}");
        thread::sleep(Duration::from_millis(50));
    }
}

/// A port of this machine that nothing uses.
pub(crate) fn free_address() -> String {
    free_addresses(1)
}

/// The first of so many ports in a row that nothing uses.
///
/// They lie below the ephemeral ports. The system could give an ephemeral port to another test before this test listens
/// there, and each closed connection keeps its ephemeral port for a minute.
pub(crate) fn free_addresses(count: u16) -> String {
    let is_free = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let mut firsts =
        (0..1_000).map(|at| 20_000 + (RandomState::new().hash_one(at) % 10_000) as u16);
    let first = firsts.find(|&first| (first..first + count).all(is_free));
    format!("127.0.0.1:{}", first.expect("some ports are free"))
}

/// The files that the nodes of a test share. They are removed at the end.
pub(crate) struct Cluster {
    folder: TempDir,
}

impl Cluster {
    pub(crate) fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let cluster = Self { folder };
        cluster.write("token", TOKEN);
        assert!(run(&["secret", &cluster.path("cluster.key")], "").status.success());
        cluster
    }

    pub(crate) fn path(&self, name: &str) -> String {
        self.folder.path().join(name).to_str().unwrap().to_owned()
    }

    /// Writes a file that only its owner can read.
    pub(crate) fn write(&self, name: &str, text: &str) {
        let mut options = File::options();
        options.write(true).create(true).truncate(true).mode(0o600);
        options.open(self.path(name)).unwrap().write_all(text.as_bytes()).unwrap();
    }

    /// Starts a node on free ports of this machine.
    pub(crate) fn node(&self, name: &str, arguments: &[&str]) -> Node {
        self.node_of(GOSSIPERD, name, arguments)
    }

    pub(crate) fn node_of(&self, program: &str, name: &str, arguments: &[&str]) -> Node {
        self.node_with(&[program], name, &[&FREE_PORTS, arguments].concat())
    }

    /// Starts a node without a data folder.
    pub(crate) fn node_in_memory(&self, name: &str, arguments: &[&str]) -> Node {
        let free = ["--in-memory", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"];
        self.node_with(&[GOSSIPERD], name, &[&free, arguments].concat())
    }

    /// Starts a node that says itself where it listens. `program` may be a command that runs
    /// another one.
    pub(crate) fn node_with(&self, program: &[&str], name: &str, arguments: &[&str]) -> Node {
        let (key, data) = (self.path("cluster.key"), self.path(name));
        let common = ["serve", "--name", name, "--secret-file", &key, "--data", &data];
        let common = if arguments.contains(&"--in-memory") { &common[..5] } else { &common };
        let command = [program, common, arguments].concat();
        let mut node = Node {
            name: name.into(),
            data: self.path(name).into(),
            log: self.path(&format!("{name}.log")).into(),
            command: command.into_iter().map(Into::into).collect(),
            process: None,
            address: String::new(),
            api: Api::default(),
            redis: String::new(),
        };
        node.start();
        node
    }

    /// Starts nodes named `a`, `b`, and so on, and waits until all are connected.
    pub(crate) fn nodes(&self, count: u8, arguments: &[&str]) -> Vec<Node> {
        self.nodes_of(GOSSIPERD, count, arguments)
    }

    /// The same, with another version of the daemon.
    pub(crate) fn nodes_of(&self, program: &str, count: u8, arguments: &[&str]) -> Vec<Node> {
        self.nodes_with(&[program], count, arguments)
    }

    /// The same for a test of the tree, which direct copies would hide.
    pub(crate) fn without_copies(&self, count: u8) -> Vec<Node> {
        self.nodes_with(&["env", "GOSSIPER_TEST_WITHOUT_COPIES=1", GOSSIPERD], count, &[])
    }

    fn nodes_with(&self, program: &[&str], count: u8, arguments: &[&str]) -> Vec<Node> {
        let arguments = &[&FREE_PORTS, arguments].concat()[..];
        let mut nodes = vec![self.node_with(program, "a", arguments)];
        for letter in (b'b'..).take(usize::from(count) - 1) {
            let join = ["--join", &nodes[0].address];
            let name = char::from(letter).to_string();
            nodes.push(self.node_with(program, &name, &[&join, arguments].concat()));
        }
        nodes.iter().for_each(|node| node.api.wait_for_members(nodes.len()));
        nodes
    }
}

/// A node as a process of its own. It is killed at the end.
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) data: PathBuf,
    log: PathBuf,
    command: Vec<String>,
    process: Option<Child>,
    /// Where other nodes join.
    pub(crate) address: String,
    pub(crate) api: Api,
    /// Where Redis clients connect, if the node has `--redis`.
    pub(crate) redis: String,
}

impl Node {
    /// Starts the node again, with the same arguments.
    pub(crate) fn start(&mut self) {
        let log = File::options().append(true).create(true).open(&self.log).unwrap();
        let mut command = Command::new(&self.command[0]);
        let command = command.args(&self.command[1..]).stdout(Stdio::piped()).stderr(log);
        let mut line = String::new();
        // While the node was down, another test may have got one of its ports.
        wait_until("the node's ports are free", || {
            self.kill();
            let stdout = self.process.insert(command.spawn().unwrap()).stdout.take().unwrap();
            BufReader::new(stdout).read_line(&mut line).unwrap() > 0
                || !self.logged().lines().last().is_some_and(|it| it.contains("choose another --"))
        });
        let after = |words: &str| {
            let (_, rest) = line.split_once(words).unwrap_or_else(|| panic!("{}", self.logged()));
            rest.split_whitespace().next().unwrap().to_owned()
        };
        let (listens, serves) = (after("for nodes on "), after("://"));
        self.address = format!("{}@{listens}", self.name);
        // The others must find it again after a restart, and so must its clients.
        for (flag, address) in [("--listen", listens), ("--http", serves.clone())] {
            let flag = self.command.iter().position(|argument| argument == flag).unwrap();
            self.command[flag + 1] = address;
        }
        self.api = Api(serves);
        if let Some((_, redis)) =
            line.split_once(" and redis").and_then(|it| it.1.split_once("://"))
        {
            self.redis = redis.trim().into();
        }
    }

    /// Starts the node again, with another program.
    pub(crate) fn run(&mut self, program: &str) {
        self.command[0] = program.to_owned();
        self.start();
    }

    /// Gives a flag another value for the next start, or removes it.
    pub(crate) fn set_flag(&mut self, flag: &str, value: Option<&str>) {
        if let Some(at) = self.command.iter().position(|argument| argument == flag) {
            self.command.drain(at..at + 2);
        }
        if let Some(value) = value {
            self.command.extend([flag.into(), value.into()]);
        }
    }

    /// `kill -9`.
    pub(crate) fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }

    /// Asks the node to end, and waits until it has.
    pub(crate) fn stop(&mut self) {
        let process = self.process.as_mut().unwrap();
        kill_process(Pid::from_child(process), Signal::TERM).unwrap();
        wait_until("the node has ended", || process.try_wait().unwrap().is_some());
        assert!(process.wait().unwrap().success(), "{}", self.logged());
    }

    /// Waits until the node ends by itself, and returns its exit code.
    pub(crate) fn wait_for_exit(&mut self) -> Option<i32> {
        let process = self.process.as_mut().unwrap();
        wait_until("the node has ended", || process.try_wait().unwrap().is_some());
        process.wait().unwrap().code()
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.as_ref().unwrap().id()
    }

    /// Sends SIGHUP to a node with a token file, and waits until it has read its files.
    pub(crate) fn reload(&self) {
        let count = || {
            self.logged()
                .lines()
                .filter(|it| it.contains("the tokens") || it.contains("old tokens"))
                .count()
        };
        let before = count();
        kill_process(Pid::from_child(self.process.as_ref().unwrap()), Signal::HUP).unwrap();
        wait_until("the node has reloaded", || count() > before);
    }

    pub(crate) fn logged(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() {
            eprintln!("{} logged:\n{}", self.name, self.logged());
        }
    }
}

/// The HTTP API at `host:port`.
#[derive(Clone, Default)]
pub(crate) struct Api(pub(crate) String);

impl Api {
    /// Sends a request such as `GET /healthz`. The answer's body ends with its connection.
    pub(crate) fn send(
        &self,
        request: &str,
        headers: &str,
        body: &[u8],
    ) -> io::Result<(u16, Reader)> {
        let mut stream = TcpStream::connect(&self.0)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        let head = format!(
            "{request} HTTP/1.0\r\nContent-Length: {}\r\nAuthorization: Bearer {TOKEN}\r\n{headers}\r\n",
            body.len()
        );
        stream.write_all(&[head.as_bytes(), body].concat())?;
        let mut reader = BufReader::new(stream);
        let (mut status, mut line) = (String::new(), String::new());
        reader.read_line(&mut status)?;
        while reader.read_line(&mut line)? > 2 {
            line.clear();
        }
        let status = status.split(' ').nth(1).and_then(|code| code.parse().ok());
        Ok((status.ok_or(io::ErrorKind::UnexpectedEof)?, reader))
    }

    /// Returns the status and the body.
    pub(crate) fn call(&self, request: &str, body: impl AsRef<[u8]>) -> io::Result<(u16, String)> {
        let (status, mut reader) = self.send(request, "", body.as_ref())?;
        let mut text = String::new();
        reader.read_to_string(&mut text)?;
        Ok((status, text))
    }

    /// Returns the body of an answer that must have this status.
    pub(crate) fn expect(&self, status: u16, request: &str, body: &str) -> Value {
        self.expect_with(status, request, "", body)
    }

    pub(crate) fn expect_with(
        &self,
        status: u16,
        request: &str,
        headers: &str,
        body: &str,
    ) -> Value {
        let (got, reader) = self.send(request, headers, body.as_bytes()).unwrap();
        let text = io::read_to_string(reader).unwrap();
        assert_eq!(got, status, "{request}: {text}");
        serde_json::from_str(&text).unwrap_or(text.into())
    }

    /// Sends exactly this text, and returns the whole answer line by line.
    pub(crate) fn raw(&self, text: &str) -> impl Iterator<Item = String> + use<> {
        let mut stream = TcpStream::connect(&self.0).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.write_all(text.as_bytes()).unwrap();
        BufReader::new(stream).lines().map(Result::unwrap)
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.0)
    }

    /// Returns the body of an answer that must be a success.
    pub(crate) fn get(&self, path: &str) -> Value {
        let (status, body) = self.call(&format!("GET {path}"), "").unwrap();
        assert_eq!(status, 200, "GET {path}: {body}");
        serde_json::from_str(&body).unwrap()
    }

    /// The value of a series such as `gossiper_http_errors_total{status="401"}`.
    pub(crate) fn metric(&self, series: &str) -> f64 {
        let (_, text) = self.call("GET /metrics", "").unwrap();
        let value = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        value.unwrap_or_else(|| panic!("no {series} in {text}")).parse().unwrap()
    }

    /// Publishes a message, which must work, and returns its id.
    pub(crate) fn publish(&self, topic: &str, payload: &str) -> String {
        let request = format!("POST /v1/topics/{topic}/messages");
        let (status, body) = self.call(&request, payload).unwrap();
        assert_eq!(status, 201, "{body}");
        let answer: Value = serde_json::from_str(&body).unwrap();
        answer["id"].as_str().unwrap().to_owned()
    }

    /// The payloads of a topic.
    pub(crate) fn payloads(&self, topic: &str) -> Vec<String> {
        payloads(&self.get(&format!("/v1/topics/{topic}/messages?limit=1000")))
    }

    /// Follows a topic, from the start or after the event with an id.
    pub(crate) fn events(&self, topic: &str, last: Option<&str>) -> io::Result<Events> {
        let last = last.map(|id| format!("Last-Event-ID: {id}\r\n")).unwrap_or_default();
        self.events_from(&format!("/v1/topics/{topic}/events?from=start"), &last)
    }

    pub(crate) fn events_from(&self, path: &str, headers: &str) -> io::Result<Events> {
        let (status, mut reader) = self.send(&format!("GET {path}"), headers, b"")?;
        assert_eq!(status, 200);
        let mut line = String::new();
        reader.read_line(&mut line)?;
        let start = line.trim_end().strip_prefix("id: ").ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok(Events { start: start.into(), reader })
    }

    /// The names of the members that this node has a connection to, with its own.
    pub(crate) fn connected(&self) -> Vec<String> {
        let answer = self.get("/v1/members");
        let members = answer["members"].as_array().unwrap().iter();
        let connected = members.filter(|member| member["connected"] == true);
        connected.map(|member| member["name"].as_str().unwrap().to_owned()).collect()
    }

    /// A node says where it listens before its API is up, and holds requests for only five seconds meanwhile.
    pub(crate) fn wait_until_started(&self) {
        wait_until("the node has started", || self.call("GET /v1/members", "").unwrap().0 != 503);
    }

    pub(crate) fn wait_until_ready(&self) {
        wait_until("the node is ready", || matches!(self.call("GET /readyz", ""), Ok((200, _))));
    }

    pub(crate) fn wait_for_members(&self, count: usize) {
        self.wait_until_started();
        wait_until("all members are connected", || self.connected().len() == count);
    }
}

/// The payloads in a page of the history.
pub(crate) fn payloads(page: &Value) -> Vec<String> {
    let messages = page["messages"].as_array().unwrap().iter();
    messages.map(|message| message["payload"].as_str().unwrap().to_owned()).collect()
}

/// The form of a position that only its own node accepts. Version 0.2 gave out no other.
pub(crate) fn short(position: &str) -> &str {
    position.split('.').next().unwrap()
}

type Reader = BufReader<TcpStream>;

/// A stream of server-sent events. It ends with its connection.
pub(crate) struct Events {
    /// The position at which it begins.
    pub(crate) start: String,
    reader: Reader,
}

impl Events {
    /// For a stream that doesn't begin with a position.
    pub(crate) fn of(reader: Reader) -> Self {
        Self { start: String::new(), reader }
    }
}

#[derive(Debug)]
pub(crate) struct Event {
    /// Empty for messages.
    pub(crate) kind: String,
    pub(crate) id: String,
    pub(crate) data: Value,
}

impl Event {
    pub(crate) fn payload(&self) -> &str {
        self.data["payload"].as_str().unwrap_or_else(|| panic!("no message: {self:?}"))
    }
}

impl Iterator for Events {
    type Item = Event;

    fn next(&mut self) -> Option<Event> {
        let start = Instant::now();
        let (mut kind, mut id, mut data) = (String::new(), String::new(), Value::Null);
        loop {
            let mut line = String::new();
            self.reader.read_line(&mut line).ok().filter(|_| line.ends_with('\n'))?;
            match line.trim_end().split_once(": ") {
                Some(("event", text)) => kind = text.into(),
                Some(("id", text)) => id = text.into(),
                Some(("data", text)) => data = serde_json::from_str(text).unwrap(),
                _ if line == "\n" && !data.is_null() => return Some(Event { kind, id, data }),
                // Now and then, a comment keeps the connection open.
                _ => assert!(start.elapsed() < PATIENCE, "waited too long for an event"),
            }
        }
    }
}

/// Starts a command, and reads its output line by line.
pub(crate) fn start(arguments: &[&str]) -> (Process, impl Iterator<Item = String> + use<>) {
    let mut command = Command::new(GOSSIPERD);
    let mut process = command.args(arguments).stdout(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(process.stdout.take().unwrap()).lines().map(Result::unwrap);
    (Process(process), lines)
}

/// Is killed at the end.
pub(crate) struct Process(pub(crate) Child);

impl Drop for Process {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

/// Runs `gossiperd` until it ends.
pub(crate) fn run(arguments: &[&str], input: impl AsRef<[u8]>) -> Output {
    let mut command = Command::new(GOSSIPERD);
    let command = command.args(arguments).stdin(Stdio::piped());
    let mut process = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    process.stdin.take().unwrap().write_all(input.as_ref()).unwrap();
    process.wait_with_output().unwrap()
}

/// Runs a command that must succeed, and returns its output line by line.
pub(crate) fn stdout(arguments: &[&str], input: impl AsRef<[u8]>) -> Vec<String> {
    let output = run(arguments, input);
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{arguments:?}: {errors}");
    String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
}

/// Runs a command that must fail, and returns its error message.
pub(crate) fn error_of(arguments: &[&str]) -> String {
    let output = run(arguments, "");
    assert!(!output.status.success(), "{arguments:?}");
    String::from_utf8(output.stderr).unwrap()
}

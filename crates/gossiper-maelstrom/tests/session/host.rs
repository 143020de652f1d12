//! One session, for which the test plays all clients and peers.

use std::time::Duration;

use gossiper_maelstrom::{Config, Instant, Session, Settings};
use gossiper_wire::Envelope;

/// A test fails after this many wake-ups or flushes in a row, because the node never comes to rest.
pub(crate) const STEPS_MAX: usize = 10_000;

pub(crate) struct Host {
    pub(crate) session: Session,
    pub(crate) now: Instant,
    name: String,
}

impl Host {
    /// Returns the node n1, before its `init`.
    pub(crate) fn new(settings: Settings) -> Self {
        Self { session: Session::new(settings), now: Instant::START, name: "n1".into() }
    }

    /// Returns the node `name` among the nodes n1, n2, and so on.
    pub(crate) fn start(name: &str, count: usize, settings: Settings) -> Self {
        let mut host = Self { name: name.into(), ..Self::new(settings) };
        let names = Vec::from_iter((1..=count).map(|number| format!("n{number}")));
        host.ask(&format!(r#""type":"init","node_id":"{name}","node_ids":{names:?}"#));
        host
    }

    /// Returns the node n1 with this configuration.
    pub(crate) fn among(count: usize, config: Config) -> Self {
        Self::start("n1", count, Settings { config, ..Settings::default() })
    }

    /// Returns the node n1, whose only neighbor is n2. Behind n2 are `behind` further nodes.
    pub(crate) fn before_a_hub(behind: usize, config: Config) -> Self {
        let mut host = Self::among(2 + behind, config);
        let leaves = Vec::from_iter((3..3 + behind).map(|number| format!("n{number}")));
        host.ask(&format!(r#""type":"topology","topology":{{"n1":["n2"],"n2":{leaves:?}}}"#));
        host
    }

    /// Gives the node a message with these fields in its body, and returns all that the node prints.
    pub(crate) fn give(&mut self, src: &str, fields: &str) -> String {
        let line = format!(r#"{{"src":"{src}","dest":"{}","body":{{{fields}}}}}"#, self.name);
        let mut out = Vec::new();
        self.session.on_line(self.now, line.as_bytes(), &mut out);
        String::from_utf8(out).unwrap()
    }

    /// Sends a client's request, and returns the fields of the reply that precede `in_reply_to`.
    pub(crate) fn ask(&mut self, fields: &str) -> String {
        let printed = self.give("c1", &format!(r#"{fields},"msg_id":1"#));
        let reply = printed.lines().next().unwrap_or_else(|| panic!("{fields} gets no reply"));
        let (_, body) = reply.split_once(r#""body": {"#).unwrap();
        body.split_once(r#", "in_reply_to": 1"#).expect("the reply comes first").0.to_owned()
    }

    /// Lets time pass, in which all messages of the node are lost.
    pub(crate) fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        for _ in 0..STEPS_MAX {
            let Some(at) = self.session.next_wakeup().filter(|&at| at <= end) else {
                self.now = end;
                return;
            };
            self.now = self.now.max(at);
            self.session.on_wakeup(self.now, &mut Vec::new());
        }
        panic!("the node still wants to be woken after {STEPS_MAX} wake-ups");
    }
}

/// Returns the receivers of the printed messages that have this type.
pub(crate) fn receivers(printed: &str, kind: &str) -> Vec<String> {
    let envelopes = printed.lines().map(|line| Envelope::decode(line.as_bytes()).unwrap());
    envelopes.filter(|sent| sent.kind() == Some(kind)).map(|sent| sent.dest.into()).collect()
}

//! The requests of the lab's clients, and the answers to them.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::Duration;

use gossiper_core::Instant;

use super::message::Ask;
use super::{CLIENT_TIMEOUT, INIT_TIMEOUT};

/// The purpose of a request.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Asked {
    /// `init`.
    Init,
    /// `topology`.
    Topology,
    /// An operation of this worker.
    Operation(usize, Ask),
    /// A probe of the lab.
    Probe,
    /// A request that a node may answer in any way, or not at all.
    Optional,
}

impl Asked {
    /// How long a node may take to answer, as in Maelstrom.
    pub(super) fn timeout(self) -> Duration {
        if self == Self::Init { INIT_TIMEOUT } else { CLIENT_TIMEOUT }
    }
}

/// A request that waits for its answer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    id: u64,
    pub(super) client: usize,
    pub(super) node: usize,
    pub(super) asked: Asked,
    deadline: Instant,
}

impl Request {
    /// When the request was sent, unless its client has [waited on](Clients::wait_on).
    pub(super) fn sent(&self) -> Instant {
        Instant(self.deadline.0.saturating_sub(self.asked.timeout().as_nanos() as u64))
    }
}

/// The request that an answer belongs to.
#[derive(Debug)]
pub(super) enum Answered {
    /// A request that was waiting for it.
    Open(Request),
    /// A request that had timed out.
    Late,
}

/// The clients, which are numbered as Maelstrom's are: one for each node's `init`, one for each node's `topology`, and one
/// for each worker. The lab's two own clients follow. A new client takes over when a node restarts, or an operation of a
/// worker ends as unknown. Each client numbers its requests from 1.
#[derive(Debug)]
pub(super) struct Clients {
    next_ids: Vec<u64>,
    nodes: usize,
    /// The current client of each worker.
    workers: Vec<usize>,
    open: HashMap<(usize, u64), Request>,
    deadlines: BTreeSet<(Instant, usize, u64)>,
    /// Requests that timed out and haven't been answered since.
    given_up: HashSet<(usize, u64)>,
}

impl Clients {
    pub(super) fn new(nodes: usize, workers: usize) -> Self {
        Self {
            next_ids: vec![1; 2 * nodes + workers + 2],
            nodes,
            workers: (2 * nodes..).take(workers).collect(),
            open: HashMap::new(),
            deadlines: BTreeSet::new(),
            given_up: HashSet::new(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.next_ids.len()
    }

    /// The client for a node's first `init`.
    pub(super) fn for_init(&self, node: usize) -> usize {
        node
    }

    /// The client for a node's first `topology`.
    pub(super) fn for_topology(&self, node: usize) -> usize {
        self.nodes + node
    }

    /// The client for the requests that drive an experiment's nodes.
    pub(super) fn driver(&self) -> usize {
        2 * self.nodes + self.workers.len()
    }

    /// The client for probes.
    pub(super) fn prober(&self) -> usize {
        self.driver() + 1
    }

    /// A client that hasn't sent anything.
    pub(super) fn add(&mut self) -> usize {
        self.next_ids.push(1);
        self.next_ids.len() - 1
    }

    /// The current client of a worker.
    pub(super) fn of_worker(&self, worker: usize) -> usize {
        self.workers[worker]
    }

    /// Gives a worker a new client, as Maelstrom does after an operation that ended as unknown.
    pub(super) fn renew(&mut self, worker: usize) {
        self.workers[worker] = self.add();
    }

    /// Notes a request and gives it a number.
    pub(super) fn ask(
        &mut self,
        client: usize,
        node: usize,
        asked: Asked,
        deadline: Instant,
    ) -> u64 {
        let id = self.next_ids[client];
        self.next_ids[client] += 1;
        self.open.insert((client, id), Request { id, client, node, asked, deadline });
        self.deadlines.insert((deadline, client, id));
        id
    }

    /// Takes an answer, or says what is wrong with it.
    pub(super) fn answer(
        &mut self,
        client: usize,
        node: usize,
        id: u64,
    ) -> Result<Answered, String> {
        let Some(request) = self.open.get(&(client, id)).copied() else {
            if self.given_up.remove(&(client, id)) {
                return Ok(Answered::Late);
            }
            return Err(match (1..self.next_ids[client]).contains(&id) {
                true => "answers a request that was already answered".into(),
                false => "answers a request that was never sent".into(),
            });
        };
        if request.node != node {
            return Err("answers a request to another node".into());
        }
        self.close(client, id, request.deadline);
        Ok(Answered::Open(request))
    }

    /// When the next request times out.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|&(at, ..)| at)
    }

    /// Removes a request that has timed out.
    pub(super) fn expire(&mut self, now: Instant) -> Option<Request> {
        let &(deadline, client, id) = self.deadlines.first()?;
        if deadline > now {
            return None;
        }
        self.given_up.insert((client, id));
        self.close(client, id, deadline)
    }

    /// Waits longer for the answer to a request that has just timed out.
    pub(super) fn wait_on(&mut self, request: Request, deadline: Instant) {
        let Request { id, client, .. } = request;
        self.given_up.remove(&(client, id));
        self.open.insert((client, id), Request { deadline, ..request });
        self.deadlines.insert((deadline, client, id));
    }

    /// A node has died. This cancels the lab's own requests to it. Workers keep waiting, as they
    /// would after any lost message.
    pub(super) fn forget_node(&mut self, node: usize) {
        self.give_up(|request| {
            request.node == node && !matches!(request.asked, Asked::Operation(..))
        });
    }

    /// Removes the workers' requests to a node, as if they had timed out.
    pub(super) fn give_up_operations(&mut self, node: usize) -> Vec<Request> {
        self.give_up(|request| {
            request.node == node && matches!(request.asked, Asked::Operation(..))
        })
    }

    fn give_up(&mut self, is_void: impl Fn(&Request) -> bool) -> Vec<Request> {
        let void: Vec<_> = self.open.iter().filter(|(_, request)| is_void(request)).collect();
        let mut void: Vec<_> = void.into_iter().map(|(&key, r)| (key, r.deadline)).collect();
        void.sort_unstable();
        self.given_up.extend(void.iter().map(|&(key, _)| key));
        void.into_iter().filter_map(|((client, id), at)| self.close(client, id, at)).collect()
    }

    fn close(&mut self, client: usize, id: u64, deadline: Instant) -> Option<Request> {
        self.deadlines.remove(&(deadline, client, id));
        self.open.remove(&(client, id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clients() -> Clients {
        Clients::new(1, 1)
    }

    const READ: Asked = Asked::Operation(0, Ask::Read);

    #[test]
    fn an_answer_closes_its_request_and_a_second_one_is_none() {
        let mut clients = clients();
        let id = clients.ask(1, 0, READ, Instant(9));
        assert!(matches!(clients.answer(1, 0, id), Ok(Answered::Open(_))));
        let error = clients.answer(1, 0, id).unwrap_err();
        assert!(error.contains("already answered"), "{error}");
        assert_eq!(clients.next_deadline(), None);
    }

    #[test]
    fn an_answer_without_a_request_says_why() {
        let mut clients = clients();
        let id = clients.ask(0, 0, READ, Instant(9));
        for (node, number, told) in [(0, 7, "never sent"), (1, id, "another")] {
            let error = clients.answer(0, node, number).unwrap_err();
            assert!(error.contains(told), "{error}");
        }
        assert!(matches!(clients.answer(0, 0, id), Ok(Answered::Open(_))));
    }

    #[test]
    fn a_request_given_up_may_be_answered_late_once() {
        let mut clients = clients();
        let id = clients.ask(0, 1, READ, Instant(9));
        assert!(clients.expire(Instant(8)).is_none());
        assert_eq!(clients.expire(Instant(9)).unwrap().node, 1);
        assert!(clients.expire(Instant(9)).is_none());
        assert!(matches!(clients.answer(0, 1, id), Ok(Answered::Late)));
        assert!(clients.answer(0, 1, id).is_err());
    }

    #[test]
    fn a_worker_that_becomes_a_new_client_numbers_its_requests_anew() {
        let mut clients = clients();
        clients.ask(clients.of_worker(0), 0, READ, Instant(9));
        clients.renew(0);
        assert_eq!((clients.of_worker(0), clients.len()), (5, 6));
        assert_eq!(clients.ask(5, 0, READ, Instant(9)), 1);
        assert!(matches!(clients.answer(2, 0, 1), Ok(Answered::Open(_))));
    }

    #[test]
    fn a_request_that_is_waited_on_is_open_again() {
        let mut clients = clients();
        let id = clients.ask(0, 1, READ, Instant(9));
        let expired = clients.expire(Instant(9)).unwrap();
        clients.wait_on(expired, Instant(12));
        assert_eq!(clients.next_deadline(), Some(Instant(12)));
        assert!(matches!(clients.answer(0, 1, id), Ok(Answered::Open(_))));
    }

    #[test]
    fn the_death_of_a_node_cancels_only_the_labs_own_requests() {
        let mut clients = clients();
        clients.ask(0, 1, READ, Instant(9));
        let probe = clients.ask(1, 1, Asked::Probe, Instant(5));
        clients.ask(1, 0, Asked::Probe, Instant(6));
        clients.forget_node(1);
        assert_eq!(clients.next_deadline(), Some(Instant(6)));
        assert!(matches!(clients.answer(1, 1, probe), Ok(Answered::Late)));
    }
}

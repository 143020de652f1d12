//! The record of a run: every operation of the clients, and how it ended.
//!
//! The host adds events in the order of time. [`crate::verdict`] judges the record, and
//! [`History::write`] writes it as JSON lines. Impossible events are refused, such as two
//! operations of a worker at once, so readers can rely on the record.
//!
//! **The result of a read** is a bag: its values, and how often each appears. No rule needs their
//! order. The record only stores how a read differs from the same worker's last one. In a run
//! without restarts, all reads of a worker together take 8 bytes per value. [`CHANGES_MAX`] limits
//! these differences. A read beyond the limit is refused with [`Refusal::Full`], and the host
//! should end the run with an error. This only happens if a node forgets and remembers values all
//! the time.

mod file;
mod operation;
pub(crate) mod ops;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::fmt;

use gossiper_core::Instant;

pub use crate::bag::VALUES_MAX;
use crate::bag::{Bag, Change};
pub use file::ReadError;
pub(crate) use operation::Kind;
pub use operation::{Call, Function, Moment, Operation, Outcome};

/// The maximum number of values in all differences of a run: 67,108,864, which take 512 MiB.
pub const CHANGES_MAX: usize = 1 << 26;

/// Why an event is refused. The record stays as it was.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The worker already has an open operation.
    WorkerBusy,
    /// The worker has no open operation.
    WorkerIdle,
    /// The node doesn't exist.
    UnknownNode,
    /// The event is earlier than the last one.
    TimeWentBack,
    /// The broadcast value isn't the number of broadcasts before.
    ValueOutOfOrder,
    /// [`History::complete`] got a successful read, or [`History::complete_read`] another
    /// operation.
    WrongFunction,
    /// The run has [`VALUES_MAX`] values or 2³²−1 events, or its reads have changed by
    /// [`CHANGES_MAX`] values.
    Full,
    /// The change removes a value that the worker's last read lacks. This only happens in files.
    NotHeld,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::WorkerBusy => "the worker has an operation open",
            Self::WorkerIdle => "the worker has no operation open",
            Self::UnknownNode => "the run has no such node",
            Self::TimeWentBack => "the event is older than the one before it",
            Self::ValueOutOfOrder => "the values broadcast are not consecutive",
            Self::WrongFunction => "the operation does not end like this",
            Self::Full => "the record is full",
            Self::NotHeld => "the read takes out a value that the worker's last read lacks",
        })
    }
}

impl std::error::Error for Refusal {}

/// The current state of a worker.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
struct Worker {
    /// Its open operation.
    open: Option<u32>,
    /// The result of its last successful read.
    bag: Bag,
}

/// The record. It takes about 130 bytes per operation, and 8 bytes per value in a difference
/// between reads.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct History {
    nodes: Vec<String>,
    /// By the time of their start.
    operations: Vec<Operation>,
    /// The operation that each event belongs to.
    events: Vec<u32>,
    workers: HashMap<u32, Worker>,
    /// The time of the last event.
    last: Instant,
    broadcasts: u32,
    /// The number of values in all differences.
    changes: usize,
}

impl History {
    /// An empty record for a run with these nodes.
    pub fn new(nodes: Vec<String>) -> Self {
        Self {
            nodes,
            operations: Vec::new(),
            events: Vec::new(),
            workers: HashMap::new(),
            last: Instant::START,
            broadcasts: 0,
            changes: 0,
        }
    }

    /// The nodes' names.
    pub fn nodes(&self) -> &[String] {
        &self.nodes
    }

    /// All operations, by the time of their start.
    pub fn operations(&self) -> &[Operation] {
        &self.operations
    }

    /// The number of broadcasts, and also the next value.
    pub fn broadcasts(&self) -> u32 {
        self.broadcasts
    }

    /// Starts an operation.
    ///
    /// # Errors
    ///
    /// If the worker is busy, the node doesn't exist, the value is out of order, time goes back, or
    /// the record is full.
    pub fn invoke(
        &mut self,
        now: Instant,
        worker: u32,
        node: u32,
        call: Call,
    ) -> Result<(), Refusal> {
        self.begin(now, worker, node, call, false)
    }

    fn begin(
        &mut self,
        now: Instant,
        worker: u32,
        node: u32,
        call: Call,
        is_generate: bool,
    ) -> Result<(), Refusal> {
        if self.nodes.len() <= node as usize {
            return Err(Refusal::UnknownNode);
        }
        if let Call::Broadcast(value) = call {
            if value != self.broadcasts {
                return Err(Refusal::ValueOutOfOrder);
            }
            if value == VALUES_MAX {
                return Err(Refusal::Full);
            }
        }
        if self.workers.get(&worker).is_some_and(|worker| worker.open.is_some()) {
            return Err(Refusal::WorkerBusy);
        }
        let invoked = self.moment(now)?;
        let number = self.operations.len() as u32;
        self.workers.entry(worker).or_default().open = Some(number);
        self.broadcasts += u32::from(matches!(call, Call::Broadcast(_)));
        self.operations.push(Operation {
            worker,
            node,
            call,
            invoked,
            completed: None,
            change: Change::default(),
            is_generate,
            id: None,
        });
        self.push_event(number, now);
        Ok(())
    }

    /// Starts a request for an id. Its [`Operation::call`] is [`Call::Echo`], the one without values.
    ///
    /// # Errors
    ///
    /// Like [`Self::invoke`].
    pub fn invoke_generate(&mut self, now: Instant, worker: u32, node: u32) -> Result<(), Refusal> {
        self.begin(now, worker, node, Call::Echo, true)
    }

    /// Ends a request for an id successfully. Ids are equal if their texts are.
    ///
    /// # Errors
    ///
    /// If the worker isn't waiting for an id, time goes back, or the record is full.
    pub fn complete_generate(
        &mut self,
        now: Instant,
        worker: u32,
        id: &str,
    ) -> Result<(), Refusal> {
        let number = self.open(worker)?;
        if !self.operations[number as usize].is_generate {
            return Err(Refusal::WrongFunction);
        }
        let moment = self.moment(now)?;
        self.operations[number as usize].id = Some(id.into());
        self.end(number, Outcome::Ok, moment);
        Ok(())
    }

    /// Ends an operation, unless it is a successful read.
    ///
    /// # Errors
    ///
    /// If the worker has no operation, it is a successful read, time goes back, or the record is
    /// full.
    pub fn complete(&mut self, now: Instant, worker: u32, outcome: Outcome) -> Result<(), Refusal> {
        let number = self.open(worker)?;
        if outcome == Outcome::Ok && self.operations[number as usize].call == Call::Read {
            return Err(Refusal::WrongFunction);
        }
        let moment = self.moment(now)?;
        self.end(number, outcome, moment);
        Ok(())
    }

    /// Ends a successful read with these values, in any order, including repeated and unknown ones.
    ///
    /// # Errors
    ///
    /// If the worker isn't reading, time goes back, or the record is full.
    pub fn complete_read(
        &mut self,
        now: Instant,
        worker: u32,
        values: &[i64],
    ) -> Result<(), Refusal> {
        let number = self.open_read(worker)?;
        let bag = Bag::of(values);
        let change = self.workers[&worker].bag.change_to(&bag);
        self.end_read(now, number, change, bag)
    }

    /// Like [`Self::complete_read`], with a difference as in a file.
    fn complete_read_by(
        &mut self,
        now: Instant,
        worker: u32,
        change: &Change,
    ) -> Result<(), Refusal> {
        let number = self.open_read(worker)?;
        let old = &self.workers[&worker].bag;
        let mut bag = old.clone();
        if !bag.apply(change) {
            return Err(Refusal::NotHeld);
        }
        // A file may list the values in any order, or remove a value that it also adds.
        let change = old.change_to(&bag);
        self.end_read(now, number, change, bag)
    }

    /// The values of a successful read in ascending order, with repetitions; `None` for another
    /// operation. Goes through all earlier reads of the worker.
    pub fn read_values(&self, operation: &Operation) -> Option<Vec<i64>> {
        let end = operation.completed_ok()?.index;
        if operation.call != Call::Read {
            return None;
        }
        let mut bag = Bag::default();
        for other in self.operations.iter().filter(|other| other.worker == operation.worker) {
            if other.completed.is_some_and(|(_, moment)| moment.index <= end) {
                bag.apply(&other.change);
            }
        }
        Some(bag.values())
    }

    /// Every event in order: its operation, and whether it starts it.
    pub(crate) fn events(&self) -> impl Iterator<Item = (&Operation, bool)> {
        self.events.iter().zip(0..).map(|(&number, index)| {
            let operation = &self.operations[number as usize];
            (operation, operation.invoked.index == index)
        })
    }

    /// The result of each worker's last successful read.
    pub(crate) fn last_bags(&self) -> HashMap<u32, Bag> {
        self.workers.iter().map(|(&number, worker)| (number, worker.bag.clone())).collect()
    }

    fn open(&self, worker: u32) -> Result<u32, Refusal> {
        self.workers.get(&worker).and_then(|worker| worker.open).ok_or(Refusal::WorkerIdle)
    }

    fn open_read(&self, worker: u32) -> Result<u32, Refusal> {
        let number = self.open(worker)?;
        match self.operations[number as usize].call {
            Call::Read => Ok(number),
            Call::Broadcast(_) | Call::Echo => Err(Refusal::WrongFunction),
        }
    }

    fn moment(&self, at: Instant) -> Result<Moment, Refusal> {
        if at < self.last {
            return Err(Refusal::TimeWentBack);
        }
        let index = u32::try_from(self.events.len()).ok().filter(|&index| index < u32::MAX);
        Ok(Moment { index: index.ok_or(Refusal::Full)?, at })
    }

    fn end_read(
        &mut self,
        now: Instant,
        number: u32,
        change: Change,
        bag: Bag,
    ) -> Result<(), Refusal> {
        let moment = self.moment(now)?;
        if CHANGES_MAX < self.changes + change.len() {
            return Err(Refusal::Full);
        }
        self.changes += change.len();
        let operation = &mut self.operations[number as usize];
        operation.change = change;
        self.workers.entry(operation.worker).or_default().bag = bag;
        self.end(number, Outcome::Ok, moment);
        Ok(())
    }

    fn end(&mut self, number: u32, outcome: Outcome, moment: Moment) {
        let operation = &mut self.operations[number as usize];
        operation.completed = Some((outcome, moment));
        self.workers.entry(operation.worker).or_default().open = None;
        self.push_event(number, moment.at);
    }

    fn push_event(&mut self, number: u32, at: Instant) {
        self.events.push(number);
        self.last = at;
    }
}

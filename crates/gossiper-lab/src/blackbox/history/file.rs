//! `history.jsonl`: the record as JSON lines. `docs/learn/results.md` describes the format.

use std::fmt;
use std::io::{self, BufRead, Write};

use gossiper_core::Instant;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{Call, History, Kind, Operation, Outcome};
use crate::bag::Change;
use crate::input;

/// The version of the format, in the first line.
const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Header {
    history: u32,
    nodes: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Type {
    Invoke,
    Ok,
    Fail,
    Info,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    index: u32,
    time_ns: u64,
    r#type: Type,
    f: Kind,
    worker: u32,
    node: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    id: Option<Box<RawValue>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    added: Vec<i64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    removed: Vec<i64>,
}

/// Why a file is invalid, with the number of the line from 1.
#[derive(Debug)]
pub struct ReadError {
    /// The line with the error.
    pub line: usize,
    /// The error.
    pub cause: String,
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.cause)
    }
}

impl std::error::Error for ReadError {}

impl History {
    /// Writes the record as `history.jsonl`. After an error, `out` may have a part of it.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let header = Header { history: FORMAT, nodes: self.nodes.clone() };
        write_line(out, &header)?;
        for (operation, is_invocation) in self.events() {
            write_line(out, &self.line(operation, is_invocation))?;
        }
        Ok(())
    }

    /// Reads the output of [`History::write`]. Every line passes the same checks as a host's
    /// events. Errors name the first invalid line.
    pub fn read(file: impl BufRead) -> Result<Self, ReadError> {
        let mut history = None;
        let lines = input::lines(file);
        let lines = lines.map_err(|error| ReadError { line: 1, cause: error.to_string() })?;
        for (line, number) in lines.zip(1..) {
            let fault = |cause: String| ReadError { line: number, cause };
            let line = line.map_err(|error| fault(error.to_string()))?;
            match &mut history {
                _ if line.trim().is_empty() => {}
                None => history = Some(Self::from_header(&line).map_err(fault)?),
                Some(history) => history.append_line(&line).map_err(fault)?,
            }
        }
        history.ok_or(ReadError { line: 1, cause: "the file is empty".into() })
    }

    fn line(&self, operation: &Operation, is_invocation: bool) -> Line {
        let (r#type, moment) = match operation.completed {
            Some((outcome, moment)) if !is_invocation => (outcome.into(), moment),
            _ => (Type::Invoke, operation.invoked),
        };
        let change = match is_invocation {
            true => Change::default(),
            false => operation.change.clone(),
        };
        Line {
            index: moment.index,
            time_ns: moment.at.0,
            r#type,
            f: operation.kind(),
            worker: operation.worker,
            node: self.nodes[operation.node as usize].clone(),
            value: match operation.call {
                Call::Broadcast(value) => Some(value),
                Call::Read | Call::Echo => None,
            },
            // It is valid JSON, because it was read as such.
            id: operation
                .id
                .as_ref()
                .filter(|_| !is_invocation)
                .and_then(|id| RawValue::from_string(id.to_string()).ok()),
            added: change.added,
            removed: change.removed,
        }
    }

    fn from_header(line: &str) -> Result<Self, String> {
        let header: Header = serde_json::from_str(line).map_err(|error| error.to_string())?;
        match header.history {
            FORMAT => Ok(Self::new(header.nodes)),
            other => Err(format!("format {other} is unknown here, only {FORMAT} is")),
        }
    }

    fn append_line(&mut self, line: &str) -> Result<(), String> {
        let line: Line = serde_json::from_str(line).map_err(|error| error.to_string())?;
        if line.index as usize != self.events.len() {
            return Err(format!("index {} should be {}", line.index, self.events.len()));
        }
        let call = match (line.f, line.value) {
            (Kind::Broadcast, Some(value)) => Call::Broadcast(value),
            (Kind::Read, None) => Call::Read,
            (Kind::Echo | Kind::Generate, None) => Call::Echo,
            (Kind::Broadcast, None) => return Err("a broadcast without `value`".into()),
            (_, Some(_)) => return Err("`value` where nothing is broadcast".into()),
        };
        let change = Change { added: line.added, removed: line.removed };
        let is_ok_read = line.r#type == Type::Ok && call == Call::Read;
        if change.len() != 0 && !is_ok_read {
            return Err("`added` or `removed` on what is no ok read".into());
        }
        let now = Instant(line.time_ns);
        let outcome = match line.r#type {
            Type::Invoke => {
                let node = self.nodes.iter().position(|name| *name == line.node);
                let node = node.ok_or_else(|| format!("the run has no node {}", line.node))?;
                let result = match line.f {
                    Kind::Generate => self.invoke_generate(now, line.worker, node as u32),
                    _ => self.invoke(now, line.worker, node as u32, call),
                };
                return result.map_err(|refusal| refusal.to_string());
            }
            Type::Ok => Outcome::Ok,
            Type::Fail => Outcome::Fail,
            Type::Info => Outcome::Info,
        };
        let open = self.open(line.worker).map_err(|refusal| refusal.to_string())?;
        let operation = &self.operations[open as usize];
        let is_own = operation.kind() == line.f && operation.call == call;
        if !is_own || self.nodes[operation.node as usize] != line.node {
            return Err("the worker's open operation is another".into());
        }
        let result = match &line.id {
            Some(id) if outcome == Outcome::Ok => {
                self.complete_generate(now, line.worker, id.get())
            }
            Some(_) => return Err("`id` without an ok generate".into()),
            None if is_ok_read => self.complete_read_by(now, line.worker, &change),
            None => self.complete(now, line.worker, outcome),
        };
        result.map_err(|refusal| refusal.to_string())
    }
}

impl From<Outcome> for Type {
    fn from(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Ok => Self::Ok,
            Outcome::Fail => Self::Fail,
            Outcome::Info => Self::Info,
        }
    }
}

fn write_line(out: &mut dyn Write, line: &impl Serialize) -> io::Result<()> {
    serde_json::to_writer(&mut *out, line)?;
    out.write_all(b"\n")
}

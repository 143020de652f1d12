//! An application that keeps running while the cluster is destroyed and restored.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{ChildStdout, Command, Stdio};

use serde_json::Value;

use super::{ALL, api};
use crate::support::{Process, TOKEN, wait_until};

/// A process with a view of the JavaScript client.
pub(super) struct Application {
    process: Process,
    answers: BufReader<ChildStdout>,
}

impl Application {
    /// `view.mjs` describes the options.
    pub(super) fn start(options: &Value) -> Self {
        let script =
            concat!(env!("CARGO_MANIFEST_DIR"), "/tests/daemon/network/operations/view.mjs");
        let mut command = Command::new("node");
        command.args([script, TOKEN, &options.to_string()]);
        command.args(ALL.iter().map(|&number| api(number).0));
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let answers = BufReader::new(process.stdout.take().unwrap());
        Self { process: Process(process), answers }
    }

    pub(super) fn ask(&mut self) -> Value {
        self.process.0.stdin.as_ref().unwrap().write_all(b"\n").unwrap();
        let mut line = String::new();
        self.answers.read_line(&mut line).unwrap();
        serde_json::from_str(&line).unwrap()
    }

    pub(super) fn wait_for(&mut self, field: &str, value: &Value) {
        wait_until(&format!("the view's {field} is {value}"), || self.ask()[field] == *value);
    }
}

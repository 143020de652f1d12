//! The API that version 0.4 adds to version 0.1.

use std::io::{self, BufRead, Write};

use gossiper_core::Instant;
use gossiper_lab::challenge::Parameters;
use gossiper_lab::check::{self, CaseFile, Options, Program, Summary};
use gossiper_lab::history::{History, Refusal};
use gossiper_lab::load::{self, LoadError};
use gossiper_lab::process::{Cluster, HostError};
use gossiper_lab::run::{Run, RunConfig};
use gossiper_lab::simulation::Sweep;

#[test]
fn course() {
    let _: fn(&[CaseFile], &Program, &Options, &mut dyn Write) -> Result<Summary, HostError> =
        check::run_course;
    let _: fn(&Parameters, &Parameters) -> Vec<String> = Parameters::deviations_from;
    let _: fn(&str) -> Vec<&'static str> = Sweep::idle_keys;
}

#[test]
fn lines() {
    let _ = |input: &mut dyn BufRead| -> io::Result<Option<io::Result<String>>> {
        Ok(gossiper_lab::input::lines(input)?.next())
    };
    let _: fn(&mut Cluster) -> Vec<String> = Cluster::take_mistakes;
    let _: fn(&Cluster, usize) -> Option<&'static str> = Cluster::silence;
    let _: fn(&mut Run, usize, &[u8]) = Run::on_unfinished_line;
}

#[test]
fn unique_ids() {
    let _: &str = load::UNIQUE_IDS;
    let _: Parameters = Parameters::UNIQUE_IDS;
    let _: fn(RunConfig, Box<dyn Write + Send>) -> Result<Run, LoadError> = Run::with_unique_ids;
    let _: fn(&mut History, Instant, u32, u32) -> Result<(), Refusal> = History::invoke_generate;
    let _: fn(&mut History, Instant, u32, &str) -> Result<(), Refusal> = History::complete_generate;
}

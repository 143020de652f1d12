//! The parts of the other sides that a page lacks: a shell, signals, and any program but Python.
#![allow(missing_docs, reason = "the side for Unix describes these names")]

use std::collections::HashSet;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use crate::testbed::Error;

pub const BROWSER_OPENER: &str = "";
pub const JAVA_FLAGS: &[&str] = &[];
pub const PYTHON_NAMES: &[&str] = &["python3"];
pub(crate) const IGNORES_CASE: bool = false;
pub(crate) const RUNS_SCRIPTS: bool = false;
pub(crate) const SPLITS_SCRIPT_ARGUMENTS: bool = false;

/// Each child is a copy of an image already.
#[derive(Debug)]
pub(crate) enum ForkServer {}

impl ForkServer {
    pub(crate) fn start(_: Command) -> io::Result<Self> {
        Err(ErrorKind::Unsupported.into())
    }
}

/// The worker ends all children together with the host.
#[derive(Debug)]
pub(crate) struct Guard;

impl Guard {
    pub(crate) fn start() -> io::Result<Self> {
        Ok(Self)
    }

    pub(crate) fn watch(&mut self, _: u32) {}

    pub(crate) fn forget(&mut self, _: u32) {}
}

/// A child can't start processes, so it leaves none behind.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Strays;

impl Strays {
    pub fn adopt() -> Self {
        Self
    }

    pub(crate) fn of(&self, _: u32) -> HashSet<u32> {
        HashSet::new()
    }

    pub(crate) fn end(&self, _: &HashSet<u32>) {}

    pub(crate) fn bury(&self, _: impl Iterator<Item = u32>) {}
}

pub fn allow_files_for(_nodes: usize) -> Result<(), Error> {
    Ok(())
}

pub(crate) fn memory(_: u32) -> Option<u64> {
    None
}

pub(crate) fn free_memory() -> Option<u64> {
    None
}

pub fn arguments() -> Vec<OsString> {
    std::env::args_os().collect()
}

pub fn interrupts() -> io::Result<Arc<AtomicBool>> {
    Ok(Arc::default())
}

pub fn stop_requests() -> io::Result<Arc<AtomicBool>> {
    Ok(Arc::default())
}

pub fn quote(word: &str) -> String {
    word.to_owned()
}

pub fn join_program(words: &[String]) -> String {
    words.join(" ")
}

pub fn split_program(text: &str) -> Option<Vec<String>> {
    Some(text.split(' ').map(Into::into).collect())
}

pub fn link_folder(_link: &Path, _to: &Path) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}

pub fn create_script(path: &Path) -> io::Result<File> {
    File::create_new(path)
}

pub fn is_executable(_: &Path) -> bool {
    false
}

pub fn is_installed(name: &str) -> bool {
    PYTHON_NAMES.contains(&name)
}

pub fn replace_process(_: &mut Command) -> io::Result<u8> {
    Err(ErrorKind::Unsupported.into())
}

pub(crate) fn start_advice(_: &str, _: &io::Error) -> Option<String> {
    None
}

pub fn memory_below(_process: u32) -> Vec<u64> {
    Vec::new()
}

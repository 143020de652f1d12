//! Skips a test that needs a program or a privilege which this machine lacks. The tests of all
//! crates share this file.
//!
//! Rust's test harness can't skip a test once it runs, and it hides what passing tests print. So
//! the note `SKIPPED …` goes straight to stderr. With `GOSSIPER_TEST_PROGRAMS=required`, as in CI,
//! a missing program fails the test.

#![allow(dead_code, reason = "each crate uses a part")]

use std::io::{self, Write as _};
use std::panic::Location;
use std::path::PathBuf;
use std::{env, thread};

/// Says that the calling test is skipped, and what it needs. The caller then returns.
#[track_caller]
pub(crate) fn for_lack_of(what: &str) {
    let test = thread::current().name().map_or(Location::caller().to_string(), str::to_owned);
    _ = io::stderr().write_all(format!("SKIPPED {test}: needs {what}\n").as_bytes());
}

/// Finds the first of these programs that the machine has, or skips the test.
#[track_caller]
pub(crate) fn find_program(names: &[&str]) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    // Debian installs servers where only root looks for programs.
    let folders: Vec<_> = env::split_paths(&path).chain(["/usr/sbin".into()]).collect();
    let files = names.iter().map(|name| format!("{name}{}", env::consts::EXE_SUFFIX));
    let mut paths = files.flat_map(|file| folders.iter().map(move |it| it.join(&file)));
    let found = paths.find(|program| program.is_file());
    if found.is_none() {
        let what = format!("the program {}", names.join(" or "));
        let is_required = env::var("GOSSIPER_TEST_PROGRAMS").is_ok_and(|how| how == "required");
        assert!(!is_required, "this test needs {what}");
        for_lack_of(&what);
    }
    found
}

/// Whether the machine has all of these programs. If not, the test is skipped.
#[track_caller]
pub(crate) fn has_programs(names: &[&str]) -> bool {
    for name in names {
        if find_program(&[name]).is_none() {
            return false;
        }
    }
    true
}

/// Finds the browser that `CHROMIUM` names, or else one in `PATH`, or skips the test.
#[track_caller]
pub(crate) fn find_chromium() -> Option<PathBuf> {
    match env::var("CHROMIUM") {
        Ok(named) if !named.is_empty() => find_program(&[&named]),
        _ => find_program(&["chromium", "chromium-browser", "google-chrome"]),
    }
}

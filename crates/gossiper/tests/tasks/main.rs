//! The four tasks: `gossiper check` passes sound solutions and names typical mistakes, and the
//! examples and their page work.
//!
//! The nodes are variants of the examples. They mostly wait, so several are checked at a time.

mod clocks;
mod examples;
mod experiments;
mod exports;
mod files;
mod frames;
mod grade;
mod journeys;
mod leads;
mod lines;
#[cfg(unix)]
mod messages;
mod mistakes;
mod mutants;
mod overview;
mod page;
mod rerun;
mod rust;
#[cfg(unix)]
#[path = "../rust_examples/mod.rs"]
mod rust_examples;
mod samples;
mod savings;
#[cfg(unix)]
mod screen;
#[path = "../skip/mod.rs"]
mod skip;
mod solutions;
mod spellings;
mod start_page;
mod starter;
mod supervised;
mod timers;
#[cfg(unix)]
#[path = "../tracing/mod.rs"]
mod tracing;
mod verdicts;

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Condvar, Mutex};
use std::{fs, thread};

const GOSSIPER: &str = env!("CARGO_BIN_EXE_gossiper");

const TASKS: [&str; 4] = ["fanout", "rounds", "failure", "hybrid"];

/// Replacements in a program's text.
type Changes<'a> = &'a [(&'a str, &'a str)];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The real interpreter. Some systems have a slow script in front of it.
fn python() -> Option<String> {
    let print = ["-c", "import sys; print(sys.executable)"];
    let output = Command::new(skip::find_program(&["python3"])?).args(print).output().unwrap();
    Some(String::from_utf8(output.stdout).unwrap().trim_end().to_owned())
}

/// How many commands all tests together run at a time. A check starts dozens of nodes, whose timers
/// go on however busy the machine is, so more checks at once would take longer in total.
fn commands_max() -> usize {
    thread::available_parallelism().map_or(1, usize::from) + 1
}

/// Permission to run so many commands, until it is dropped.
struct Permit(usize);

static RUNNING: Mutex<usize> = Mutex::new(0);
static HAS_ENDED: Condvar = Condvar::new();

impl Permit {
    fn wait_for(commands: usize) -> Self {
        let is_full = |running: &mut usize| *running + commands > commands_max();
        *HAS_ENDED.wait_while(RUNNING.lock().unwrap(), is_full).unwrap() += commands;
        Self(commands)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        *RUNNING.lock().unwrap() -= self.0;
        HAS_ENDED.notify_all();
    }
}

/// Runs `gossiper` in the repository. Returns the exit code and everything that was printed, except
/// the lines of progress.
fn gossiper(args: &[&str], script: &str) -> (Option<i32>, String) {
    gossiper_in(&root(), args, script)
}

fn gossiper_in(folder: &Path, args: &[&str], script: &str) -> (Option<i32>, String) {
    let _permit = Permit::wait_for(1);
    let mut child = Command::new(GOSSIPER)
        .args(args)
        .current_dir(folder)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // Only `play` reads it.
    let _ = child.stdin.take().unwrap().write_all(script.as_bytes());
    let output = child.wait_with_output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (
        output.status.code(),
        text.split_inclusive('\n').filter(|it| !it.starts_with("  ...  ")).collect(),
    )
}

/// A temporary folder.
struct Folder(PathBuf);

impl Folder {
    fn new() -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let name = format!("gossiper-tasks-{}-{number}", std::process::id());
        let path = std::env::temp_dir().join(name);
        fs::create_dir_all(&path).unwrap();
        Self(path)
    }

    /// Writes a file that isn't executable.
    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.0.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        path
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Checks a variant of a program in the repository.
fn check(python: &str, file: &str, changes: Changes<'_>, args: &[&str]) -> (Option<i32>, String) {
    with_variant(python, file, changes, |program| {
        keep_for_site(program, file, args);
        gossiper(&[&["check", program], args].concat(), "")
    })
}

/// Copies a variant for `.ci/site release`, which checks it in a browser too.
fn keep_for_site(program: &str, file: &str, args: &[&str]) {
    let Some(folder) = std::env::var_os("GOSSIPER_KEEP_VARIANTS") else { return };
    let named = TASKS.iter().find(|it| args.contains(it));
    let task = named.or_else(|| TASKS.iter().find(|it| file.contains(*it))).unwrap_or(&TASKS[0]);
    let file = PathBuf::from(shlex::split(program).unwrap().pop().unwrap());
    let name = file.parent().unwrap().file_name().unwrap().display();
    // The page passes no arguments to a program.
    let own: Vec<_> = args.iter().take_while(|it| !it.starts_with('-')).collect();
    let text = format!("import sys; sys.argv += {own:?}\n{}", fs::read_to_string(&file).unwrap());
    fs::write(Path::new(&folder).join(format!("{task}-{name}.py")), text).unwrap();
}

/// Calls `run` with the command for a variant of a program in the repository.
fn with_variant<T>(python: &str, file: &str, changes: Changes<'_>, run: impl Fn(&str) -> T) -> T {
    let mut text = fs::read_to_string(root().join(file)).unwrap();
    for (old, new) in changes {
        assert_eq!(text.matches(old).count(), 1, "{old} in {file}");
        text = text.replace(old, new);
    }
    let folder = Folder::new();
    let node = folder.0.join("node.py");
    fs::write(&node, text).unwrap();
    run(&format!("'{python}' -S '{}'", node.display()))
}

/// The lines of code in a report, each with its number, its mark, and its text.
fn code_lines(report: &str) -> Vec<(usize, char, &str)> {
    let parse = |row| {
        let (number, rest) = str::trim_start(row).split_once(' ')?;
        let mark = rest.chars().next().filter(|it| "|->".contains(*it))?;
        Some((number.parse().ok()?, mark, rest[1..].strip_prefix(' ')?))
    };
    report.lines().filter_map(parse).collect()
}

/// Tests all items, several at a time.
fn each<T: Sync>(items: &[T], test: impl Fn(&T) + Sync) {
    let queue = Mutex::new(items.iter());
    let next = || queue.lock().unwrap().next();
    thread::scope(|scope| {
        for _ in 0..commands_max() {
            scope.spawn(|| std::iter::from_fn(next).for_each(&test));
        }
    });
}

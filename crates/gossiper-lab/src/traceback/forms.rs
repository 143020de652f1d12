//! The forms in which runtimes print a traceback or a panic.

use std::borrow::Cow;

use super::{State, rust};

/// Beginnings of lines that only a failing runtime prints.
const HEADERS: [&str; 9] = [
    "Exception in thread \"",                 // Java, Kotlin, Scala, and Clojure
    "Unhandled exception. ",                  // .NET
    "Fatal Python error: ",                   // Python's interpreter
    "Fatal error: exception ",                // OCaml
    "PHP Fatal error: ",                      // PHP
    "FATAL ERROR: Reached heap limit",        // Node.js
    "[UnhandledPromiseRejection: ",           // Node.js
    "Execution error (",                      // Clojure
    "libc++abi: terminating due to uncaught", // C++ with Clang
];

/// Parts of the errors with which runtimes report that the machine lacks something.
pub(super) const SHORTAGES: [&str; 8] = [
    "can't start new thread",           // Python
    "MemoryError",                      // Python, Ruby, and the JVM's `OutOfMemoryError`
    "failed to spawn thread",           // Rust
    "can't create Thread",              // Ruby
    "can't allocate lock",              // Python
    "Resource temporarily unavailable", // EAGAIN
    "Cannot allocate memory",           // ENOMEM
    "Too many open files",              // EMFILE
];
/// With these lines, asyncio introduces the traceback of a task or a callback that has ended.
const ASYNCIO: [&str; 2] = ["Task exception was never retrieved", "Exception in callback "];
/// With this line, Ruby introduces the error of a thread that has ended.
const RUBY_THREAD: &str = "#<Thread:";

/// Whether the first line of a traceback says that a thread or a task has ended.
pub(super) fn ends_thread(line: &str) -> bool {
    line.starts_with("Exception in thread ")
        || line.starts_with("thread '")
        || ASYNCIO.iter().any(|it| line.contains(it))
        || line.starts_with(RUBY_THREAD)
}

/// How a line begins a traceback.
pub(super) struct Opening {
    /// This many of the preceding lines belong to the traceback.
    pub(super) lines_before: usize,
    /// How many lines back the error is named; `None` for the line itself.
    pub(super) error_before: Option<usize>,
    pub(super) state: State,
}

/// Whether `line` shows that a traceback has started. `recent` are the lines before it.
pub(super) fn opening(line: &str, recent: &[String]) -> Option<Opening> {
    let back =
        |wanted: fn(&str) -> bool| recent.iter().rev().position(|it| wanted(it)).map(|at| at + 1);
    let here = |lines_before, state| Some(Opening { lines_before, error_before: None, state });
    let above =
        |back| Some(Opening { lines_before: back, error_before: Some(back), state: State::Frames });
    let is_rust = line.starts_with("thread '");
    if is_python_header(line) {
        let thread = recent.last().is_some_and(|it| it.starts_with("Exception in thread "));
        // asyncio names the task or the callback in a line of its own.
        let task = back(|it| ASYNCIO.iter().any(|intro| it.contains(intro))).filter(|&it| it <= 2);
        here(task.unwrap_or(usize::from(thread)), State::BeforeException { foreign: 0 })
    } else if ["SyntaxError: ", "IndentationError: ", "TabError: "]
        .iter()
        .any(|it| line.starts_with(it))
        && let Some(lines) = back(|it| it.starts_with("  File \""))
    {
        here(lines, State::AfterException)
    } else if is_rust && line.contains(" panicked at ") && line.ends_with(':') {
        here(0, State::BeforeMessage { is_rust: true })
    } else if line.starts_with("terminate called after throwing an instance of ") {
        here(0, State::BeforeMessage { is_rust: false })
    } else if (is_rust
        && (line.contains(" panicked at ") || line.ends_with("overflowed its stack")))
        || HEADERS.iter().any(|header| line.starts_with(header))
        || is_elixir_error(line)
        || (line.contains(": Assertion `") && line.ends_with("' failed."))
    {
        here(0, State::Frames)
    } else if is_ruby_error(line) {
        here(usize::from(back(|it| it.starts_with(RUBY_THREAD)) == Some(1)), State::Frames)
    } else if is_goroutine(line) {
        above(back(|it| it.contains("panic") || it.starts_with("fatal error: "))?)
    } else if is_at_frame(line) || line == "stack traceback:" {
        let previous = back(|it| !it.trim().is_empty() && !is_at_frame(it))?;
        // JavaScript's `console.trace` prints frames on request.
        let head = &recent[recent.len() - previous];
        if head == "Trace" || head.starts_with("Trace: ") {
            return None;
        }
        // An error's message can have several lines.
        above(back(names_error_class).unwrap_or(previous))
    } else {
        None
    }
}

/// Python's header. Loggers and exception groups put something in front of it.
pub(super) fn is_python_header(line: &str) -> bool {
    line.ends_with("Traceback (most recent call last):")
}

/// Python's last line: `KeyError: 'n3'`, `queue.Empty`, but not `INFO: started`.
pub(super) fn is_exception(line: &str) -> bool {
    let class = line.split_once(": ").map_or(line, |(class, _)| class);
    class.chars().all(|it| it.is_alphanumeric() || "_.<>".contains(it))
        && class.contains(char::is_lowercase)
        && (class.contains('.') || class.starts_with(char::is_uppercase))
}

/// The sentence between two chained exceptions of Python.
pub(super) fn chains_exceptions(line: &str) -> bool {
    line.starts_with("During handling of the above exception")
        || line.starts_with("The above exception was the direct cause")
}

/// A line that continues a traceback, although it isn't indented.
pub(super) fn is_unindented_frame(line: &str) -> bool {
    // Go prints `main.(*Node).tick(0xc000010000)`.
    let is_call = line.ends_with(')')
        && line.split_once('(').is_some_and(|(name, _)| {
            !name.contains(' ') && (name.contains('.') || name == "panic")
        });
    is_call
        || rust::begins_backtrace(line)
        || ["Caused by: ", "created by "].iter().any(|it| line.starts_with(it))
}

/// `goroutine 7 [running]:`
fn is_goroutine(line: &str) -> bool {
    let rest = line.strip_prefix("goroutine ");
    rest.is_some_and(|it| it.starts_with(|it: char| it.is_ascii_digit()) && it.ends_with("]:"))
}

/// A frame of JavaScript (`at tick (/node.js:3:9)`), of the JVM (`at Node.tick(Node.java:3)`), or of
/// .NET (`at Node.Tick() in /Node.cs:line 3`). A frame of Rust looks alike, but begins no traceback: an error
/// that the program has merely logged carries a backtrace, too.
pub(super) fn is_at_frame(line: &str) -> bool {
    let indented = line.trim_start();
    let Some(frame) = indented.strip_prefix("at ").filter(|_| indented.len() < line.len()) else {
        return false;
    };
    let place = frame.trim_end_matches([')', ' ', '{']);
    let file = place.trim_end_matches(|it: char| it.is_ascii_digit() || it == ':');
    let has_line = place[file.len()..].starts_with(':') && file.contains(['.', '/']);
    let is_call = frame
        .split_once('(')
        .is_some_and(|(name, _)| name.contains('.') && !name.contains(' ') && frame.contains(')'));
    (has_line || is_call || frame.ends_with("(<anonymous>)")) && !rust::is_place(line)
}

/// `TypeError: …`, `AssertionError [ERR_ASSERTION]: …`, or `java.lang.NullPointerException`.
fn names_error_class(line: &str) -> bool {
    let class = line.split([':', ' ']).next().unwrap_or_default();
    class.ends_with("Error") || class.ends_with("Exception")
}

/// `node.rb:3:in 'tick': divided by 0 (ZeroDivisionError)`
fn is_ruby_error(line: &str) -> bool {
    let Some((place, rest)) = line.split_once(":in ") else { return false };
    let class = rest.strip_suffix(')').and_then(|it| it.rsplit_once(" (")).map(|(_, class)| class);
    place.rsplit_once(':').is_some_and(|(_, number)| number.parse::<u32>().is_ok())
        && rest.contains("': ")
        && class.is_some_and(|it| it.starts_with(char::is_uppercase) && !it.contains(' '))
}

/// `** (ArithmeticError) bad argument in arithmetic expression`
fn is_elixir_error(line: &str) -> bool {
    let class = line.strip_prefix("** (").and_then(|it| it.split_once(") "));
    class.is_some_and(|(class, _)| class.ends_with("Error"))
}

/// Removes the escape sequences for colors, which some runtimes print even into a pipe.
pub(super) fn without_colors(line: &str) -> Cow<'_, str> {
    let Some((plain, colored)) = line.split_once("\u{1b}[") else { return Cow::Borrowed(line) };
    let mut plain = plain.to_owned();
    for part in colored.split("\u{1b}[") {
        let rest = part.trim_start_matches(|it: char| it.is_ascii_digit() || it == ';');
        plain.push_str(rest.strip_prefix('m').unwrap_or(part));
    }
    Cow::Owned(plain)
}

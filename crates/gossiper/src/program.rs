//! Finds the node program on the command line.

pub(crate) mod build;
mod cargo;
mod go;
pub(crate) mod source;
mod store;

use std::convert::Infallible;
use std::ffi::OsString;
use std::fs;
use std::path::{self, Path};

use clap::Command;
use gossiper_lab::testbed::{as_typed, os};

use self::cargo::Rust;
use self::go::Go;

/// Stands before a flag that is for the node. No argument of a process can contain it.
const GUARD: char = '\0';

/// Commands that run a node program and pass flags on to it.
const COMMANDS: [&str; 3] = ["test", "check", "play"];

/// Whether a flag counts only if it is spelled exactly. Command lines that are older than these flags
/// pass similar ones, such as `--speed`, to the node.
fn is_exact(command: &str, flag: &str) -> bool {
    match flag {
        "list-passed" | "races" | "real-time" | "web-origin" => true,
        "virtual" => command != "test",
        "seed" | "seeds" | "no-shrink" | "strict" | "fail-fast" | "rerun" | "grade-into" => {
            command == "check"
        }
        _ => false,
    }
}

/// Lets `gossiper test ./node.py --flag` pass `--flag` on to the node, as Maelstrom does.
///
/// `clap` refuses flags that it doesn't know. So they are guarded here, and [`word`] takes the guard
/// away. Flags before the program are left alone, and so are likely typos of gossiper's own.
pub(crate) fn guard_flags(args: &mut [OsString], mut cli: Command) {
    cli.build();
    let name = args.get(1).and_then(|name| name.to_str()).filter(|name| COMMANDS.contains(name));
    let Some(command) = name.and_then(|name| cli.find_subcommand(name)) else { return };
    let is_bin = |word: &OsString| {
        word.to_str().is_some_and(|word| word == "--bin" || word.starts_with("--bin="))
    };
    let mut has_program = args.iter().take_while(|&word| word != "--").any(is_bin);
    let mut words = args.iter_mut().skip(2);
    while let Some(word) = words.next() {
        let Some(text) = word.to_str() else { continue };
        if text == "--" {
            return;
        }
        if !text.starts_with('-') || text == "-" {
            has_program |= !is_cases(text);
        } else if let Some(takes_next) = own_flag(command, text) {
            if takes_next {
                words.next();
            }
        } else if has_program {
            *word = format!("{GUARD}{text}").into();
        }
    }
}

/// Whether a word is one of the command's own flags, or a typo of one. `Some(true)` means that the
/// next word is its value.
fn own_flag(command: &Command, text: &str) -> Option<bool> {
    let (name, has_value) = text.split_once('=').map_or((text, false), |(name, _)| (name, true));
    for flag in command.get_arguments() {
        let takes_value = flag.get_action().takes_values();
        let Some(name) = name.strip_prefix("--") else {
            let rest = text[1..].strip_prefix(flag.get_short().unwrap_or(GUARD));
            if let Some(rest) = rest {
                return Some(takes_value && rest.is_empty());
            }
            continue;
        };
        let longs = flag.get_long().into_iter().chain(flag.get_all_aliases().into_iter().flatten());
        for long in longs {
            // One mistake in four letters is a typo.
            let mistakes_max =
                if is_exact(command.get_name(), long) { 0 } else { long.len().min(8) / 4 };
            if strsim::damerau_levenshtein(name, long) <= mistakes_max {
                return Some(takes_value && !has_value);
            }
        }
    }
    None
}

/// Whether a word on the command line of `gossiper check` is a file of cases, not the program.
pub(crate) fn is_cases(word: &str) -> bool {
    word.to_ascii_lowercase().ends_with(".json")
}

/// Removes the guard from a word for the node.
pub(crate) fn word(text: &str) -> Result<String, Infallible> {
    Ok(text.strip_prefix(GUARD).unwrap_or(text).to_owned())
}

/// The command that starts a node: `--bin`, or the first other word, and its arguments. `None`
/// without a program.
pub(crate) fn named(
    bin: Option<&String>,
    words: &[String],
    args: &[String],
) -> Result<Option<Vec<String>>, String> {
    let mut words = bin.into_iter().chain(words);
    let Some(program) = words.next() else { return Ok(None) };
    let mut command = parse(program)?;
    command.extend(words.chain(args).cloned());
    Ok(Some(command))
}

/// Parses a program: a file, or a command with arguments such as `python3 node.py`.
fn parse(text: &str) -> Result<Vec<String>, String> {
    // A path may contain spaces, so what names a file isn't split.
    let command = match fs::exists(text) {
        Ok(true) => vec![text.to_owned()],
        _ => os::split_program(text).filter(|words| !words.is_empty()).ok_or_else(|| {
            format!(
                "{text:?} names no program: is a quote left open? Put a path with spaces in double quotes"
            )
        })?,
    };
    // A saved run may name the command of a node. Its source may have changed since then.
    startable(as_typed(&command).to_vec())
}

/// Completes a command that begins with a file in the current folder, with a source file, or with a
/// Cargo or Go package. Builds the program if necessary.
pub(crate) fn startable(mut command: Vec<String>) -> Result<Vec<String>, String> {
    // In `ruby ruby/main.rb`, the first word doesn't name the folder.
    let is_local =
        Path::new(&command[0]).metadata().is_ok_and(|it| !it.is_dir() || command.len() == 1);
    let is_path = command[0].contains(path::is_separator);
    if let Some(rust) = Rust::of(Path::new(&command[0])).filter(|_| is_path || is_local) {
        rust.build()?;
        return Ok([own_command("run")?, command].concat());
    }
    if let Some(go) = Go::of(Path::new(&command[0])).filter(|_| is_path || is_local) {
        go.build()?;
        return Ok([own_command("run")?, command].concat());
    }
    // The system looks for names without a slash only in PATH.
    if !is_path && is_local {
        command[0] = format!("./{}", command[0]);
    }
    if let Some(launcher) = source::launcher(Path::new(&command[0]))? {
        command.splice(..0, launcher);
    }
    Ok(command)
}

/// Builds the program of a command from [`startable`] again, if it is compiled from a source.
pub(crate) fn rebuild(command: &[String]) -> Result<(), String> {
    match as_typed(command) {
        typed if typed.len() < command.len() => startable(typed[..1].to_vec()).map(drop),
        _ => Ok(()),
    }
}

/// A command from [`startable`] in one line, as the user has typed it.
pub(crate) fn shown(command: &[String]) -> String {
    as_typed(command).join(" ")
}

/// The words of a command from [`startable`], which may name files, and the sources of its package.
pub(crate) fn sources(command: &[String]) -> Vec<String> {
    let package = as_typed(command).first().and_then(|it| Rust::of(Path::new(it)));
    let go = as_typed(command).first().and_then(|it| Go::of(Path::new(it)));
    let sources = package.iter().flat_map(Rust::sources).chain(go.iter().flat_map(Go::sources));
    let sources = sources.map(|it| it.display().to_string());
    command.iter().cloned().chain(sources).collect()
}

/// Whether a path names a Cargo package, or a source file in one.
pub(crate) fn is_rust(path: &Path) -> bool {
    Rust::of(path).is_some()
}

/// Whether a path names a Cargo or Go package, or a source file in one.
pub(crate) fn is_package(path: &Path) -> bool {
    is_rust(path) || Go::of(path).is_some()
}

/// Whether gossiper builds the program of a command from [`startable`] with Cargo.
pub(crate) fn is_built_by_cargo(command: &[String]) -> bool {
    let typed = as_typed(command);
    typed.len() < command.len() && is_rust(Path::new(&typed[0]))
}

/// The command that starts this program's own node.
pub(crate) fn own() -> Result<Vec<String>, String> {
    own_command("node")
}

/// This program with one of its commands.
pub(crate) fn own_command(name: &str) -> Result<Vec<String>, String> {
    let own = std::env::current_exe()
        .map_err(|error| format!("cannot find this program's own file: {error}"))?;
    let own = own.to_str().ok_or("the path of this program's own file is not UTF-8")?;
    Ok(vec![own.to_owned(), name.to_owned()])
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::Cli;

    /// The node's part of a command line.
    fn node_words(line: &str) -> Result<Vec<String>, clap::Error> {
        let mut args: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        guard_flags(&mut args, Cli::command());
        let matches = Cli::command().try_get_matches_from(args)?;
        let (_, matches) = matches.subcommand().unwrap();
        let words = |name| matches.get_many(name).into_iter().flatten().cloned();
        Ok(["bin", "program", "args"].into_iter().flat_map(words).collect())
    }

    #[test]
    fn flags_that_the_command_does_not_know_are_for_the_node() {
        for (line, node) in [
            ("./a --flag", "./a --flag"),
            ("./a -v --x=1 --rate 5 -3 run --seed 4 --y z", "./a -v --x=1 -3 run --y z"),
            ("--rate 5 -w echo ./a --flag --latency=7", "./a --flag"),
            ("--flag 3 --bin ./a --log-stderr -wecho", "./a --flag 3"),
            ("./a --flag -- --rate 5", "./a --flag --rate 5"),
        ] {
            let words = node_words(&format!("gossiper test {line}")).unwrap();
            assert_eq!(words.join(" "), node, "{line}");
        }
        let words =
            node_words("gossiper check ./a --speed 2 --seeds 3 --seen -- --seed 7").unwrap();
        assert_eq!(words.join(" "), "./a --speed 2 --seen --seed 7");
        for line in ["play ./a --flag", "check ./a --flag", "check my.json ./a --flag"] {
            let words = node_words(&format!("gossiper {line}")).unwrap();
            assert!(words.ends_with(&["./a".into(), "--flag".into()]), "{words:?}");
        }
    }

    #[test]
    fn flags_without_a_program_and_typos_are_refused() {
        for (line, says) in [
            ("test --flag ./a", "unexpected argument '--flag'"),
            ("check my.json --flag", "unexpected argument '--flag'"),
            ("test ./a --time-limt 5", "a similar argument exists: '--time-limit'"),
            ("test ./a --rates=5", "a similar argument exists: '--rate'"),
        ] {
            let error = node_words(&format!("gossiper {line}")).unwrap_err().to_string();
            assert!(error.contains(says), "{error}");
        }
    }
}

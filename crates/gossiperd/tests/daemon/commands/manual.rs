//! The manual has every command and every flag.

use std::collections::BTreeSet;
use std::process::Command;

use crate::support::GOSSIPERD;

fn help(program: &str, arguments: &[&str]) -> String {
    String::from_utf8(Command::new(program).args(arguments).output().unwrap().stdout).unwrap()
}

/// The commands in the program's help.
pub(crate) fn commands(program: &str) -> Vec<String> {
    let help = help(program, &["-h"]);
    let groups = help.split("\n\n").filter(|paragraph| paragraph.starts_with("Commands"));
    let lines = groups.flat_map(|it| it.lines().skip(1)).filter(|line| !line.starts_with("   "));
    let names = lines.map(|line| line.split_whitespace().next().unwrap().to_owned());
    let names = Vec::from_iter(names.filter(|name| name != "help"));
    assert!(names.len() >= 6, "{help}");
    names
}

/// The flags that a command's help defines.
pub(crate) fn flags(program: &str, command: &str) -> BTreeSet<String> {
    let help = help(program, &[command, "--help"]);
    let lines = help.lines().filter(|it| it.starts_with("      --") || it.starts_with("  -"));
    lines.map(|line| flags_in(line).next().unwrap()).collect()
}

fn flags_in(text: &str) -> impl Iterator<Item = String> {
    let words = text.split(|char: char| !char.is_ascii_alphanumeric() && char != '-');
    words.filter(|word| word.starts_with("--")).map(str::to_owned)
}

/// The site builds its reference from `help.txt`, so that it needn't build this program.
#[test]
fn the_reference_has_the_present_help() {
    let names = commands(GOSSIPERD).into_iter().map(|name| format!("{name} --help"));
    let pages = ["--help".to_owned()].into_iter().chain(names).map(|arguments| {
        let mut command = Command::new(GOSSIPERD);
        let output = command.args(arguments.split(' ')).env_clear().env("COLUMNS", "88").output();
        let help = String::from_utf8(output.unwrap().stdout).unwrap();
        let lines = Vec::from_iter(help.lines().map(str::trim_end));
        format!("$ gossiperd {arguments}\n{}\n", lines.join("\n"))
    });
    let present = Vec::from_iter(pages).join("\n");
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/help.txt");
    if std::env::var_os("GOSSIPER_UPDATE_HELP").is_some() {
        std::fs::write(path, &present).unwrap();
    }
    let is_current = std::fs::read_to_string(path).unwrap() == present;
    assert!(is_current, "{path} is out of date: run this test with GOSSIPER_UPDATE_HELP=1");
}

#[test]
fn no_help_names_a_file_of_the_repository() {
    let pages = commands(GOSSIPERD).into_iter().map(|it| help(GOSSIPERD, &[&it, "--help"]));
    for page in pages.chain([help(GOSSIPERD, &["--help"])]) {
        assert!(![".md", "docs/", "deploy/"].iter().any(|it| page.contains(it)), "{page}");
    }
}

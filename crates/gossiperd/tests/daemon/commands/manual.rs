//! The manual has every command and every flag.

use std::collections::BTreeSet;
use std::fs;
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

#[test]
fn the_manual_has_every_command_and_flag() {
    let documented = |page: &str, heading: &str| {
        let path = format!("{}/../../docs/daemon/{page}", env!("CARGO_MANIFEST_DIR"));
        let page = fs::read_to_string(path).unwrap();
        let section = page.split("\n#").find(|it| it.lines().next().unwrap().contains(heading));
        BTreeSet::from_iter(flags_in(section.unwrap_or_else(|| panic!("no section on {heading}"))))
    };
    let common = documented("commands.md", "Common flags");
    for command in commands(GOSSIPERD) {
        let section = documented("commands.md", &format!("`{command}`"));
        let own = match &*command {
            // Their flags have a page of their own.
            "serve" | "dev" => continue,
            "sync" => documented("agents.md", "Flags"),
            _ => section,
        };
        for flag in flags(GOSSIPERD, &command) {
            assert!(own.contains(&flag) || common.contains(&flag), "{command} {flag} is missing");
        }
    }
}

#[test]
fn no_help_names_a_file_of_the_repository() {
    let pages = commands(GOSSIPERD).into_iter().map(|it| help(GOSSIPERD, &[&it, "--help"]));
    for page in pages.chain([help(GOSSIPERD, &["--help"])]) {
        assert!(![".md", "docs/", "deploy/"].iter().any(|it| page.contains(it)), "{page}");
    }
}

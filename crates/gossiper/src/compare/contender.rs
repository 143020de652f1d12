//! The programs of a comparison, and their names in the table.

use std::path::Path;

use gossiper_lab::testbed::as_typed;
use gossiper_lab::text::cut;

use crate::program;

/// Marks the place of `--arg` in a program.
const PLACEHOLDER: &str = "{}";
/// A name is cut after this many characters.
const NAME_CHARS_MAX: usize = 60;

/// The strategies of gossiper's own node. Without a program, a comparison has all but the flood, as the fourth task suggests.
pub(super) const STRATEGIES: [&str; 4] = ["flood", "tree", "gossip", "hybrid"];

/// A program with its arguments.
#[derive(Debug)]
pub(super) struct Contender {
    /// Differs from the names of all other contenders.
    pub(super) name: String,
    pub(super) command: Vec<String>,
}

/// A contender for each program and strategy, and for each of the `args` that it takes.
pub(super) fn all(
    programs: &[String],
    strategies: &[String],
    args: &[String],
) -> Result<Vec<Contender>, String> {
    let mut strategies = Vec::from_iter(strategies.iter().map(String::as_str));
    if programs.is_empty() && strategies.is_empty() {
        strategies.extend(&STRATEGIES[1..]);
    }
    let typed = programs.iter().map(|text| match is_strategy(text) {
        true => own_node(text),
        false => Ok(program::named(Some(text), &[], &[])?.unwrap_or_default()),
    });
    let typed = typed.chain(strategies.into_iter().map(own_node)).collect::<Result<Vec<_>, _>>()?;
    let is_template = |command: &Vec<String>| command.iter().any(|word| word.contains(PLACEHOLDER));
    let has_placeholder = typed.iter().any(is_template);
    let mut commands: Vec<Vec<String>> = Vec::new();
    for command in typed {
        if args.is_empty() || (has_placeholder && !is_template(&command)) {
            commands.push(command);
            continue;
        }
        commands.extend(args.iter().map(|arg| match has_placeholder {
            true => command.iter().map(|word| word.replace(PLACEHOLDER, arg)).collect(),
            false => command.iter().chain([arg]).cloned().collect(),
        }));
    }
    // With its placeholder filled in, a name may have become that of a source file.
    let commands = commands.into_iter().map(program::startable).collect::<Result<Vec<_>, _>>()?;
    let short: Vec<String> = commands.iter().map(|command| short_name(command)).collect();
    let mut contenders: Vec<Contender> = Vec::new();
    for (command, name) in commands.into_iter().zip(&short) {
        let is_ambiguous = short.iter().filter(|&other| other == name).count() > 1;
        let full = if is_ambiguous { as_typed(&command).join(" ") } else { name.clone() };
        let mut name = cut(full.trim_start_matches("./"), NAME_CHARS_MAX);
        if contenders.iter().any(|other| other.name == name) {
            name = format!("{name} #{}", contenders.len() + 1);
        }
        contenders.push(Contender { name, command });
    }
    Ok(contenders)
}

/// Whether a program stands for gossiper's own node. A file of that name comes first. A command of that name doesn't, because
/// many systems have a `tree` that lists folders.
fn is_strategy(text: &str) -> bool {
    STRATEGIES.contains(&text) && !Path::new(text).exists()
}

fn own_node(strategy: &str) -> Result<Vec<String>, String> {
    Ok([program::own()?, vec!["--strategy".to_owned(), strategy.to_owned()]].concat())
}

/// A command without the folders of its files. gossiper's own node is named by its strategy.
fn short_name(command: &[String]) -> String {
    if let [own @ .., flag] = command.get(..3).unwrap_or_default()
        && flag == "--strategy"
        && program::own().is_ok_and(|it| it == own)
    {
        return command[3..].join(" ");
    }
    let short = |word: &String| {
        let path = Path::new(word);
        let file = path.file_name().filter(|_| path.is_file());
        file.map_or_else(|| word.clone(), |file| file.to_string_lossy().into_owned())
    };
    as_typed(command).iter().map(short).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(programs: &[&str], args: &[&str]) -> Vec<String> {
        let owned = |words: &[&str]| words.iter().map(ToString::to_string).collect::<Vec<_>>();
        all(&owned(programs), &[], &owned(args)).unwrap().into_iter().map(|it| it.name).collect()
    }

    #[test]
    fn an_argument_replaces_the_placeholder_or_is_appended() {
        assert_eq!(names(&["a", "b -v"], &["1", "2"]), ["a 1", "a 2", "b -v 1", "b -v 2"]);
        assert_eq!(names(&["a", "b --k={} -v"], &["1", "2"]), ["a", "b --k=1 -v", "b --k=2 -v"]);
    }

    #[test]
    fn without_a_program_the_own_node_runs_with_each_strategy_of_the_tasks() {
        assert_eq!(names(&[], &[]), ["tree", "gossip", "hybrid"]);
        assert_eq!(names(&["a", "flood"], &[]), ["a", "flood"]);
        let chosen = all(&[], &["gossip".to_owned()], &["--fanout=4".to_owned()]).unwrap();
        let [Contender { name, command }] = &chosen[..] else { panic!("{chosen:?}") };
        assert_eq!(name, "gossip --fanout=4");
        assert_eq!(command[1..], ["node", "--strategy", "gossip", "--fanout=4"]);
    }

    #[test]
    fn names_are_short_and_differ() {
        assert_eq!(names(&["fixture/README.md", "a", "a"], &[]), ["README.md", "a", "a #3"]);
        assert_eq!(
            names(&["fixture/README.md", "tests/tasks/README.md"], &[]),
            ["fixture/README.md", "tests/tasks/README.md"]
        );
    }
}

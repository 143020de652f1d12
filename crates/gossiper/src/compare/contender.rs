//! The programs of a comparison, and their names in the table.

use std::path::Path;

use gossiper_lab::testbed::as_typed;
use gossiper_lab::text::cut;

use crate::program;

/// Marks the place of `--arg` in a program.
const PLACEHOLDER: &str = "{}";
/// A name is cut after this many characters.
const NAME_CHARS_MAX: usize = 60;

/// A program with its arguments.
#[derive(Debug)]
pub(super) struct Contender {
    /// Differs from the names of all other contenders.
    pub(super) name: String,
    pub(super) command: Vec<String>,
}

/// A contender for each program, and for each of the `args` that the program takes.
pub(super) fn all(programs: &[String], args: &[String]) -> Result<Vec<Contender>, String> {
    let has_placeholder = programs.iter().any(|text| text.contains(PLACEHOLDER));
    let mut commands: Vec<Vec<String>> = Vec::new();
    for text in programs {
        let command = program::named(Some(text), &[], &[])?.unwrap_or_default();
        if args.is_empty() || (has_placeholder && !text.contains(PLACEHOLDER)) {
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

/// A command without the folders of its files.
fn short_name(command: &[String]) -> String {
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
        all(&owned(programs), &owned(args)).unwrap().into_iter().map(|it| it.name).collect()
    }

    #[test]
    fn an_argument_replaces_the_placeholder_or_is_appended() {
        assert_eq!(names(&["a", "b -v"], &["1", "2"]), ["a 1", "a 2", "b -v 1", "b -v 2"]);
        assert_eq!(names(&["a", "b --k={} -v"], &["1", "2"]), ["a", "b --k=1 -v", "b --k=2 -v"]);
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

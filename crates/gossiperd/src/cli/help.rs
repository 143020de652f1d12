//! The first page of the help. clap can't put commands into groups, so this lists them.

use clap::builder::styling::Style;
use clap::{Command, CommandFactory as _};

use super::Cli;

const FIRST_STEPS: [(&str, &str); 3] = [
    ("dev", "Run a cluster here; then, in other terminals:"),
    ("subscribe greetings", "Print a topic's messages"),
    ("publish greetings hello", "Send one to all nodes"),
];

const GROUPS: [(&str, &str); 7] = [
    ("nodes", "dev serve secret backup"),
    ("messages", "publish subscribe topics remove-topic"),
    ("keys", "set get keys watch remove history restore"),
    ("many keys at once", "export import republish"),
    ("files", "sync upload rollout rollback override"),
    ("members", "members leave forget"),
    ("your shell", "completions"),
];

pub(crate) fn command() -> Command {
    let (command, heading, bold) =
        (Cli::command(), Style::new().bold().underline(), Style::new().bold());
    let mut page = format!("{{about-with-newline}}\n{heading}Start here:{heading:#}\n");
    for (words, about) in FIRST_STEPS {
        page += &format!("  {bold}gossiperd {words:<24}{bold:#} {about}\n");
    }
    page += "\n{usage-heading} {usage}\n";
    for (group, names) in GROUPS {
        page += &format!("\n{heading}Commands for {group}:{heading:#}\n");
        for name in names.split(' ') {
            let about = command
                .find_subcommand(name)
                .and_then(Command::get_about)
                .cloned()
                .unwrap_or_default();
            page += &format!("  {bold}{name:<13}{bold:#} {about}\n");
        }
    }
    page += &format!(
        "\n`gossiperd help COMMAND` explains a command.\n\n{heading}Options:{heading:#}\n{{options}}{{after-help}}"
    );
    command.help_template(page)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_is_in_one_group() {
        let command = Cli::command();
        let mut all = Vec::from_iter(
            command.get_subcommands().filter(|it| !it.is_hide_set()).map(Command::get_name),
        );
        let mut listed = Vec::from_iter(GROUPS.iter().flat_map(|it| it.1.split(' ')));
        all.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, all);
    }
}

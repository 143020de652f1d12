//! Gives every flag a variable, such as `GOSSIPERD_DATA` for `--data`.
//!
//! Kubernetes sets `GOSSIPERD_PORT`, `GOSSIPERD_SERVICE_HOST`, and more if a service has that name.
//! So unknown variables are no error, and no flag may end in `port` or `host`.

use std::env;

use clap::builder::BoolishValueParser;
use clap::{Arg, ArgAction, FromArgMatches as _};

use crate::cli::{Cli, help};

/// Reads the command line and the environment, or exits with an error.
pub(crate) fn parse() -> Cli {
    let command = help::command().mut_subcommands(|command| {
        // An experiment must not end up in the folder of the machine's real node.
        let prefix = if command.get_name() == "dev" { "GOSSIPERD_DEV" } else { "GOSSIPERD" };
        let name = command.get_name().to_owned();
        command.mut_args(|arg| {
            let has_variable = arg.get_long().is_some_and(|flag| has_variable(&name, flag));
            if has_variable { with_variable(prefix, arg) } else { arg }
        })
    });
    Cli::from_arg_matches(&command.get_matches()).unwrap_or_else(|error| error.exit())
}

/// A variable that was set for one command must not change what another one prints or removes.
fn has_variable(command: &str, flag: &str) -> bool {
    match flag {
        "json" => !matches!(command, "members" | "get"),
        "idempotency-key" => command == "publish",
        "prefix" | "prune" | "if-match" | "if-absent" | "changes" | "status" => false,
        "all" | "base" | "diff" | "to" | "yes" | "no-renewals" => false,
        // A retry is a person's decision about one change.
        "repeat" | "no-repeat" => false,
        "force" => command != "override",
        _ => true,
    }
}

fn with_variable(prefix: &str, arg: Arg) -> Arg {
    let Some(flag) = arg.get_long() else { return arg };
    let name: &str = format!("{prefix}_{}", flag.to_uppercase().replace('-', "_")).leak();
    let Ok(value) = env::var(name) else { return arg.env(name).hide_env_values(true) };
    let is_overridden = match flag {
        "data" | "in-memory" => is_given("data") || is_given("in-memory"),
        _ => is_given(flag),
    };
    let has_own_commas = matches!(flag, "retain-topic" | "retain-pattern");
    let delimiter = if !has_own_commas && value.contains(',') { ',' } else { ' ' };
    let is_off = ["0", "f", "false", "n", "no", "off"].contains(&&*value.to_lowercase());
    match arg.get_action() {
        // clap would count these as given, and report conflicts.
        _ if is_overridden || value.is_empty() => arg,
        ArgAction::SetTrue if is_off => arg,
        ArgAction::SetTrue => arg.env(name).value_parser(BoolishValueParser::new()),
        // URLs can contain the delimiters, so `remote` divides their list.
        ArgAction::Append if flag != "url" => arg.env(name).value_delimiter(delimiter),
        _ => arg.env(name),
    }
}

fn is_given(flag: &str) -> bool {
    let flag = format!("--{flag}");
    let mut words = env::args_os().take_while(|word| word != "--");
    words.any(|word| word.to_string_lossy().split('=').next() == Some(&flag))
}

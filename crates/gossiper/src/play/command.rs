//! Parses, completes, and explains commands.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::ValueEnum as _;
use gossiper_lab::simulation::share;
use gossiper_wire::Value;
use serde_json::Deserializer;
use serde_json::value::RawValue;

use crate::cli::{StrategyArg, duration};

const HELP: &str = "\
n1 broadcast 42      give n1 a value: any JSON value or word
n1 read              list the values that n1 has
n1 TYPE FIELD=VALUE  send n1 another request, such as: n1 configure fanout=3
stderr n1            show the last lines that n1 has logged
kill n2, start n2    crash a node; start it again, empty
cut n1 n2            cut the link between two nodes
loss 20%             lose one in five messages between nodes
heal                 repair all links, and stop losing messages
strategy tree        heal, and restart all nodes with flood, tree, gossip, or hybrid
wait 42, wait        wait until every running node has 42, or every value
sleep 2s             wait for two seconds
quit                 stop all nodes and leave, like Ctrl-D

The Tab key completes words. PROTOCOL.md describes every request.";

const COMMANDS: [&str; 11] =
    ["stderr", "kill", "start", "cut", "loss", "heal", "strategy", "wait", "sleep", "help", "quit"];

/// The requests of the protocol, with their fields. Values without a name fill these in order.
const REQUESTS: [(&str, &[&str]); 19] = [
    ("broadcast", &["message"]),
    ("read", &[]),
    ("gossip_round", &[]),
    ("gossip_sync", &["messages"]),
    ("digest", &[]),
    ("digest_sync", &["remote_digest", "remote_messages"]),
    ("configure", &["fanout", "gossip_interval_ms"]),
    ("gossip_stats", &[]),
    ("calc_fanout", &["nodes", "target_prob", "rounds"]),
    ("simulate_gossip", &["nodes", "fanout", "rounds", "trials"]),
    ("tree_info", &[]),
    ("check_acks", &[]),
    ("failure_stats", &[]),
    ("delivery_info", &["value"]),
    ("hybrid_stats", &[]),
    ("convergence", &[]),
    ("partition", &["blocked"]),
    ("heal", &[]),
    ("partition_status", &[]),
];

/// The help for gossiper's own nodes, or for those of another program.
pub(super) fn help(is_own: bool) -> String {
    if is_own {
        return HELP.into();
    }
    let is_for_all = |line: &&str| !line.starts_with("strategy") && !line.contains("PROTOCOL.md");
    let lines: Vec<&str> = HELP.lines().filter(is_for_all).collect();
    lines.join("\n").replace("configure fanout=3", "share values=[1,2]").replace(", empty", "")
        + "\nThe Tab key completes words."
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Command {
    /// Send a node a request with this type, and these fields as a JSON object.
    Ask(usize, String, String),
    /// Show the last lines of a node's stderr.
    Stderr(usize),
    Kill(usize),
    Start(usize),
    Cut(usize, usize),
    Loss(f64),
    Heal,
    Strategy(StrategyArg),
    /// Wait until every node has this JSON value, or the same values as all others.
    Wait(Option<String>),
    Sleep(Duration),
    Help,
    Quit,
}

/// The names that can appear in commands.
#[derive(Clone, Debug)]
pub(super) struct Names {
    pub(super) nodes: Vec<String>,
    /// Whether the nodes are gossiper's own. Only these have strategies.
    pub(super) is_own: bool,
}

impl Names {
    /// Parses a line. Returns `None` if it is empty or a comment.
    pub(super) fn parse(&self, line: &str) -> Result<Option<Command>, String> {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            return Ok(None);
        }
        let (first, rest) = split_word(line);
        if self.nodes.iter().any(|name| name == first) {
            return self.request(self.node(first)?, rest).map(Some);
        }
        let words: Vec<&str> = rest.split_whitespace().collect();
        Ok(Some(match (first, &words[..]) {
            ("stderr", [node]) => Command::Stderr(self.node(node)?),
            ("kill", [node]) => Command::Kill(self.node(node)?),
            ("start", [node]) => Command::Start(self.node(node)?),
            ("cut", [one, other]) if one != other => {
                Command::Cut(self.node(one)?, self.node(other)?)
            }
            ("loss", [text]) => Command::Loss(share(text).ok_or("loss takes a share such as 20%")?),
            ("heal", []) => Command::Heal,
            ("strategy", [name]) if !self.is_own => {
                return Err(format!("strategy {name} is for gossiper's own nodes only"));
            }
            ("strategy", [name]) => {
                Command::Strategy(StrategyArg::from_str(name, true).map_err(|_| {
                    format!("there is no strategy {name}: {}", strategies().join(", "))
                })?)
            }
            ("wait", []) => Command::Wait(None),
            ("wait", _) => match value(rest)? {
                // Values are compared by their canonical texts.
                (value, "") => {
                    let value = Value::parse(&value).map_err(|error| error.to_string())?;
                    Command::Wait(Some(value.key().to_owned()))
                }
                _ => return Err("wait takes one value; put text with spaces in quotes".into()),
            },
            ("sleep", [_, ..]) => Command::Sleep(duration(rest)?),
            ("help", _) => Command::Help,
            ("quit" | "exit", []) => Command::Quit,
            _ if COMMANDS.contains(&first) => {
                let usage = HELP.lines().find(|line| line.contains(&format!("{first} ")));
                let usage = usage.and_then(|line| line.split("  ").next());
                return Err(format!("use it like this: {}", usage.unwrap_or(first)));
            }
            _ => {
                let known = COMMANDS.into_iter().chain(self.nodes.iter().map(String::as_str));
                let hint = match REQUESTS.iter().any(|(name, _)| *name == first) {
                    true => format!("Name a node first: {} {line}", self.nodes[0]),
                    false => did_you_mean(first, known).unwrap_or("Try: help".into()),
                };
                return Err(format!("there is no command or node \"{first}\". {hint}"));
            }
        }))
    }

    fn node(&self, name: &str) -> Result<usize, String> {
        let place = self.nodes.iter().position(|node| node == name);
        place.ok_or_else(|| {
            format!("there is no node {name}. The nodes are {}", self.nodes.join(", "))
        })
    }

    fn request(&self, node: usize, text: &str) -> Result<Command, String> {
        let (kind, mut rest) = split_word(text);
        if kind.is_empty() {
            return Err(format!("say what {0} should do, such as: {0} read", self.nodes[node]));
        }
        let known = REQUESTS.iter().find(|(name, _)| *name == kind).map(|(_, fields)| *fields);
        // Another program may have further requests, so only its answer can confirm a typo.
        if self.is_own
            && let Some(typo) = typo(kind)
        {
            return Err(typo);
        }
        let mut fields = BTreeMap::new();
        while !rest.is_empty() {
            let name = rest.split_once('=').map(|(name, _)| name).filter(|name| is_name(name));
            let missing = known.unwrap_or_default().iter().find(|it| !fields.contains_key(**it));
            // Another program may take further fields after those of the protocol.
            let takes_any = known.is_none() || !self.is_own && missing.is_none();
            let name = match name {
                Some(name) if !takes_any && !known.unwrap_or_default().contains(&name) => {
                    return Err(format!(
                        "{kind} has no field \"{name}\"; put text with = in quotes"
                    ));
                }
                Some(name) => {
                    rest = &rest[name.len() + 1..];
                    name
                }
                None => missing.ok_or_else(|| {
                    typo(kind).unwrap_or_else(|| {
                        format!("{kind} takes no further value; put text with spaces in quotes")
                    })
                })?,
            };
            let (value, after) = value(rest)?;
            fields.insert(name, format!(r#""{name}":{value}"#));
            rest = after;
        }
        let fields: Vec<String> = fields.into_values().collect();
        Ok(Command::Ask(node, kind.into(), format!("{{{}}}", fields.join(","))))
    }

    /// The words that can follow these.
    pub(super) fn next_words(&self, before: &[&str]) -> Vec<String> {
        let nodes = || self.nodes.clone();
        let is_node = |word: &str| self.nodes.iter().any(|node| node == word);
        match before {
            [] => nodes().into_iter().chain(COMMANDS.map(String::from)).collect(),
            ["stderr" | "kill" | "start" | "cut"] | ["cut", _] => nodes(),
            ["strategy"] => strategies(),
            [node] if is_node(node) => REQUESTS.iter().map(|(name, _)| (*name).into()).collect(),
            [node, kind, ..] if is_node(node) => {
                let fields =
                    REQUESTS.iter().find(|(name, _)| name == kind).map(|(_, fields)| *fields);
                fields.unwrap_or_default().iter().map(|field| format!("{field}=")).collect()
            }
            _ => Vec::new(),
        }
    }
}

fn strategies() -> Vec<String> {
    let names = StrategyArg::value_variants().iter().filter_map(clap::ValueEnum::to_possible_value);
    names.map(|value| value.get_name().to_owned()).collect()
}

/// The error for a request that isn't in the protocol, but resembles one that is.
pub(super) fn typo(kind: &str) -> Option<String> {
    let mut names = REQUESTS.iter().map(|(name, _)| *name);
    let hint = did_you_mean(kind, names.clone())?;
    names.all(|name| name != kind).then(|| format!("there is no request \"{kind}\". {hint}"))
}

fn did_you_mean<'a>(word: &str, known: impl Iterator<Item = &'a str>) -> Option<String> {
    let near = known.map(|name| (strsim::osa_distance(word, name), name)).min()?;
    (near.0 <= 2 && near.0 < word.len()).then(|| format!("Did you mean \"{}\"?", near.1))
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

fn split_word(text: &str) -> (&str, &str) {
    let end = text.find(char::is_whitespace).unwrap_or(text.len());
    (&text[..end], text[end..].trim_start())
}

/// Takes the first value from a text. A word that isn't JSON is a string.
fn value(text: &str) -> Result<(String, &str), String> {
    let mut values = Deserializer::from_str(text).into_iter::<&RawValue>();
    if let Some(Ok(value)) = values.next() {
        let rest = &text[values.byte_offset()..];
        if rest.is_empty() || rest.starts_with(char::is_whitespace) {
            return Ok((value.get().into(), rest.trim_start()));
        }
    }
    if text.is_empty() || text.starts_with(['{', '[', '"']) {
        return Err(format!("a JSON value is missing or not complete: {text}"));
    }
    let (word, rest) = split_word(text);
    Ok((serde_json::Value::from(word).to_string(), rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Option<Command>, String> {
        let nodes = vec!["n1".into(), "n2".into(), "n3".into()];
        Names { nodes, is_own: true }.parse(line)
    }

    #[test]
    fn requests_take_json_words_and_named_fields() {
        for (line, kind, fields) in [
            ("n1 broadcast 42", "broadcast", r#"{"message":42}"#),
            ("n1 broadcast 1.0", "broadcast", r#"{"message":1.0}"#),
            ("n1 broadcast hello", "broadcast", r#"{"message":"hello"}"#),
            (r#"n1 broadcast {"a": [1, 2]}"#, "broadcast", r#"{"message":{"a": [1, 2]}}"#),
            ("n1 read", "read", "{}"),
            ("n1 configure fanout=3", "configure", r#"{"fanout":3}"#),
            ("n1 calc_fanout 25 rounds=3", "calc_fanout", r#"{"nodes":25,"rounds":3}"#),
            ("n1 calc_fanout nodes=25 0.9", "calc_fanout", r#"{"nodes":25,"target_prob":0.9}"#),
            ("n1 frobnicate x=1", "frobnicate", r#"{"x":1}"#),
        ] {
            assert_eq!(
                parse(line),
                Ok(Some(Command::Ask(0, kind.into(), fields.into()))),
                "{line}"
            );
        }
    }

    #[test]
    fn commands_are_read() {
        for (line, command) in [
            ("kill n2", Command::Kill(1)),
            (" cut n1 n3 ", Command::Cut(0, 2)),
            ("loss 20%", Command::Loss(0.2)),
            ("wait 42", Command::Wait(Some("42".into()))),
            ("wait", Command::Wait(None)),
            ("sleep 1m 1s", Command::Sleep(Duration::from_secs(61))),
        ] {
            assert_eq!(parse(line), Ok(Some(command)), "{line}");
        }
        assert_eq!((parse("  "), parse("# a comment")), (Ok(None), Ok(None)));
    }

    #[test]
    fn invalid_lines_say_what_to_write() {
        for (line, says) in [
            ("n1 brodcast 42", "Did you mean \"broadcast\"?"),
            ("kil n1", "Did you mean \"kill\"?"),
            ("broadcast 42", "n1 broadcast 42"),
            ("n9 read", "Did you mean \"n1\"?"),
            ("kill n9", "The nodes are n1, n2, n3"),
            ("kill", "kill n2"),
            ("cut n1 n1", "cut n1 n2"),
            ("loss 120%", "such as 20%"),
            ("strategy star", "flood, tree, gossip, hybrid"),
            ("n1", "n1 read"),
            ("n1 configure fan=3", "no field \"fan\""),
            ("n1 broadcast message=5 7", "no further value"),
            ("n1 broadcast hello world", "in quotes"),
            ("n1 broadcast [1, 2", "not complete: [1, 2"),
        ] {
            let error = parse(line).unwrap_err();
            assert!(error.contains(says), "{line}: {error}");
        }
    }
}

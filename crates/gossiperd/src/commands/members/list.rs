//! The lines of `gossiperd members`.
//!
//! A pipe gets one line per member. It begins with the columns that scripts know: the name, the state, the time in
//! that state, and the zone. A terminal gets a table, and below it a sentence about each member in trouble.

use std::time::Duration;

use gossiper_text::layout;
use gossiperd_api::cluster::{Health, Member};
use gossiperd_client::escape;

use crate::commands::format::Format;

const INDENT: &str = "  ";

/// A member, and what the cluster query says about it.
pub(super) struct Row {
    pub(super) member: Member,
    pub(super) is_me: bool,
    pub(super) behind: Option<u64>,
}

fn time(seconds: u64) -> String {
    humantime::format_duration(Duration::from_secs(seconds)).to_string()
}

impl Row {
    fn state(&self) -> &'static str {
        match self.member.connected {
            _ if self.is_me => "this node",
            true => "connected",
            false => "unreachable",
        }
    }

    /// Describes the member's present or recent trouble.
    fn trouble(&self, format: Format) -> Option<String> {
        let Health { error, last_worked_s, outages, version, .. } = &self.member.health;
        let mut facts =
            Vec::from_iter(version.iter().map(|it| {
                format!("runs version {}", escape::chosen(it.as_bytes(), char::is_control))
            }));
        if !self.member.connected {
            // Nodes up to version 0.7 say neither.
            facts.extend(match last_worked_s {
                Some(seconds) => Some(format!("last worked {} ago", time(*seconds))),
                None => error.as_ref().map(|_| "not reached since the local node started".into()),
            });
        }
        match outages {
            1 if self.member.connected => facts.push("lost once in ten minutes".into()),
            0 | 1 => {}
            _ => facts.push(format!("lost {outages} times in ten minutes")),
        }
        let facts = Some(facts.join(", ")).filter(|it| !it.is_empty());
        let error = error.as_ref().map(|error| match format {
            Format::Pipe => escape::chosen(error.as_bytes(), char::is_control),
            Format::Terminal => escape::field(error.as_bytes(), &[]),
        });
        facts.into_iter().chain(error).reduce(|facts, error| format!("{facts}: {error}"))
    }

    /// The line for a pipe.
    pub(super) fn line(&self) -> String {
        let (format, member) = (Format::Pipe, &self.member);
        let added = [
            member.zone.as_ref().map(|zone| format!("zone {}", format.name(zone))),
            (!member.addresses.is_empty())
                .then(|| format!("address {}", format.name(&member.addresses.join(",")))),
            self.behind.map(|behind| format!("lag {behind}")),
            member.health.status.as_ref().map(|status| format!("status {}", format.name(status))),
            self.trouble(format),
        ];
        let added = Vec::from_iter(added.into_iter().flatten()).join("  ");
        let (name, state, since) = (format.name(&member.name), self.state(), time(member.since_s));
        format!("{name:<20} {state:<12} {since:<20} {added}").trim_end().into()
    }

    fn cells(&self) -> [String; 6] {
        let (format, member) = (Format::Terminal, &self.member);
        // A machine with containers has a dozen addresses, and the most useful one comes first.
        let address = match &member.addresses[..] {
            [] => "-".into(),
            [only] => format.name(only),
            [first, more @ ..] => format!("{} +{}", format.name(first), more.len()),
        };
        let lag = match self.behind {
            Some(behind) if member.connected => behind.to_string(),
            Some(behind) => format!("about {behind}"),
            None => "-".into(),
        };
        let zone = member.zone.as_ref().map(|zone| format.name(zone)).unwrap_or_default();
        [format.name(&member.name), self.state().into(), time(member.since_s), zone, address, lag]
    }
}

/// The lines for a terminal. `status` is the node's own, in words.
pub(super) fn table(rows: &[Row], status: Option<String>) -> Vec<String> {
    let head = ["NAME", "STATE", "FOR", "ZONE", "ADDRESS", "LAG"].map(String::from);
    let cells = Vec::from_iter(rows.iter().map(Row::cells));
    let has_zones = rows.iter().any(|row| row.member.zone.is_some());
    let mut lines = layout::aligned([&head].into_iter().chain(&cells).map(|row| {
        let shown = row.iter().zip(&head).filter(|(_, title)| has_zones || *title != "ZONE");
        shown.map(|(cell, _)| cell.clone()).collect()
    }));

    let name = |row: &Row| Format::Terminal.name(&row.member.name);
    let (me, others): (Vec<_>, Vec<_>) = rows.iter().partition(|row| row.is_me);
    let own = me.first().zip(status).map(|(me, status)| format!("{} is {status}.", name(me)));
    let troubles = me
        .into_iter()
        .chain(others)
        .filter_map(|row| Some(format!("{}: {}", name(row), row.trouble(Format::Terminal)?)));
    let notes = Vec::from_iter(own.into_iter().chain(troubles));
    if !notes.is_empty() {
        lines.push(String::new());
    }
    lines.extend(notes);
    lines
}

/// Breaks a line between words, and indents the further lines.
pub(super) fn wrap(text: &str, width: usize) -> Vec<String> {
    layout::wrap(text, width, INDENT)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn rows() -> Vec<Row> {
        let members = json!([
            {"name": "a", "connected": true, "since_s": 900, "addresses": ["10.0.0.1:7000"], "status": "caught_up"},
            {"name": "b", "connected": false, "since_s": 2, "addresses": ["10.0.0.2:7000", "[::2]:7000"],
             "last_worked_s": 720, "outages": 1, "error": "it can't store\nmessages"},
            {"name": "c", "connected": true, "since_s": 9, "addresses": ["10.0.0.3:7000"],
             "outages": 7, "error": "no answer"},
            {"name": "d", "connected": false, "since_s": 61, "addresses": []},
        ]);
        let row = |(member, behind): (&Value, _)| {
            let member: Member = serde_json::from_value(member.clone()).unwrap();
            Row { is_me: member.name == "a", member, behind }
        };
        members
            .as_array()
            .unwrap()
            .iter()
            .zip([Some(0), Some(31), Some(0), None])
            .map(row)
            .collect()
    }

    #[test]
    fn a_pipe_gets_one_line_per_member_with_the_released_columns_first() {
        let mut rows = rows();
        rows[0].member.zone = Some("eu".into());
        assert_eq!(
            Vec::from_iter(rows.iter().map(Row::line)),
            [
                "a                    this node    15m                  zone eu  address 10.0.0.1:7000  lag 0  status caught_up",
                r"b                    unreachable  2s                   address 10.0.0.2:7000,[::2]:7000  lag 31  last worked 12m ago: it can't store\nmessages",
                "c                    connected    9s                   address 10.0.0.3:7000  lag 0  lost 7 times in ten minutes: no answer",
                "d                    unreachable  1m 1s",
            ]
        );
    }

    #[test]
    fn lines_break_only_between_words_and_only_if_they_must() {
        for text in table(&rows(), None) {
            for width in 1..80 {
                let lines = wrap(&text, width);
                assert!(lines.join(" ").split_whitespace().eq(text.split_whitespace()));
                assert!(lines.iter().all(|it| it.len() <= width || !it.trim().contains(' ')));
                assert!(text.len() > width || lines == [&*text]);
            }
        }
    }

    #[test]
    fn wide_characters_keep_the_columns_aligned() {
        let mut rows = rows();
        rows[0].member.zone = Some("東京都".into());
        let lines = table(&rows, None);
        assert_eq!(lines[0], "NAME  STATE        FOR    ZONE    ADDRESS           LAG");
        assert_eq!(lines[1], "a     this node    15m    東京都  10.0.0.1:7000     0");
    }

    #[test]
    fn a_terminal_gets_a_table_and_then_the_troubles() {
        assert_eq!(
            table(&rows(), Some("caught up, with 2 of 4 members up".into())),
            [
                "NAME  STATE        FOR    ADDRESS           LAG",
                "a     this node    15m    10.0.0.1:7000     0",
                "b     unreachable  2s     10.0.0.2:7000 +1  about 31",
                "c     connected    9s     10.0.0.3:7000     0",
                "d     unreachable  1m 1s  -                 -",
                "",
                "a is caught up, with 2 of 4 members up.",
                r#"b: last worked 12m ago: "it can't store\nmessages""#,
                "c: lost 7 times in ten minutes: no answer",
            ]
        );
    }
}

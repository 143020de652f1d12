//! The table that `gossiper compare` prints.

use std::fmt::Write as _;

use anstyle::{AnsiColor, Style};
use gossiper_lab::compare::{Comparison, Row, Spread};
use gossiper_text::{escape, layout};

const HEADS: [&str; 8] = [
    "",
    "nodes reached",
    "complete",
    "time to all",
    "rounds",
    "hops",
    "messages/value",
    "kB/value",
];
/// Lateness in ms from which on the machine distorts the figures, unless the latency is long.
const LATE_MS: f64 = 10.0;

/// The programs' problems, the table, and what a reader needs to understand it.
/// Scripts may read a piped table, so that table keeps the columns of 0.8.0 and their meanings.
pub(super) fn text(comparison: &Comparison, is_piped: bool) -> String {
    let rows = || comparison.cases.iter().flat_map(|case| &case.rows);
    let mut text = String::new();
    let mut told: Vec<&str> = Vec::new();
    for row in rows().filter(|row| !row.problems.is_empty()) {
        if !told.contains(&&*row.program) {
            told.push(&row.program);
            let _ = writeln!(
                text,
                "{}: {}\n",
                row.program,
                row.problems.join("\n").replace('\n', "\n    ")
            );
        }
    }
    let shown = |cells: [String; 8]| {
        let columns = cells.into_iter().zip(HEADS);
        let shown = columns.filter(|&(_, head)| !is_piped || head != "complete");
        shown.map(|(cell, _)| escape::line(cell.as_bytes())).collect()
    };
    let table = rows().map(|row| cells(row, comparison, is_piped));
    let mut lines =
        layout::aligned([HEADS.map(str::to_owned)].into_iter().chain(table).map(shown)).into_iter();
    let mut next_line = || lines.next().unwrap_or_default();
    let (bold, red) = (Style::new().bold(), AnsiColor::Red.on_default());
    let _ = writeln!(text, "  {}", next_line());
    for case in &comparison.cases {
        let _ = writeln!(text, "{bold}{}{bold:#}", case.title);
        for row in &case.rows {
            let is_whole = row.reached.is_some_and(|reached| reached.median == 1.0);
            let style = if is_whole { Style::new() } else { red };
            let _ = writeln!(text, "{style}  {}{style:#}", next_line());
        }
    }
    text + "\n" + &notes(comparison, is_piped).join("\n")
}

fn notes(comparison: &Comparison, is_piped: bool) -> Vec<String> {
    let rows = || comparison.cases.iter().flat_map(|case| &case.rows);
    let mut notes = vec![format!("The nodes ran in {} time.", comparison.clock)];
    if comparison.seeds > 1 {
        notes.push(
            "Each figure is the median of the seeds, with the lowest and the highest.".to_owned(),
        );
    }
    if rows().any(|row| row.time_ms.is_some()) {
        if !is_piped {
            notes.push("Complete values have reached every node.".into());
        }
        notes.push("Time to all is that of the median value; other values may be slower.".into());
    }
    let unfinished = || rows().filter(|row| row.time_ms.is_some_and(|it| it.max.is_infinite()));
    if unfinished().any(|row| !row.still_sending) {
        notes.push(
            "Never: the nodes fell silent, and at least half of the values are incomplete.".into(),
        );
    }
    if unfinished().any(|row| row.still_sending) {
        let s = comparison.time_limit_ms as f64 / 1000.0;
        // More time doesn't help a program with a mistake, such as messages to a node that doesn't exist.
        let is_slow = unfinished().any(|row| row.still_sending && row.problems.is_empty());
        let advice = if is_slow { " Raise --time-limit." } else { "" };
        notes.push(format!("Beyond the run: after {s} s, the nodes may send more.{advice}"));
    }
    if !is_piped && rows().any(|row| empty_replies(row).is_some()) {
        notes.push("The messages after a + are replies that brought no new value.".into());
    }
    let failed: usize = rows().map(|row| row.failed_runs).sum();
    if failed > 0 {
        notes.push(format!("Runs that ended early count in no figure. There were {failed}."));
    }
    let is_mute = |row: &&Row| {
        row.problems.is_empty() && row.messages_per_value.is_some_and(|it| it.max == 0.0)
    };
    if let Some(row) = rows().find(is_mute) {
        notes.push(format!(
            "{} sent no message. If it waits for `gossip_round`, add --drive gossip_round.",
            row.program
        ));
    }
    let late = rows().map(|row| row.lateness_ms).fold(0.0, f64::max);
    if late > LATE_MS.max(f64::from(comparison.latency_ms) / 2.0) {
        notes.push(format!(
            "This machine was busy: in one run, it delivered 1 % of all messages at least {late:.0} ms \
             late.\nTimes may be too high; --jobs 1 plays one run at a time."
        ));
    }
    notes
}

/// The empty replies per value, if the program sends any.
fn empty_replies(row: &Row) -> Option<f64> {
    row.empty_replies_per_value.map(|it| it.median).filter(|&count| count > 0.0)
}

fn cells(row: &Row, &Comparison { seeds, values, .. }: &Comparison, is_piped: bool) -> [String; 8] {
    let endless = if row.still_sending { "beyond the run" } else { "never" };
    let cell = |spread, unit: &str, show: &dyn Fn(f64) -> String| cell(spread, unit, endless, show);
    let count = |count: f64| rounded(count, usize::from(count < 9.95));
    // Only everything is 100 %.
    let percent =
        |share: f64| rounded(if share < 1.0 { (share * 100.0).min(99.0) } else { 100.0 }, 0);
    let tenths = |figure: f64| rounded(figure, 1);
    let seconds = |ms: f64| rounded(ms / 1000.0, if ms < 995.0 { 2 } else { 1 });
    let median =
        |spread: Option<Spread>| spread.map(|it| Spread { min: it.median, max: it.median, ..it });
    [
        match row.runs {
            runs if 0 < runs && runs < seeds => format!("{} ({runs} of {seeds} runs)", row.program),
            _ => row.program.clone(),
        },
        cell(row.reached, " %", &percent),
        cell(median(row.complete), "", &|it| format!("{:.0} of {values}", it * f64::from(values))),
        cell(row.time_ms, " s", &seconds),
        if is_piped { cell(row.rounds, "", &tenths) } else { rounds(row) },
        cell(median(row.hops), "", &|hops| format!("{hops:.0}")),
        match empty_replies(row).filter(|_| !is_piped).map(count) {
            Some(empty) => format!("{} + {empty}", cell(row.other_messages_per_value, "", &count)),
            None => cell(row.messages_per_value, "", &count),
        },
        cell(median(row.bytes_per_value), "", &|bytes| tenths(bytes / 1000.0)),
    ]
}

/// Rounds a half up, as the page does. `format!` alone would show 0.25 as 0.2.
fn rounded(figure: f64, digits: usize) -> String {
    let scale = 10_f64.powi(digits as i32);
    format!("{:.digits$}", (figure * scale).round() / scale)
}

/// The rounds with their interval, such as "4.2 × 0.5 s".
fn rounds(row: &Row) -> String {
    let Some((rounds, interval)) = row.rounds.zip(row.round_ms) else { return "–".to_owned() };
    let seconds = (interval.median / 10.0).round() / 100.0;
    match rounds.median.is_finite() {
        true => format!("{} × {seconds} s", rounded(rounds.median, 1)),
        false => format!("every {seconds} s"),
    }
}

/// "2.1 s (1.9–3.0)", or only the median if all seeds agree. `endless` stands for infinity.
fn cell(spread: Option<Spread>, unit: &str, endless: &str, show: impl Fn(f64) -> String) -> String {
    let Some(spread) = spread else { return "–".to_owned() };
    let [min, median, max] = [spread.min, spread.median, spread.max]
        .map(|figure| if figure.is_finite() { show(figure) } else { endless.to_owned() });
    let unit = if spread.median.is_finite() { unit } else { "" };
    match min == max {
        true => format!("{median}{unit}"),
        false => format!("{median}{unit} ({min}–{max})"),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use gossiper_lab::compare::{Design, Setting};

    use super::*;

    #[test]
    fn a_cell_shows_the_spread_only_if_there_is_one() {
        let shown = |min, median, max| {
            cell(Some(Spread { min, median, max }), " s", "never", |s| format!("{s:.1}"))
        };
        assert_eq!(shown(1.0, 2.0, 3.0), "2.0 s (1.0–3.0)");
        assert_eq!(shown(1.99, 2.0, 2.01), "2.0 s");
        assert_eq!(shown(1.0, f64::INFINITY, f64::INFINITY), "never (1.0–never)");
    }

    #[test]
    fn a_half_is_rounded_up() {
        assert_eq!([rounded(0.15, 1), rounded(0.25, 1), rounded(22.5, 0)], ["0.2", "0.3", "23"]);
    }

    fn always(figure: f64) -> Option<Spread> {
        Some(Spread { min: figure, median: figure, max: figure })
    }

    /// The text of a comparison with one row, which `fill` gives its figures.
    fn text_of(is_piped: bool, fill: impl FnOnce(&mut Row)) -> String {
        let design = Design {
            values: 10,
            time_limit: Duration::from_secs(2),
            latency_ms: 0,
            topology: None,
            drive: Vec::new(),
            every: Duration::from_secs(1),
        };
        let mut comparison = Comparison::new(&design, 3, String::new());
        comparison.add(Setting { nodes: 2, loss: 0.0, partition_ms: 0 }, "a.py", &[]);
        fill(&mut comparison.cases[0].rows[0]);
        text(&comparison, is_piped)
    }

    #[test]
    fn slow_rounds_are_not_called_never() {
        for still_sending in [false, true] {
            let text = text_of(false, |row| {
                (row.time_ms, row.rounds) = (always(f64::INFINITY), always(f64::INFINITY));
                (row.round_ms, row.still_sending) = (always(3000.0), still_sending);
            });
            assert_eq!(text.contains("beyond the run  every 3 s"), still_sending, "{text}");
            assert_eq!(text.to_lowercase().contains("never"), !still_sending, "{text}");
        }
    }

    #[test]
    fn a_row_has_its_complete_values_its_interval_and_its_empty_replies() {
        let text = text_of(false, |row| {
            (row.complete, row.rounds, row.round_ms) = (always(0.6), always(4.2), always(501.0));
            row.other_messages_per_value = always(27.6);
            row.empty_replies_per_value = always(15.0);
        });
        for part in ["6 of 10", "4.2 × 0.5 s", "28 + 15", "are replies"] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    #[test]
    fn a_piped_table_keeps_its_released_columns() {
        let text = text_of(true, |row| {
            (row.complete, row.rounds, row.round_ms) = (always(0.6), always(4.2), always(501.0));
            (row.messages_per_value, row.empty_replies_per_value) = (always(43.0), always(15.0));
        });
        let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(words.contains("reached time to all rounds hops messages/value kB"), "{text}");
        assert!(words.contains("a.py – – 4.2 – 43 –"), "{text}");
    }

    #[test]
    fn a_row_says_if_it_rests_on_fewer_runs() {
        let text =
            text_of(false, |it| (it.runs, it.reached, it.time_ms) = (1, always(1.0), always(1.0)));
        assert!(text.contains("a.py (1 of 3 runs)  100 %"), "{text}");
        assert!(text.contains("that of the median value"), "{text}");
    }
}

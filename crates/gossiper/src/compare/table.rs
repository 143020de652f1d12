//! The table that `gossiper compare` prints.

use std::fmt::Write as _;

use anstyle::{AnsiColor, Style};
use gossiper_lab::compare::{Comparison, Row, Spread};

const HEADS: [&str; 7] =
    ["", "nodes reached", "time to all", "rounds", "hops", "messages/value", "kB/value"];
/// Lateness in ms from which on the machine distorts the figures, unless the latency is long.
const LATE_MS: f64 = 10.0;

/// The programs' problems, the table, and what a reader needs to understand it.
pub(super) fn text(comparison: &Comparison) -> String {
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
    let mut widths = HEADS.map(str::len);
    for row in rows() {
        for (width, cell) in widths.iter_mut().zip(cells(row, comparison.seeds)) {
            *width = cell.chars().count().max(*width);
        }
    }
    let line = |cells: [String; 7]| {
        let padded = cells.iter().zip(widths).map(|(cell, width)| format!("  {cell:<width$}"));
        padded.collect::<String>().trim_end().to_owned()
    };
    let (bold, red) = (Style::new().bold(), AnsiColor::Red.on_default());
    let _ = writeln!(text, "{}", line(HEADS.map(str::to_owned)));
    for case in &comparison.cases {
        let _ = writeln!(text, "{bold}{}{bold:#}", case.title);
        for row in &case.rows {
            let is_whole = row.reached.is_some_and(|reached| reached.median == 1.0);
            let style = if is_whole { Style::new() } else { red };
            let _ = writeln!(text, "{style}{}{style:#}", line(cells(row, comparison.seeds)));
        }
    }
    text + "\n" + &notes(comparison).join("\n")
}

fn notes(comparison: &Comparison) -> Vec<String> {
    let rows = || comparison.cases.iter().flat_map(|case| &case.rows);
    let mut notes = vec![format!("The nodes ran in {} time.", comparison.clock)];
    if comparison.seeds > 1 {
        notes.push(
            "Each figure is the median of the seeds, with the lowest and the highest.".to_owned(),
        );
    }
    if rows().any(|row| row.time_ms.is_some()) {
        notes.push("Time to all is that of the median value; other values may be slower.".into());
    }
    if rows().any(|row| row.time_ms.is_some_and(|time| time.max.is_infinite())) {
        let s = comparison.time_limit_ms as f64 / 1000.0;
        notes.push(format!(
            "Never: at least half of the values didn't reach all nodes within the run's {s} s."
        ));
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

fn cells(row: &Row, seeds: usize) -> [String; 7] {
    // Only everything is 100 %.
    let percent =
        |share: f64| format!("{:.0}", if share < 1.0 { (share * 100.0).min(99.0) } else { 100.0 });
    let tenths = |figure: f64| format!("{figure:.1}");
    let seconds = |ms: f64| format!("{:.*}", if ms < 995.0 { 2 } else { 1 }, ms / 1000.0);
    let median =
        |spread: Option<Spread>| spread.map(|it| Spread { min: it.median, max: it.median, ..it });
    [
        match row.runs {
            runs if 0 < runs && runs < seeds => format!("{} ({runs} of {seeds} runs)", row.program),
            _ => row.program.clone(),
        },
        cell(row.reached, " %", percent),
        cell(row.time_ms, " s", seconds),
        cell(row.rounds, "", tenths),
        cell(median(row.hops), "", |hops| format!("{hops:.0}")),
        cell(row.messages_per_value, "", |count| format!("{count:.*}", usize::from(count < 9.95))),
        cell(median(row.bytes_per_value), "", |bytes| tenths(bytes / 1000.0)),
    ]
}

/// "2.1 s (1.9–3.0)", or only the median if all seeds agree.
fn cell(spread: Option<Spread>, unit: &str, show: impl Fn(f64) -> String) -> String {
    let Some(spread) = spread else { return "–".to_owned() };
    let [min, median, max] = [spread.min, spread.median, spread.max]
        .map(|figure| if figure.is_finite() { show(figure) } else { "never".to_owned() });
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
        let shown =
            |min, median, max| cell(Some(Spread { min, median, max }), " s", |s| format!("{s:.1}"));
        assert_eq!(shown(1.0, 2.0, 3.0), "2.0 s (1.0–3.0)");
        assert_eq!(shown(1.99, 2.0, 2.01), "2.0 s");
        assert_eq!(shown(1.0, f64::INFINITY, f64::INFINITY), "never (1.0–never)");
    }

    #[test]
    fn a_row_says_if_it_rests_on_fewer_runs() {
        let spread = Some(Spread { min: 1.0, median: 1.0, max: 1.0 });
        let design = Design {
            values: 1,
            time_limit: Duration::from_secs(2),
            latency_ms: 0,
            topology: None,
            drive: Vec::new(),
            every: Duration::from_secs(1),
        };
        let mut comparison = Comparison::new(&design, 3, String::new());
        comparison.add(Setting { nodes: 2, loss: 0.0, partition_ms: 0 }, "a.py", &[]);
        let row = &mut comparison.cases[0].rows[0];
        (row.runs, row.reached, row.time_ms) = (1, spread, spread);
        let text = text(&comparison);
        assert!(text.contains("a.py (1 of 3 runs)  100 %"), "{text}");
        assert!(text.contains("that of the median value"), "{text}");
    }
}

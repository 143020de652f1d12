//! The table of `show`.

use std::collections::BTreeSet;

use gossiper_lab::text;

use crate::play::command::Nodes;

/// A table with a column for each value is printed up to this width.
const WIDTH_MAX: usize = 100;
/// Otherwise, each row names this many values that its node lacks.
const NAMED_MAX: usize = 8;
/// Values are cut after this many characters.
const VALUE_CHARS_MAX: usize = 20;

/// A node's answer to `read`.
pub(super) enum Listing {
    Values(Vec<String>),
    Silent,
    Paused,
    Down,
}

/// A row for each node, and a column for each value if they fit.
pub(super) fn table(names: Nodes, nodes: &[Listing]) -> String {
    let lists = nodes.iter().filter_map(|listing| match listing {
        Listing::Values(values) => Some(values),
        _ => None,
    });
    let mut all: Vec<&String> = lists.flatten().collect::<BTreeSet<_>>().into_iter().collect();
    // Shorter numbers are smaller.
    all.sort_by_key(|value| value.len());
    let titles: Vec<String> = all.iter().map(|value| text::cut(value, VALUE_CHARS_MAX)).collect();
    let width = |title: &String| gossiper_text::layout::width(title) + 2;
    let fits = !all.is_empty() && titles.iter().map(width).sum::<usize>() <= WIDTH_MAX;
    let mut rows =
        vec![format!("node  {}", if fits { titles.join("  ") } else { "values".into() })];
    for (node, listing) in nodes.iter().enumerate() {
        let cells = match listing {
            Listing::Down => "down".into(),
            Listing::Paused => "paused".into(),
            Listing::Silent => "no list in answer to `read`".into(),
            Listing::Values(_) if all.is_empty() => "none".into(),
            Listing::Values(values) if fits => {
                let cell = |(value, title): (&&String, &String)| {
                    let sign = match values.iter().filter(|it| it == value).count() {
                        0 => "·".into(),
                        1 => "●".into(),
                        times => format!("{times}×"),
                    };
                    format!("{sign:<0$}", width(title))
                };
                all.iter().zip(&titles).map(cell).collect()
            }
            Listing::Values(values) => {
                let has: BTreeSet<&String> = values.iter().collect();
                let lacking = all.iter().zip(&titles).filter(|(value, _)| !has.contains(**value));
                let named: Vec<&str> = lacking.take(NAMED_MAX).map(|(_, title)| &**title).collect();
                let more = if all.len() - has.len() > NAMED_MAX { ", …" } else { "" };
                let lacks = if named.is_empty() { "" } else { "; lacks " };
                format!("{} of {}{lacks}{}{more}", has.len(), all.len(), named.join(", "))
            }
        };
        rows.push(format!("{:<6}{}", names.name(node), cells.trim_end()));
    }
    rows.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(values: impl IntoIterator<Item = u32>) -> Listing {
        Listing::Values(values.into_iter().map(|value| value.to_string()).collect())
    }

    #[test]
    fn few_values_get_a_column_each() {
        let text = table("3".parse().unwrap(), &[values([100, 7]), values([7, 7]), Listing::Down]);
        assert_eq!(text, "node  7  100\nn1    ●  ●\nn2    2× ·\nn3    down");
    }

    #[test]
    fn of_many_values_only_the_missing_ones_are_named() {
        let text = table("3".parse().unwrap(), &[values(0..500), values(2..500)]);
        assert_eq!(text, "node  values\nn1    500 of 500\nn2    498 of 500; lacks 0, 1");
    }
}

//! Applies the rules that look at a message's content.

use std::collections::BTreeMap;

use super::{Rule, Rules};
use crate::dialect::{Role, Value};
use crate::recording::Cause;

/// What the interpreter has found in a message between nodes.
#[derive(Clone, Debug)]
pub(crate) struct Content<'a> {
    /// The body's `type`.
    pub(crate) kind: &'a str,
    pub(crate) role: Role,
    /// The number of its values.
    pub(crate) values: usize,
    /// Its first value, and whether the receiver has had that value.
    pub(crate) first: Option<(Value, bool)>,
    /// The receiver has got each of the values of a push at least this often.
    pub(crate) copies: usize,
}

impl Content<'_> {
    /// A message that nobody has interpreted.
    pub(crate) const UNKNOWN: Self =
        Self { kind: "", role: Role::Other, values: 0, first: None, copies: 0 };
}

/// What those rules remember about earlier messages.
#[derive(Debug, Default)]
pub(crate) struct Screen {
    /// The node that each value has reached last, under [`Rule::SingleFile`].
    heads: BTreeMap<Value, usize>,
    /// The gossip that each node has been sent, under [`Rule::GossipBudget`].
    spent: BTreeMap<usize, usize>,
}

impl Screen {
    pub(crate) fn renew_budgets(&mut self) {
        self.spent.clear();
    }

    /// Why a message that its link would carry is dropped. The first rule that drops it decides, and
    /// later rules don't see it.
    pub(crate) fn stops(
        &mut self,
        rules: &Rules,
        from: usize,
        to: usize,
        content: &Content<'_>,
    ) -> Option<Cause> {
        rules.0.iter().find_map(|rule| match (rule, content.role) {
            (Rule::Lose(lose), role) => {
                lose.matches(from, to, content.kind, role).then_some(Cause::Choice)
            }
            (Rule::Copies(most), Role::Push) => {
                (content.copies >= *most).then_some(Cause::Overflow)
            }
            (Rule::SingleFile, Role::Push) => {
                let (value, is_known) = content.first.as_ref()?;
                if *is_known || self.heads.get(value).is_some_and(|&head| head != from) {
                    return Some(Cause::Choice);
                }
                self.heads.insert(value.clone(), to);
                None
            }
            (Rule::GossipBudget(budget), Role::Gossip | Role::Unclear) => {
                let spent = self.spent.entry(to).or_default();
                let is_spent = *spent >= *budget;
                *spent += 1 + content.values.pow(2) / 1000;
                is_spent.then_some(Cause::Overflow)
            }
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(is_known: bool, copies: usize) -> Content<'static> {
        let first = Some((Value::Number(7), is_known));
        Content { role: Role::Push, values: 1, first, copies, ..Content::UNKNOWN }
    }

    #[test]
    fn in_single_file_only_the_newest_holder_passes_a_value_on() {
        let (mut screen, rules) = (Screen::default(), Rules(vec![Rule::SingleFile]));
        let pushes = [(0, 1, false), (0, 2, false), (1, 0, true), (1, 2, false)];
        let causes =
            pushes.map(|(from, to, known)| screen.stops(&rules, from, to, &push(known, 0)));
        assert_eq!(causes, [None, Some(Cause::Choice), Some(Cause::Choice), None]);
    }

    #[test]
    fn limits_keep_pushes_and_gossip_from_burying_a_node() {
        let (mut screen, rules) =
            (Screen::default(), Rules(vec![Rule::Copies(4), Rule::GossipBudget(1000)]));
        let list = Content { role: Role::Gossip, values: 1000, ..Content::UNKNOWN };
        let messages =
            [(1, &list), (1, &list), (2, &list), (1, &push(true, 3)), (1, &push(true, 4))];
        let causes = messages.map(|(to, content)| screen.stops(&rules, 0, to, content));
        assert_eq!(causes, [None, Some(Cause::Overflow), None, None, Some(Cause::Overflow)]);
        screen.renew_budgets();
        assert_eq!(screen.stops(&rules, 0, 1, &list), None);
    }
}

//! Applies the rules that look at a message's content.

use std::collections::BTreeMap;

use crate::dialect::{Dialect, Role, Value, ValueId};
use crate::fault::{Rule, Rules};
use crate::network::DropReason;

/// The facts that the interpreter has found in a message between nodes.
#[derive(Clone, Debug)]
pub(crate) struct Content<'a> {
    /// The body's `type`.
    kind: &'a str,
    role: Role,
    /// The number of its values.
    values: usize,
    /// The least value of a push, and whether the receiver has had that value.
    least: Option<(Value, bool)>,
    /// The receiver has got each of the values of a push at least this often.
    copies: usize,
}

impl<'a> Content<'a> {
    /// A message that has not been interpreted.
    pub(crate) const UNKNOWN: Self =
        Self { kind: "", role: Role::Other, values: 0, least: None, copies: 0 };

    /// A message that is on its way to the node `to`, with values that the dialect has found.
    pub(crate) fn of(
        kind: &'a str,
        role: Role,
        to: usize,
        values: &[ValueId],
        dialect: &Dialect,
    ) -> Self {
        let with_copies =
            |&id: &ValueId| (dialect.values.get(id).clone(), dialect.evidence.copies(to, id));
        Self::new(kind, role, values.iter().map(with_copies))
    }

    /// A message with these values. Each comes with the number of times that the receiver has got it,
    /// or with `None` if the receiver has never had it. Only the values of a push are looked at.
    pub(crate) fn new(
        kind: &'a str,
        role: Role,
        values: impl ExactSizeIterator<Item = (Value, Option<usize>)>,
    ) -> Self {
        let count = values.len();
        let pushed: Vec<_> = if role == Role::Push { values.collect() } else { Vec::new() };
        let copies = pushed.iter().map(|(_, it)| it.unwrap_or(0)).min().unwrap_or(usize::MAX);
        let least = pushed.into_iter().min().map(|(value, copies)| (value, copies.is_some()));
        Self { kind, role, values: count, least, copies }
    }
}

/// The state that the rules by content keep about earlier messages.
#[derive(Debug, Default)]
pub(crate) struct ContentFilter {
    /// The node that each value has reached last, under [`Rule::SingleFile`].
    heads: BTreeMap<Value, usize>,
    /// The gossip that each node has been sent, under [`Rule::GossipBudget`].
    spent: BTreeMap<usize, usize>,
}

impl ContentFilter {
    pub(crate) fn renew_budgets(&mut self) {
        self.spent.clear();
    }

    pub(crate) fn forget_paths(&mut self) {
        self.heads.clear();
    }

    /// Why a message is dropped for its content. `may_arrive` is false if its link is cut or its
    /// receiver is down. A message that is lost anyway extends no path, and costs no budget.
    pub(crate) fn stops(
        &mut self,
        rules: &Rules,
        (from, to): (usize, usize),
        may_arrive: bool,
        content: &Content<'_>,
    ) -> Option<DropReason> {
        let lost = rules.iter().find_map(|rule| match (rule, content.role) {
            (Rule::Lose(lose), role) => {
                lose.matches(from, to, content.kind, role).then_some(DropReason::Choice)
            }
            (Rule::Copies(most), Role::Push) => {
                (content.copies >= *most).then_some(DropReason::Overflow)
            }
            _ => None,
        });
        if lost.is_some() || !may_arrive {
            return lost;
        }
        rules.iter().find_map(|rule| match (rule, content.role) {
            (Rule::SingleFile, Role::Push) => {
                let (value, is_known) = content.least.as_ref()?;
                if *is_known || self.heads.get(value).is_some_and(|&head| head != from) {
                    return Some(DropReason::Choice);
                }
                self.heads.insert(value.clone(), to);
                None
            }
            (Rule::GossipBudget(budget), Role::Gossip | Role::Unclear) => {
                let spent = self.spent.entry(to).or_default();
                let is_spent = *spent >= *budget;
                *spent += 1 + content.values.pow(2) / 1000;
                is_spent.then_some(DropReason::Overflow)
            }
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::fault::{FaultState, Intensity, Kind, Lose, PlanConfig, Target};
    use crate::network::Conditions as _;
    use crate::run::RunConfig;

    fn rules(list: &[Rule]) -> Rules {
        let mut rules = Rules::default();
        list.iter().for_each(|rule| rules.add(rule.clone()));
        rules
    }

    /// A push of 7 and 8 to a node that has got each so often.
    fn push(copies: [Option<usize>; 2]) -> Content<'static> {
        let values = [(Value::Number(8), copies[1]), (Value::Number(7), copies[0])];
        Content::new("", Role::Push, values.into_iter())
    }

    #[test]
    fn in_single_file_only_the_newest_holder_passes_a_value_on() {
        let (mut filter, rules) = (ContentFilter::default(), rules(&[Rule::SingleFile]));
        let pushes = [((0, 1), None), ((0, 2), None), ((1, 0), Some(1)), ((1, 2), None)];
        let causes = pushes.map(|(link, has)| filter.stops(&rules, link, true, &push([has, None])));
        assert_eq!(causes, [None, Some(DropReason::Choice), Some(DropReason::Choice), None]);
        filter.forget_paths();
        assert_eq!(filter.stops(&rules, (0, 3), true, &push([None; 2])), None);
    }

    #[test]
    fn a_push_that_is_lost_anyway_extends_no_path() {
        let lose = Rule::Lose(Lose { to: Some(1), ..Lose::default() });
        let (mut filter, rules) = (ContentFilter::default(), rules(&[Rule::SingleFile, lose]));
        let causes = [(1, true), (2, false), (3, true), (4, true)]
            .map(|(to, may_arrive)| filter.stops(&rules, (0, to), may_arrive, &push([None; 2])));
        assert_eq!(causes, [Some(DropReason::Choice), None, None, Some(DropReason::Choice)]);
    }

    #[test]
    fn limits_keep_pushes_and_gossip_from_burying_a_node() {
        let (mut filter, rules) =
            (ContentFilter::default(), rules(&[Rule::Copies(4), Rule::GossipBudget(1000)]));
        let list = Content { role: Role::Gossip, values: 1000, ..Content::UNKNOWN };
        let [fresh, stale] = [3, 4].map(|copies| push([Some(9), Some(copies)]));
        let messages = [(1, &list), (1, &list), (2, &list), (1, &fresh), (1, &stale)];
        let causes = messages.map(|(to, content)| filter.stops(&rules, (0, to), true, content));
        assert_eq!(
            causes,
            [None, Some(DropReason::Overflow), None, None, Some(DropReason::Overflow)]
        );
        filter.renew_budgets();
        assert_eq!(filter.stops(&rules, (0, 1), true, &list), None);
    }

    fn loses(rules: &Rules, from: usize, to: usize, kind: &str, role: Role) -> bool {
        let content = Content::new(kind, role, std::iter::empty());
        ContentFilter::default().stops(rules, (from, to), true, &content).is_some()
    }

    fn parsed(commands: &[String], names: &[String]) -> Rules {
        let mut rules = Rules::default();
        for command in commands {
            let words: Vec<&str> = command.split(' ').collect();
            rules.add(Rule::parse(words[0], &words[1..], names).expect(command).expect(command));
        }
        rules
    }

    #[test]
    fn the_commands_for_any_state_of_a_plan_make_the_same_network() {
        for nodes in 2..9 {
            let names = RunConfig::node_names(Some(nodes));
            let effect = |it: &Rules| {
                let is_lost = |from, to| it.is_cut(from, to) || loses(it, from, to, "", Role::Push);
                let links: Vec<bool> =
                    (0..nodes * nodes).map(|it| is_lost(it / nodes, it % nodes)).collect();
                (links, it.loss(), it.duplicate(), it.reorder(), it.latency_factor())
            };
            let plan = PlanConfig {
                nodes,
                kinds: Kind::ALL.into(),
                time_limit: Duration::from_secs(30),
                interval: Duration::from_secs(1),
                target: Target::Random,
                intensity: Intensity::default(),
            };
            let mut state = FaultState::new(plan.draw(nodes as u64).unwrap());
            while let Some(at) = state.next_event() {
                state.advance(at, || 0);
                let commands = state.rules().commands(&names);
                assert_eq!(
                    effect(&parsed(&commands[1..], &names)),
                    effect(state.rules()),
                    "{commands:?}"
                );
            }
        }
    }

    #[test]
    fn a_rule_by_role_spares_gossip_of_the_same_type() {
        let (names, command) = (RunConfig::node_names(None), ["lose * n2 share role=push".into()]);
        let rules = parsed(&command, &names);
        assert_eq!(rules.commands(&names)[1..], command);
        assert!(loses(&rules, 0, 1, "share", Role::Push));
        assert!(!loses(&rules, 0, 1, "share", Role::Gossip));
        assert!(!loses(&rules, 0, 2, "share", Role::Push));
    }
}

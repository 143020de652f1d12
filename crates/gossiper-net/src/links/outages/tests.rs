use gossiper_core::NodeId;
use gossiper_member::cluster::links::Links;
use gossiper_member::cluster::members::{Key, Member};
use proptest::prelude::*;

use super::*;

const ADDRESS: &str = "10.0.0.2:7000";

/// The record of one member, `b`. Times are seconds since the start.
struct Story {
    outages: Outages,
    member: Member,
    is_sparse: bool,
}

impl Story {
    fn new() -> Self {
        let member = Member::new("b".into(), NodeId(2), Key([2; 32]), vec![ADDRESS.into()]);
        let (me, now) = (Member::new("a".into(), NodeId(1), Key([1; 32]), vec![]), Instant::now());
        Self {
            outages: Outages::new(&Links::new(me, 1, vec![], 0, now).greeting(now), now),
            member,
            is_sparse: false,
        }
    }

    fn at(&self, second: u64) -> Instant {
        self.outages.started + Duration::from_secs(second)
    }

    /// The connection's number is the second in which it begins.
    fn connect(&mut self, incarnation: u64, second: u64) {
        self.outages.on_connected("b", run(incarnation), second as usize, self.at(second));
    }

    fn refuse(&mut self, incarnation: u64, second: u64) {
        self.outages.on_left_out("b", run(incarnation), self.at(second));
    }

    fn close(&mut self, opened: u64, cause: Cause, second: u64) {
        self.outages.on_closed("b", opened as usize, Some(cause), self.at(second));
    }

    fn fail(&mut self, cause: Cause, has_other_secret: bool, second: u64) {
        let dialed = vec![ADDRESS.parse().unwrap()];
        self.outages.on_failed("b", cause, dialed, has_other_secret, self.at(second));
    }

    fn hear(&mut self, second: u64) {
        self.outages.on_handshake(ADDRESS.parse().unwrap(), self.at(second));
    }

    /// The member has been up or down since the second before.
    fn health(&self, is_up: bool, second: u64) -> Health {
        let since = self.at(second - 1);
        let status = Status { member: &self.member, is_connected: is_up, is_up, since };
        self.outages.health(status, self.is_sparse, self.at(second))
    }
}

fn run(incarnation: u64) -> Run {
    Run { incarnation, address: format!("host-{incarnation}").into(), version: None }
}

#[test]
fn connections_that_are_refused_at_once_have_never_worked() {
    let (mut story, cause) = (Story::new(), Cause::NotStoring(None));
    story.connect(1, 0);
    story.close(0, cause.clone(), 60);
    for second in (70..780).step_by(10) {
        story.connect(1, second);
        story.close(second, cause.clone(), second);
    }
    let expected =
        Health { cause: Some(cause), last_worked: Some(story.at(60)), outages: 0, version: None };
    assert_eq!(story.health(false, 780), expected);
}

#[test]
fn a_member_that_is_back_shows_its_outages_for_ten_minutes() {
    let mut story = Story::new();
    for second in [0, 60, 120] {
        story.connect(1, second);
        story.close(second, Cause::NoAnswer, second + 30);
    }
    story.connect(1, 180);
    let expected =
        Health { cause: Some(Cause::NoAnswer), last_worked: None, outages: 3, version: None };
    assert_eq!(story.health(true, 200), expected);
    assert_eq!(story.health(true, 750), Health::default());
}

#[test]
fn silence_keeps_a_shutdown_until_the_member_is_heard_for_a_while() {
    let mut story = Story::new();
    story.connect(1, 0);
    story.close(0, Cause::Stopped, 10);
    let mut causes = Vec::new();
    for (heard, failed) in [(None, 20), (Some(39), 40), (Some(55), 60), (None, 100)] {
        heard.into_iter().for_each(|second| story.hear(second));
        story.fail(Cause::NoAnswer, false, failed);
        causes.extend(story.health(false, failed).cause);
    }
    assert_eq!(causes, [Cause::Stopped, Cause::Stopped, Cause::OneWay, Cause::NoAnswer]);
}

#[test]
fn a_member_that_was_just_heard_is_not_said_to_send_nothing() {
    let mut story = Story::new();
    story.fail(Cause::NoAnswer, false, 10);
    story.hear(19);
    story.fail(Cause::NoAnswer, false, 20);
    assert_eq!(story.health(false, 20).cause, Some(Cause::Silent));
}

#[test]
fn packets_from_an_address_that_another_member_has_taken_prove_nothing() {
    let mut story = Story::new();
    story.fail(Cause::NoAnswer, false, 10);
    for second in [20, 40, 60] {
        story.hear(second - 8);
        story.outages.on_failed("b", Cause::NoAnswer, Vec::new(), false, story.at(second));
        assert_eq!(story.health(false, second).cause, Some(Cause::Silent));
    }
}

#[test]
fn a_shutdown_says_nothing_about_a_later_run() {
    let mut story = Story::new();
    story.connect(1, 0);
    story.close(0, Cause::Stopped, 10);
    story.connect(2, 20);
    story.outages.on_closed("b", 20, None, story.at(5_000));
    assert_eq!(story.health(false, 5_001).cause, None);
    story.fail(Cause::NoAnswer, false, 5_010);
    assert_eq!(story.health(false, 5_010).cause, Some(Cause::NoAnswer));
}

#[test]
fn another_secret_at_one_of_several_addresses_counts_only_if_the_member_runs() {
    let mut story = Story::new();
    story.fail(Cause::NoAnswer, true, 10);
    assert_eq!(story.health(false, 10).cause, Some(Cause::NoAnswer));
    story.hear(15);
    story.fail(Cause::NoAnswer, true, 30);
    assert_eq!(story.health(false, 30).cause, Some(Cause::Stranger));
}

#[test]
fn refused_probes_suggest_a_twin_only_to_a_node_without_connections() {
    let mut story = Story::new();
    story.outages.on_probed(ADDRESS, Some(Cause::LocalSameName), story.at(1));
    assert!(story.outages.is_displaced(story.at(2)));
    story.connect(1, 3);
    assert!(!story.outages.is_displaced(story.at(3)));
    story.outages.on_probed("10.0.0.3:7000", Some(Cause::LocalSameName), story.at(4));
    assert!(!story.outages.is_displaced(story.at(4)));
    // A member's own word counts in any case.
    story.fail(Cause::LocalSameName, false, 5);
    assert!(story.outages.is_displaced(story.at(5)));
}

#[test]
fn a_run_that_keeps_losing_against_another_has_the_same_name() {
    let mut story = Story::new();
    story.connect(1, 0);
    story.connect(2, 100);
    story.refuse(1, 105);
    assert_eq!(story.health(true, 105).cause, None);
    story.refuse(1, 115);
    let cause = Cause::SameName(["host-2".into(), "host-1".into()]);
    assert_eq!(story.health(true, 116).cause, Some(cause));
    assert_eq!(story.health(true, 175).cause, None, "one of the two has stopped");
}

#[test]
fn a_large_cluster_passes_on_what_other_members_report() {
    let mut story = Story::new();
    story.connect(1, 0);
    story.close(0, Cause::Stopped, 10);
    story.is_sparse = true;
    let last_worked = Some(story.at(4_999));
    assert_eq!(story.health(false, 5_000), Health { last_worked, ..Health::default() });
    story.member.is_down = true;
    let expected = Health { cause: Some(Cause::Reported), last_worked, outages: 0, version: None };
    assert_eq!(story.health(false, 5_000), expected);
}

#[test]
fn former_members_and_unknown_addresses_take_no_memory() {
    let mut story = Story::new();
    story.fail(Cause::NoAnswer, false, 10);
    story.outages.on_handshake("10.9.9.9:1".parse().unwrap(), story.at(11));
    story.outages.prune(0, |_| false, story.at(20));
    assert_eq!((story.outages.records.len(), story.outages.heard.len()), (1, 1));
    story.outages.prune(0, |_| false, story.at(700));
    assert_eq!((story.outages.records.len(), story.outages.heard.len()), (0, 0));
}

proptest! {
    /// A clock that was set back gives a new run any incarnation. It may lose until the dead connection has timed out.
    #[test]
    fn restarts_never_look_like_two_nodes(
        restarts in prop::collection::vec((0..2 * IDLE_TIMEOUT.as_secs(), 1..30_u64, any::<u32>()), 1..20),
    ) {
        let (mut story, mut second) = (Story::new(), 1);
        for (number, (refused_for, runs_for, clock)) in (0..).zip(restarts) {
            let incarnation = u64::from(clock) << 8 | number;
            for _ in 0..refused_for {
                story.refuse(incarnation, second);
                prop_assert_eq!(story.health(true, second).cause, None);
                second += 1;
            }
            story.connect(incarnation, second);
            prop_assert_eq!(story.health(true, second).cause, None);
            second += runs_for;
        }
    }
}

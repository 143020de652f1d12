use super::*;
use crate::model::random::Random;
use crate::model::seeds::for_seeds;

fn member(name: &str, number: u64) -> Member {
    let key = Key([name.as_bytes()[0]; 32]);
    Member::new(name.into(), NodeId(number), key, Vec::new())
}

fn list(names: &[(&str, u64)]) -> Members {
    let all: Vec<Member> = names.iter().map(|&(name, number)| member(name, number)).collect();
    Members::new(all[0].clone(), all, Instant::now())
}

fn records(members: &Members) -> Vec<Member> {
    members.records().cloned().collect()
}

#[test]
fn the_highest_version_wins_and_goes_on_to_others() {
    let now = Instant::now();
    let mut a = list(&[("a", 1), ("b", 2)]);
    let moved = Member { version: 2, addresses: vec!["b:2".to_owned()], ..member("b", 2) };
    assert_eq!(a.learn(moved.clone(), now), Learned::News(moved.clone()));
    assert_eq!(a.learn(moved.clone(), now), Learned::Nothing);
    assert_eq!(a.learn(member("b", 2), now), Learned::Less(moved));
}

#[test]
fn lists_become_equal_whatever_the_order() {
    let now = Instant::now();
    // Two members have removed c at the same time, and a third one knows its new address.
    let gone = Member { version: 2, has_left: true, ..member("c", 3) };
    let moved = Member { version: 2, addresses: vec!["c:3".to_owned()], ..member("c", 3) };
    let (mut a, mut b) = (list(&[("a", 1), ("c", 3)]), list(&[("a", 1), ("c", 3)]));
    a.learn(gone.clone(), now);
    a.learn(moved.clone(), now);
    b.learn(moved, now);
    b.learn(gone, now);
    assert_eq!(records(&a), records(&b));
}

#[test]
fn a_member_corrects_wrong_records_of_itself() {
    let now = Instant::now();
    let mut a = list(&[("a", 1)]);
    let wrong = Member { version: 7, has_left: true, ..member("a", 1) };
    let right = Member { version: 8, ..member("a", 1) };
    assert_eq!(a.learn(wrong, now), Learned::News(right.clone()));
    assert_eq!(a.learn(Member { version: 9, ..right }, now), Learned::News(a.me().clone()));
    assert_eq!(a.me().version, 9, "nothing to correct, so it takes the version as it is");
}

#[test]
fn a_member_that_lost_its_data_replaces_its_old_number() {
    let now = Instant::now();
    let mut a = list(&[("a", 1)]);
    a.learn(Member { version: 5, ..member("b", 2) }, now);
    let back = Member { version: 6, former: vec![NodeId(2)], ..member("b", 3) };
    assert_eq!(a.learn_first_hand(member("b", 3), now), Learned::News(back));
    assert_eq!(a.others().map(|other| other.number).collect::<Vec<_>>(), [NodeId(3)]);
    assert_ne!(a.learn(member("c", 2), now), Learned::Refused, "the old number is free");
}

#[test]
fn two_members_cannot_have_the_same_number() {
    let mut a = list(&[("a", 1), ("b", 2)]);
    assert_eq!(a.learn(member("c", 2), Instant::now()), Learned::Refused);
    assert_eq!(a.learn(member("c", 1), Instant::now()), Learned::Refused);
}

#[test]
fn a_restart_with_the_same_record_is_no_news() {
    let mut stored = records(&list(&[("a", 1), ("b", 2)]));
    stored[0].version = 5;
    let stored = decode(encode(&stored).into()).unwrap().0;
    let a = Members::new(member("a", 1), stored.clone(), Instant::now());
    assert_eq!(records(&a), stored);
}

#[test]
fn an_unreachable_member_is_removed_after_a_day_and_forgotten_after_a_month() {
    let start = Instant::now();
    let mut a = list(&[("a", 1), ("b", 2), ("c", 3)]);
    a.set_connected(NodeId(3), true, start);
    assert_eq!(a.expire(start + REMOVED_AFTER / 2), []);
    let removed = start + REMOVED_AFTER * 2;
    let gone = Member { version: 2, has_left: true, ..member("b", 2) };
    assert_eq!(a.expire(removed), [gone]);
    assert_eq!(a.others().map(|other| &*other.name).collect::<Vec<_>>(), ["c"]);
    assert_eq!(a.expire(removed + FORGOTTEN_AFTER), []);
    assert_eq!(records(&a), [member("a", 1), member("c", 3)]);
}

#[test]
fn a_connection_ends_even_if_news_of_its_member_comes_first() {
    let start = Instant::now();
    let mut a = list(&[("a", 1), ("b", 2), ("c", 3)]);
    [2, 3].into_iter().for_each(|number| a.set_connected(NodeId(number), true, start));
    // b has lost its data, and c has left.
    a.learn(Member { version: 2, ..member("b", 4) }, start);
    a.learn(Member { version: 2, has_left: true, ..member("c", 3) }, start);
    [2, 3].into_iter().for_each(|number| a.set_connected(NodeId(number), false, start));
    let status = a.status().map(|status| (&*status.member.name, status.is_connected));
    assert_eq!(status.collect::<Vec<_>>(), [("a", true), ("b", false)]);
    a.expire(start + FORGOTTEN_AFTER);
    assert!(records(&a).iter().all(|member| member.name != "c"));
}

#[test]
fn a_full_list_refuses_newcomers_until_a_member_leaves() {
    let now = Instant::now();
    let mut a = list(&[("a", 1)]);
    for number in 2..=MEMBERS_MAX as u64 {
        let newcomer = Member { name: number.to_string(), ..member("b", number) };
        assert!(matches!(a.learn(newcomer, now), Learned::News(_)));
    }
    assert_eq!(a.learn(member("b", 0), now), Learned::Refused);
    // Members that have left take no room from a new one.
    a.remove(|it| it.member.name == "7", now);
    assert!(matches!(a.learn(member("b", 0), now), Learned::News(_)));
    assert_eq!((a.count(), a.records().count()), (MEMBERS_MAX, MEMBERS_MAX));
}

#[test]
fn an_absence_adds_up_across_restarts() {
    let (mut a, mut now) = (list(&[("a", 1), ("b", 2)]), Instant::now());
    for removed in [0, 0, 1] {
        now += 9 * HOUR;
        let (stored, absences) = decode(a.encode(now)).unwrap();
        a = Members::new(member("a", 1), stored, now);
        a.resume(&absences);
        assert_eq!(a.expire(now).len(), removed);
    }
}

fn zoned(name: &str, number: u64, zone: &str) -> Member {
    member(name, number).in_zone(zone.parse().ok())
}

/// The record as an earlier release has stored it.
fn stripped(member: Member) -> Member {
    Member { placement: Default::default(), ..member }
}

fn zone_of(members: &Members, number: u64) -> &str {
    members.zone_of(NodeId(number)).map_or("", |zone| zone.as_str())
}

#[test]
fn a_record_from_an_earlier_release_neither_removes_a_zone_nor_starts_a_dispute() {
    let now = Instant::now();
    let mut a = Members::new(zoned("a", 1, "eu"), vec![zoned("b", 2, "us")], now);
    let mut old = Members::new(member("a", 1), vec![member("b", 2)], now);
    assert_eq!(a.hash(), old.hash());
    for record in records(&old) {
        assert_eq!(a.learn(record, now), Learned::Nothing);
    }
    let down = Member { is_down: true, ..member("b", 2) };
    a.learn(down.clone(), now);
    old.learn(down, now);
    assert_eq!((zone_of(&a, 1), zone_of(&a, 2), a.hash()), ("eu", "us", old.hash()));
}

#[test]
fn zones_converge_whatever_the_order_of_whole_and_stripped_records() {
    let now = Instant::now();
    let first = zoned("b", 2, "us");
    let placement = zoned("b", 2, "eu").placement.over(&first.placement);
    let moved = Member { version: 2, placement, ..first.clone() };
    let all = [first, moved.clone(), stripped(Member { version: 3, ..moved.clone() })];
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        let mut a = list(&[("a", 1)]);
        for at in order {
            a.learn(all[at].clone(), now);
        }
        assert_eq!(a.get("b"), Some(&Member { version: 3, ..moved.clone() }), "{order:?}");
    }
}

#[test]
fn a_member_changes_its_zone_with_or_without_its_data() {
    let now = Instant::now();
    let (mut a, mut stored) = (list(&[("a", 1)]), Vec::new());
    for (zone, keeps_data) in [("us", true), ("eu", true), ("", true), ("us", false), ("eu", false)]
    {
        let mut b =
            Members::new(zoned("b", 2, zone), if keeps_data { stored } else { vec![] }, now);
        a.learn_first_hand(b.me().clone(), now);
        b.learn(a.get("b").unwrap().clone(), now);
        assert_eq!((zone_of(&a, 2), a.get("b")), (zone, Some(b.me())));
        stored = decode(b.encode(now)).unwrap().0;
    }
}

#[test]
fn a_member_corrects_a_wrong_zone_of_itself() {
    let now = Instant::now();
    let mut a = Members::new(zoned("a", 1, "eu"), Vec::new(), now);
    let mut b = Members::new(member("b", 2), vec![zoned("a", 1, "us")], now);
    let Learned::News(right) = a.learn(zoned("a", 1, "us"), now) else { panic!("no correction") };
    b.learn(right, now);
    assert_eq!((zone_of(&a, 1), zone_of(&b, 1)), ("eu", "eu"));
}

#[test]
fn zones_shape_the_tree_only_up_to_a_limit() {
    let now = Instant::now();
    assert_eq!(Members::new(zoned("a", 1, ""), Vec::new(), now).zoning(), Zoning::Unused);
    let mut a = Members::new(zoned("a", 1, "eu"), vec![zoned("b", 2, "us")], now);
    a.set_connected(NodeId(2), true, now);
    assert_eq!(a.zoning(), Zoning::Active);
    for number in 3..=65 {
        assert_eq!(a.zoning(), Zoning::Active);
        a.learn(zoned(&format!("n{number}"), number, &number.to_string()), now);
    }
    assert_eq!(a.zoning(), Zoning::TooMany);
}

/// A record of one of four members, from few enough values that records often collide.
fn any_record(random: &mut Random) -> Member {
    let at = random.below(4);
    let name = ["a", "b", "c", "d"][at as usize];
    // The first member is the list's own node, whose earlier number is 5. Others may claim any number.
    let number = if at == 0 { [1, 5][random.below(2) as usize] } else { 1 + random.below(8) };
    let mut record = zoned(name, number.into(), ["", "eu", "us"][random.below(3) as usize]);
    record.placement.revision += u64::from(random.below(3));
    record.version += u64::from(random.below(6));
    record.addresses.extend(random.chance(2).then(|| format!("{name}:1")));
    (record.has_left, record.is_down) = (random.chance(4), random.chance(4));
    if random.chance(4) { stripped(record) } else { record }
}

/// Takes in a record, and checks that the outcome says what has happened.
fn learn_checked(list: &mut Members, record: Member, now: Instant) {
    let (before, is_news) = (records(list), list.is_news(&record));
    let (name, known) = (record.name.clone(), list.get(&record.name).cloned());
    let outcome = list.learn(record.clone(), now);
    let is_changed = records(list) != before;
    assert!(is_news || !is_changed, "the host wouldn't have checked {record:?}");
    match outcome {
        Learned::News(news) => {
            assert_eq!(list.get(&name), Some(&news));
            assert!(Some(&news) > known.as_ref() && news.placement >= record.placement);
            assert!(stripped(news) >= stripped(record), "the sender would reject the news");
        }
        Learned::Less(answer) => {
            assert!(!is_changed && Some(&answer) == known.as_ref());
            assert!(stripped(answer) > stripped(record));
        }
        Learned::Nothing => {
            assert!(!is_changed);
            assert!(known.map_or(record.has_left, |it| stripped(it) == stripped(record)));
        }
        Learned::Refused => {
            let record = known.into_iter().chain([record]).max().unwrap();
            assert!(!is_changed && !record.has_left);
            assert!(
                list.status().any(|it| it.member.number == record.number && it.member.name != name)
            );
        }
    }
}

#[test]
fn a_list_stays_consistent_and_announces_each_change_whatever_it_hears() {
    let numbered = |list: &Members| {
        let all = list.status().map(|it| it.member);
        BTreeSet::from_iter(all.map(|it| (it.number, it.version, it.is_down)))
    };
    let placed = |list: &Members| {
        let all = list.status().map(|it| it.member).filter(|it| it.placement.revision > 0);
        BTreeSet::from_iter(all.map(|it| (it.number, it.placement.revision, it.zone().cloned())))
    };
    for_seeds(0..100, |seed| {
        let (mut random, mut now) = (Random(hash(seed, 0)), Instant::now());
        let me = zoned("a", 1, "eu");
        let mut list = Members::new(me.clone(), Vec::new(), now);
        let mut was_planned = false;
        for _ in 0..30 {
            let (before, changes, count) = (records(&list), list.changes(), list.count());
            let hashed = ((list.hash(), numbered(&list)), (list.zones_hash(), placed(&list)));
            let record = any_record(&mut random);
            match random.below(10) {
                0 => list.mark_down(&[record.key].into()),
                1 => {
                    was_planned |= !list.remove(|it| it.member.name == record.name, now).is_empty()
                }
                2 => {
                    now += REMOVED_AFTER * 2 / 3;
                    let is_due = |it: &Status<'_>| !it.is_up && now - it.since > REMOVED_AFTER;
                    let due = list.status().filter(is_due).count();
                    assert_eq!(list.expire(now).len(), due, "seed {seed}");
                    was_planned &= due == 0;
                }
                _ => {
                    let is_listed = list.contains(record.number);
                    learn_checked(&mut list, record.clone(), now);
                    let has_left = list.get(&record.name).is_some_and(|it| it.has_left);
                    was_planned |= has_left && list.count() < count;
                    // A removal under a stale number says nothing about how the member went.
                    if has_left && !(is_listed && list.count() < count) {
                        was_planned = list.was_departure_planned;
                    }
                }
            }
            let (version, placement) = (list.me().version, list.me().placement.clone());
            assert_eq!(*list.me(), Member { version, placement, ..me.clone() }, "seed {seed}");
            assert_eq!(list.me().zone(), me.zone(), "seed {seed}");
            assert!(records(&list) == before || list.changes() > changes, "seed {seed}");
            assert_eq!(decode(list.encode(now)).unwrap().0, records(&list), "seed {seed}");
            assert_eq!(list.hash() == hashed.0.0, numbered(&list) == hashed.0.1, "seed {seed}");
            assert_eq!(list.zones_hash() == hashed.1.0, placed(&list) == hashed.1.1, "seed {seed}");
            assert_eq!(list.is_left_alone(), was_planned && list.count() == 1, "seed {seed}");
            assert_eq!(list.count(), list.status().count(), "seed {seed}");
            for number in (1..=8).map(NodeId) {
                let owner = list.status().map(|it| it.member).find(|it| it.number == number);
                assert_eq!(list.contains(number), owner.is_some(), "seed {seed}");
                assert_eq!(list.zone_of(number), owner.and_then(Member::zone), "seed {seed}");
                let last = owner.or(list.records().find(|it| it.number == number));
                assert_eq!(list.name_of(number), last.map(|it| &*it.name), "seed {seed}");
            }
        }
    });
}

use super::*;
use crate::model::random::Random;
use crate::model::seeds::for_seeds;

fn id(origin: u64, incarnation: u64, sequence: u64) -> RumorId {
    RumorId { origin: NodeId(origin), incarnation, sequence }
}

#[test]
fn checkpoints_stay_few_and_near_whichever_messages_go() {
    let (mut random, mut origins) = (Random(1), Origins::default());
    let mut messages = Vec::new();
    for number in 1..=5_000 {
        let message = (Position(number), id(random.below(2).into(), 1, number));
        origins.add(message.0, message.1);
        messages.push(message);
        if random.chance(2) || number > 4_000 && random.chance(2) {
            let (position, id) = messages.remove(random.below(messages.len() as u32) as usize);
            origins.remove(position, id);
        }
        let checkpoints = origins.live.as_ref().map_or(0, |live| live.checkpoints.len());
        assert!(checkpoints <= 2 + 2 * messages.len() / CHECKPOINT_EVERY);
    }
    for read in (0..messages.len()).step_by(37) {
        let progress = Progress::from_iter((0..2).map(|it| id(it, 1, messages[read].0.0)));
        let upto = origins.covered_upto(&progress);
        let skipped = messages.partition_point(|(position, _)| *position <= upto);
        assert!((read.saturating_sub(CHECKPOINT_EVERY)..=read + 1).contains(&skipped));
    }
    for (position, id) in messages {
        origins.remove(position, id);
    }
    assert!(origins.live.is_none());
}

/// Three publishers take turns at random. They restart now and then, and one falls silent early.
fn random_messages(random: &mut Random) -> Vec<(Position, RumorId)> {
    let mut lasts = [0, 1, 2].map(|origin| id(origin, 1, 0));
    let messages = (1..=300).map(|position| {
        let last = &mut lasts[random.below(if position < 40 { 3 } else { 2 }) as usize];
        if random.chance(40) && last.incarnation < STREAMS_MAX as u64 {
            *last = id(last.origin.0, last.incarnation + 1, 0);
        }
        last.sequence += 1;
        (Position(position), *last)
    });
    messages.collect()
}

#[test]
fn a_cut_leaves_the_same_as_removing_each_message() {
    for_seeds(1..=200, |seed| {
        let mut random = Random(seed);
        let messages = random_messages(&mut random);
        let [mut cut, mut walked] = [(); 2].map(|()| Origins::default());
        let (expired, rest) = messages.split_at(random.below(100) as usize);
        for origins in [&mut cut, &mut walked] {
            messages.iter().for_each(|&(position, id)| _ = origins.add(position, id));
            expired.iter().for_each(|&(position, id)| origins.remove(position, id));
        }

        let end = cut.cut_before(Position(150 + u64::from(random.below(200)))).unwrap();
        let (front, later) = rest.split_at(rest.partition_point(|it| it.0 <= end));
        cut.remove_upto(end, later.iter().map(|it| it.1));
        front.iter().for_each(|&(position, id)| walked.remove(position, id));
        assert_eq!(cut.removed, walked.removed, "seed {seed}");
        assert!(cut.last_live().eq(walked.last_live()), "seed {seed}");

        later.iter().for_each(|&(position, id)| cut.remove(position, id));
        assert!(cut.live.is_none(), "seed {seed}");
    });
}

#[test]
fn no_cut_turns_a_released_message_into_a_loss() {
    let mut origins = Origins::default();
    for number in 1..=100 {
        origins.add(Position(number), id(1, 1, number));
    }
    let cut = origins.cut_before(Position::END).unwrap();
    origins.release(cut, id(1, 1, cut.0));
    assert_eq!(origins.cut_before(Position::END), None);
}

#[test]
fn a_topic_remembers_only_the_last_publishers_and_streams_that_are_gone() {
    let (mut origins, mut position) = (Origins::default(), Position::START);
    for id in (1..=20).flat_map(|origin| (1..=12).map(move |it| id(origin, it, 1))) {
        position = position.next();
        origins.add(position, id);
        origins.remove(position, id);
    }
    assert_eq!(origins.forget_spent(), [1, 2, 3, 4].map(|origin| id(origin, 12, 1)));
    assert_eq!(origins.removed.len(), SPENT_MAX * STREAMS_MAX);
    assert_eq!(origins.last_ids().max(), Some(id(20, 12, 1)));
}

#[test]
fn no_cut_overlooks_a_stream_whose_last_message_came_late() {
    let mut origins = Origins::default();
    for number in 1..=100 {
        origins.add(Position(number), id(1, if number <= 10 { 1 } else { 2 }, number));
    }
    assert!(origins.cut_before(Position::END).is_some());
    origins.add(Position(101), id(1, 1, 11));
    assert_eq!(origins.cut_before(Position::END), None);
}

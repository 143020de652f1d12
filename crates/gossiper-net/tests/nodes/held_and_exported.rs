//! Held keys, export, and import.

mod file;

use gossiper_net::{Export, ExportEntry, ImportError, ImportOptions};

use super::*;

const HOUR: Duration = Duration::from_secs(3_600);

#[tokio::test]
async fn a_held_key_is_renewed_until_it_is_released_or_dropped() {
    let a = Node::start("a", builder("a", None), None).await;
    let b = Node::start("b", builder("b", None), Some(&a)).await;
    let (workers, seen) = (a.gossiper.topic("workers"), b.gossiper.topic("workers"));
    let ttl = Duration::from_millis(300);
    let hold = workers.hold("w1", "here", ttl).await.unwrap();
    // On a busy machine, each of these values may expire before a subscriber reads it.
    a.wait("renewals", async |a| a.gossiper.stats().await.unwrap().published >= 5).await;
    assert!(hold.error().is_none());
    hold.release().await.unwrap();
    assert_eq!(workers.get("w1").unwrap(), None);
    let last = workers.newest(None).unwrap().next().unwrap().unwrap();
    assert!(last.lifetime == Some(Duration::ZERO) || last.time.elapsed().unwrap() >= ttl);

    let hold = workers.hold("w2", "here", HOUR).await.unwrap();
    b.wait("the key", async |_| seen.get("w2").unwrap().is_some()).await;
    let held = seen.entry("w2").unwrap().unwrap();
    assert_eq!((&held.payload[..], held.lifetime), (&b"here"[..], Some(HOUR)));
    drop(hold);
    b.wait("its removal", async |_| seen.get("w2").unwrap().is_none()).await;
}

#[tokio::test]
async fn a_release_leaves_the_value_of_a_successor() {
    let node = Node::start("a", builder("a", None), None).await;
    let workers = node.gossiper.topic("workers");
    let hold = workers.hold("w", "old", HOUR).await.unwrap();
    workers.set("w", "new").await.unwrap();
    hold.release().await.unwrap();
    assert_eq!(workers.get("w").unwrap().unwrap(), "new");
    assert!(matches!(workers.hold("", "v", HOUR).await, Err(PublishError::InvalidKey)));
}

#[tokio::test]
async fn a_dropped_hold_leaves_the_key_of_a_successor_whose_write_is_still_queued() {
    let node = Node::start("a", builder("a", None), None).await;
    let players = node.gossiper.topic("players");
    for player in 0..20 {
        let key = format!("player{player}");
        let old = players.hold(&key, "old session", HOUR).await.unwrap();
        // `release` is a drop that says when the removal has ended.
        let (released, new) =
            tokio::join!(biased; old.release(), players.hold(&key, "new session", HOUR));
        released.unwrap();
        assert_eq!(players.get(&key).unwrap().unwrap(), "new session");
        new.unwrap().release().await.unwrap();
        assert_eq!(players.get(&key).unwrap(), None);
    }
}

#[tokio::test]
async fn an_import_restores_an_export() {
    let node = Node::start("a", builder("a", None), None).await;
    let (from, to) = (node.gossiper.topic("from"), node.gossiper.topic("to"));
    from.set("a/", &b"\xff\0"[..]).await.unwrap();
    from.set_for("a/ttl", "v", HOUR).await.unwrap();
    from.set("b", "left out").await.unwrap();
    to.set("a/extra", "v").await.unwrap();
    let file = Export::parse(from.export("a/").unwrap().to_string().as_bytes()).unwrap();
    let (before, prune) = (to.export("").unwrap(), ImportOptions::default().prune(true));

    let plan = to.import(&file, prune.clone().dry_run(true)).await.unwrap();
    let large = ExportEntry::new("large", vec![0; 2 << 20], None);
    let flawed = Export::from_iter(file.entries().iter().cloned().chain([large]));
    assert!(matches!(to.import(&flawed, prune.clone()).await, Err(ImportError::Key { .. })));
    assert_eq!((plan.steps.len(), to.export("").unwrap()), (3, before));

    assert_eq!(to.import(&file, prune).await.unwrap(), plan);
    let expected =
        [ExportEntry::new("a/", &b"\xff\0"[..], None), ExportEntry::new("a/ttl", "v", Some(HOUR))];
    assert_eq!(to.export("").unwrap().entries(), expected);
}

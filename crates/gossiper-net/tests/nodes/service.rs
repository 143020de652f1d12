//! The service of `examples/service.rs`, which the crate's guide follows.

#[path = "../../examples/service.rs"]
#[allow(dead_code, reason = "the tests don't use the example's terminal")]
mod example;

use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;

use gossiper_net::{Cause, Currency, HandOverError};
use tokio::sync::oneshot;

use self::example::{Service, Settings};
use super::*;

const CHOSEN: Settings = Settings { page_size: 50 };

fn any_port() -> SocketAddr {
    "127.0.0.1:0".parse().unwrap()
}

fn address_of(service: &Service) -> Address {
    let mut members = service.node.members().into_iter();
    let me = members.find(|member| member.name == service.node.name()).unwrap();
    Address::any(&me.addresses[0]).unwrap()
}

async fn until(what: &str, is_so: impl AsyncFn() -> bool) {
    let waiting = async {
        while !is_so().await {
            sleep(Duration::from_millis(20)).await;
        }
    };
    assert!(timeout(PATIENCE, waiting).await.is_ok(), "waited too long for {what}");
}

/// Starts a replica with the running ones as its seeds, and waits until it is ready.
async fn ready(name: &str, running: &[Arc<Service>]) -> Arc<Service> {
    let seeds = running.iter().map(|service| address_of(service)).collect();
    let service = Service::start(name, secret(), any_port(), seeds).await.unwrap();
    until("readiness", async || service.check_ready().is_ok()).await;
    service
}

/// The row that a replica returns while the database has `stored`.
async fn row(service: &Service, key: &str, stored: &str) -> String {
    service.row(key, async { Ok(stored.to_owned()) }).await.unwrap()
}

#[tokio::test]
async fn a_change_at_one_replica_invalidates_the_row_at_all() {
    let a = ready("a", &[]).await;
    let b = ready("b", std::slice::from_ref(&a)).await;
    for service in [&a, &b] {
        assert_eq!(row(service, "tea", "old").await, "old");
        assert_eq!(row(service, "tea", "new").await, "old", "the row is cached");
    }
    a.invalidate("tea").await.unwrap();
    assert_eq!(row(&a, "tea", "new").await, "new");
    until("the invalidation", async || row(&b, "tea", "new").await == "new").await;
}

#[tokio::test]
async fn a_load_that_an_invalidation_overtakes_is_not_cached() {
    let service = ready("a", &[]).await;
    let (finish, finished) = oneshot::channel();
    let slow = service.row("tea", async { Ok(finished.await?) });
    let change = async {
        service.invalidate("tea").await.unwrap();
        finish.send("old".to_owned()).unwrap();
    };
    assert_eq!(tokio::join!(biased; slow, change).0.unwrap(), "old");
    assert_eq!(row(&service, "tea", "new").await, "new");
}

#[tokio::test]
async fn a_new_replica_has_the_history_before_it_is_ready_and_writes_no_default() {
    let a = ready("a", &[]).await;
    let invalidations = a.node.topic("invalidations");
    Vec::from_iter((0..2_000).map(|_| invalidations.send("tea").unwrap()))
        .pop()
        .unwrap()
        .await
        .unwrap();
    let b = ready("b", std::slice::from_ref(&a)).await;
    assert_eq!(b.node.topic("invalidations").newest(None).unwrap().count(), 2_000);
    assert_eq!(b.settings().unwrap(), Settings { page_size: 20 });
    assert_eq!(b.node.stats().await.unwrap().published, 0);
}

#[tokio::test]
async fn a_replica_starts_while_its_peer_is_down_and_stays_ready_once_it_has_been_current() {
    let folder = tempdir().unwrap();
    let peer = Node::start("a", builder("a", Some(folder.path())), None).await;
    peer.gossiper.topic("config").set("settings", r#"{"page_size":50}"#).await.unwrap();
    peer.stop().await;

    let reserved = UdpSocket::bind(any_port()).unwrap();
    let host = reserved.local_addr().unwrap();
    let seeds = vec![Address::any(&host.to_string()).unwrap()];
    let service = Service::start("b", secret(), any_port(), seeds).await.unwrap();
    until("the silent seed", async || !service.node.silent_seeds().is_empty()).await;
    assert!(service.settings().unwrap_err().to_string().contains(&host.to_string()));

    drop(reserved);
    let peer = builder("a", Some(folder.path())).start(secret(), host, []).await.unwrap();
    until("readiness", async || service.check_ready().is_ok()).await;
    assert_eq!(service.settings().unwrap(), CHOSEN);

    peer.shutdown().await;
    until("isolation", async || service.node.status().state == Currency::Isolated).await;
    assert_eq!(service.settings().unwrap(), CHOSEN);
}

/// Checks that a replica with a wrong secret refuses everything once `has_given_up` is true of its node.
async fn with_a_wrong_secret(has_given_up: impl Fn(&Gossiper) -> bool) {
    let a = ready("a", &[]).await;
    a.set_settings(&CHOSEN).await.unwrap();
    let b =
        Service::start("b", Secret::generate(), any_port(), vec![address_of(&a)]).await.unwrap();
    until("the refusal", async || has_given_up(&b.node)).await;
    // A service that waited only for this call would be ready by the end of the next one.
    for _ in 0..2 {
        assert_eq!(b.node.caught_up().await, Ok(Vec::new()));
    }
    assert!(b.check_ready().is_err() && b.settings().is_err());
    assert!(b.set_settings(&Settings { page_size: 1 }).await.is_err());
    assert_eq!(b.node.stats().await.unwrap().published, 0);
    assert!(
        b.stop(PATIENCE)
            .await
            .unwrap_err()
            .to_string()
            .ends_with(&HandOverError::Alone.to_string())
    );
}

#[tokio::test]
async fn a_replica_with_a_wrong_secret_is_not_ready() {
    with_a_wrong_secret(|node| node.failing_seeds().into_values().eq([Some(Cause::Stranger)]))
        .await;
}

#[tokio::test]
#[ignore = "waits for the 30 seconds after which reads fail; .ci/slow runs it"]
async fn slow_a_replica_with_a_wrong_secret_is_not_ready_when_its_node_stops_waiting() {
    with_a_wrong_secret(|node| {
        node.status().has_values
            && node
                .topic("config")
                .get("settings")
                .is_err_and(|error| gossiper_net::NeverCurrent::of(&error).is_some())
    })
    .await;
}

#[tokio::test]
async fn replicas_that_leave_before_the_node_with_a_folder_stops_are_no_members_afterwards() {
    let folder = tempdir().unwrap();
    let start_keeper = || builder("keeper", Some(folder.path())).start(secret(), any_port(), []);
    let keeper = start_keeper().await.unwrap();
    let seed = Address::any(&keeper.members()[0].addresses[0]).unwrap();
    let start = |name| Service::start(name, secret(), any_port(), vec![seed.clone()]);
    let (a, b) = (start("a").await.unwrap(), start("b").await.unwrap());
    until("readiness", async || a.check_ready().is_ok() && b.check_ready().is_ok()).await;
    a.set_settings(&CHOSEN).await.unwrap();

    let stopped = tokio::join!(a.stop(PATIENCE), b.stop(PATIENCE));
    stopped.0.and(stopped.1).unwrap();
    // `leave` waits only three seconds for its peers, and a busy machine can take longer.
    until("the departures", async || keeper.members().len() == 1).await;
    keeper.shutdown().await;

    let keeper = start_keeper().await.unwrap();
    assert_eq!(Vec::from_iter(keeper.members().into_iter().map(|member| member.name)), ["keeper"]);
    assert!(keeper.topic("config").get("settings").unwrap().is_some());
}

#[tokio::test]
async fn forgetting_the_replicas_that_have_stopped_last_ends_the_isolation() {
    let folder = tempdir().unwrap();
    let start_keeper = || builder("keeper", Some(folder.path())).start(secret(), any_port(), []);
    let keeper = start_keeper().await.unwrap();
    let seed = Address::any(&keeper.members()[0].addresses[0]).unwrap();
    let replica = Service::start("a", secret(), any_port(), vec![seed]).await.unwrap();
    until("readiness", async || replica.check_ready().is_ok()).await;
    keeper.shutdown().await;
    replica.node.leave().await;

    let keeper = start_keeper().await.unwrap();
    until("isolation", async || keeper.status().state == Currency::Isolated).await;
    keeper.forget("a").unwrap();
    until("the end of the isolation", async || keeper.status().state == Currency::CaughtUp).await;
}

#[tokio::test]
async fn the_setting_survives_three_rolling_deployments_with_new_names() {
    let mut running = Vec::new();
    for replica in 0..2 {
        running.push(ready(&format!("v0-{replica}"), &running).await);
    }
    running[0].set_settings(&CHOSEN).await.unwrap();
    until("the setting", async || running[1].settings().unwrap() == CHOSEN).await;
    for deployment in 1..=3 {
        for replica in 0..2 {
            let new = ready(&format!("v{deployment}-{replica}"), &running).await;
            assert_eq!(new.settings().unwrap(), CHOSEN);
            running.push(new);
            running.remove(0).stop(PATIENCE).await.unwrap();
        }
    }
    for service in &running {
        let is_current =
            |it: gossiper_net::Status| (it.state, it.members) == (Currency::CaughtUp, 2);
        until("the end of the old names", async || is_current(service.node.status())).await;
    }
}

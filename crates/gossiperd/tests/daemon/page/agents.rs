//! Stages and dead agents on the page.

use super::{open, set};
use crate::commands::sync::Agent;
use crate::support::{Cluster, TOKEN};

#[test]
fn agents_are_listed_by_stage_and_a_killed_one_is_in_trouble() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    node.api.expect(200, "PUT /v1/topics/t/keys/site", "1");
    let mut canary = Agent::new(&cluster, "web1", &[&node], &["--stage=pilot", "--dead-after=2s"]);
    let flags = ["--stage=fleet", "--after=pilot", "--soak=1h"];
    let _fleet = Agent::new(&cluster, "web2", &[&node], &flags);
    let Some(mut page) = open(&cluster, &node) else { return };
    page.wait_for(
        "#agent-list [data-key=web2]",
        "held: the stage pilot hasn't been healthy for 1h",
    );
    page.wait_for("#agent-list li:first-child", "Stage pilot1 of 1 agent done");
    page.wait_for("#agent-list [data-key='/fleet/revision']", "differs in site (added)");
    page.wait_for("#rollout", "The stage fleet is held: the stage pilot hasn't been healthy");
    page.wait_for("#verdict.up", "a is the only node");
    canary.kill();
    page.wait_for(
        "#verdict.trouble",
        "The rollout of t is blockedIn the topic t, the agent web1 is dead.",
    );
    let remedy = format!("gossiperd remove --url {} t.applied web1", node.api.url());
    page.wait_for("#rollout .remedy code", &remedy);
    page.wait_for("#agent-list [data-key=web1]:has(.trouble)", "has no heartbeat");
    assert_eq!(page.printed(), [""; 0]);
}

#[test]
fn a_token_that_reads_only_the_topic_sees_its_rollout_blocked() {
    let cluster = Cluster::new();
    cluster.write("token", &format!("token {TOKEN}\nadmin >\ntoken guest\nread t u"));
    cluster.write("agent-token", TOKEN);
    let node = cluster.node("a", &["--token-file", &cluster.path("token")]);
    set(&node, "bad");
    node.api.publish("u", "other");
    let flags = ["--check=false", "--token-file=agent-token"];
    let _agent = Agent::new(&cluster, "web1", &[&node], &flags);
    let Some(mut page) = open(&cluster, &node) else { return };
    page.submit("#token", "guest");
    page.wait_for("#verdict.trouble", "In the topic t, an agent has rejected site.");

    page.press("#topic-list [data-key=u] button");
    page.wait_for("#messages", "other");
    page.press("#verdict.trouble a");
    page.wait_for("#topic-name", "t");
    page.wait_for("#rollout", "The rollout is blocked, because an agent has rejected site");
    page.wait_for("#rollout", "this token lacks `read t.applied`");
}

#[test]
fn an_agent_that_still_has_a_removed_file_lags() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    node.api.expect(200, "PUT /v1/topics/t/keys/old", "1");
    node.api.expect(200, "PUT /v1/topics/t/keys/site", "1");
    let mut agent = Agent::new(&cluster, "web", &[&node], &["--dead-after=1h"]);
    let Some(mut page) = open(&cluster, &node) else { return };
    page.wait_for("#agent-list [data-key=web]:has(.up)", "has applied the values above");
    // One overview seems to take a minute, as if a machine had stalled.
    page.eval(
        "const [ask, now] = [fetch, performance.now.bind(performance)];
        new Promise((resolve) => window.fetch = async (url, options) => {
            const answer = await ask(url, options);
            if (url.pathname.endsWith('/rollout')) {
                [window.fetch, performance.now] = [ask, () => now() + 60000];
                resolve();
            }
            return answer;
        })",
    );
    agent.kill();
    node.api.expect(200, "DELETE /v1/topics/t/keys/old", "");
    page.wait_for("#agent-list [data-key=web]", "lagging: it hasn't applied the change of old");
    assert_eq!(page.printed(), [""; 0]);
}

//! The stages of the manual, on three nginx servers whose nodes can be partitioned.

use std::net::TcpListener;

use super::*;
use crate::network::Network;
use crate::skip::has_programs;

const PAGE: &str = include_str!("../../../../../../../docs/daemon/stages.md");

/// While the file `paused` exists, a probe of the broken site waits. So the test decides what happens
/// between a change and its rollback.
const PAUSE: &str =
    "while [ -e paused ] && grep -qs 500 conf.d/*; do echo >waiting; echo; sleep 0.1; done";

impl Machine {
    /// `kill -9`. nginx goes on.
    fn kill_agent(&mut self) {
        let mut agent = self.processes.pop().unwrap();
        kill_process_group(Pid::from_child(&agent), Signal::KILL).unwrap();
        agent.wait().unwrap();
    }

    fn start_agent(&mut self) {
        self.processes.push(self.agent.spawn().unwrap());
    }

    fn status(&self) -> Option<u16> {
        self.web.call("GET /", "").ok().map(|(status, _)| status)
    }
}

fn wait_until_held(node: &Node, reason: &str) {
    for agent in ["web2", "web3"] {
        wait_until(&format!("{agent} is held: {reason}"), || {
            let report = node.api.get(&format!("/v1/topics/nginx.applied/keys/{agent}"));
            report["rollout"]["held"].as_str().is_some_and(|it| it.contains(reason))
        });
    }
}

#[test]
fn a_value_that_passes_the_check_and_breaks_the_site_stops_at_the_canary() {
    let Some(nginx) = find_program(&["nginx"]).filter(|_| has_programs(&["curl", "pgrep"])) else {
        return;
    };
    let Some(network) = Network::start(3) else { return };
    assert!(Command::new("ip").args(["link", "set", "lo", "up"]).status().unwrap().success());
    let cluster = Cluster::new();
    write_tokens(&cluster);
    let nodes = [1, 2, 3].map(|number| network.node(&cluster, number, &[]));
    nodes.iter().for_each(|node| node.api.wait_for_members(3));

    let scripts = Vec::from_iter(PAGE.lines().filter(|line| line.starts_with("gossiperd sync")));
    let mut machines = [0, 1, 2].map(|at| {
        let script = scripts[at.min(1)]
            .replace("--soak 1m", "--soak 2s")
            .replace("--health '", &format!("--health '{PAUSE}; "));
        let script = format!("exec {script} --health-every 300ms --dead-after 4s --start-grace 1s");
        Machine::new(&cluster, &nginx, &format!("web{}", at + 1), &nodes[at].api.url(), &script)
    });
    nodes.iter().for_each(|node| wait_for_agents(node, "nginx", 3));
    let (set, broken) = (line_of(RECIPE, "gossiperd set"), "location = / { return 500; }\n");
    let store = |node: &Node, text: &str| {
        node.api.expect(200, "PUT /v1/topics/nginx/keys/site.conf", text);
    };
    let assert_fleet_is_untouched = |machines: &[Machine]| {
        for machine in &machines[1..] {
            assert_eq!(
                (machine.read("conf.d/site.conf"), machine.reloads()),
                (site("/", "one"), 1)
            );
            assert_eq!(machine.status(), Some(200));
        }
    };
    cluster.write("site.conf", &site("/", "one"));
    assert_lines(operate(&cluster, &nodes[1], set), &[APPLIED; 3]);

    // `nginx -t` accepts a port that is in use, and so does `nginx -s reload`.
    let busy = TcpListener::bind("127.0.0.1:0").unwrap();
    cluster.write("site.conf", &format!("listen {};\n{broken}", busy.local_addr().unwrap()));
    let held = "fleet   held: the stage canary has failed at web1";
    assert_lines(operate(&cluster, &nodes[1], set), &["Address already in use", held, held]);
    assert_fleet_is_untouched(&machines);
    cluster.write("site.conf", &site("/", "one"));
    assert_lines(operate(&cluster, &nodes[1], set), &[APPLIED; 3]);

    cluster.write("site.conf", broken);
    assert_lines(
        operate(&cluster, &nodes[1], set),
        &["canary  failed: health: curl: (22)", held, held],
    );
    machines[0].wait_until_it_serves("/", "one");
    assert_fleet_is_untouched(&machines);

    // The canary's agent is killed while its site is broken, and so is one of the fleet.
    cluster.write("web1/paused", "");
    store(&nodes[0], broken);
    wait_until("a probe has begun", || machines[0].folder.join("waiting").exists());
    machines[0].kill_agent();
    fs::remove_file(cluster.path("web1/paused")).unwrap();
    assert_eq!(machines[0].status(), Some(500));
    machines[1].kill_agent();
    machines[1].start_agent();
    wait_until_held(&nodes[1], "gossiperd remove nginx.applied web1");

    // It comes back while its node is cut off. No word of it reaches the fleet.
    network.cut(|from, to| (from == 1) != (to == 1));
    machines[0].start_agent();
    machines[0].wait_until_it_serves("/", "one");
    store(&nodes[1], &site("/", "two"));
    wait_until("the node is isolated", || nodes[1].api.connected().len() == 2);
    wait_until_held(&nodes[1], "no heartbeat of web1");
    assert_fleet_is_untouched(&machines);

    network.cut(|_, _| false);
    machines.iter().for_each(|it| it.wait_until_it_serves("/", "two"));
    assert!(machines[1..].iter().all(|it| it.reloads() == 2));

    // Only those who may write the configuration can override the gate.
    machines[0].kill_agent();
    store(&nodes[1], &site("/", "three"));
    wait_until_held(&nodes[1], "no heartbeat of web1");
    let command = line_of(PAGE, "gossiperd override").replace(" --wait-applied", "");
    assert!(!operate(&cluster, &nodes[1], &format!("{command} --token-file agent.token")).0);
    assert!(operate(&cluster, &nodes[1], &command).0);
    machines[1..].iter().for_each(|it| it.wait_until_it_serves("/", "three"));
}

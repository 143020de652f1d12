//! Redis's own programs.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use super::node;
use crate::skip;
use crate::support::{Cluster, Node, Process, TOKEN};

fn command(program: &str, node: &Node, arguments: &str) -> Command {
    let (host, port) = node.redis.split_once(':').unwrap();
    let mut command = Command::new(program);
    command.args(["-h", host, "-p", port, "-a", TOKEN]).args(arguments.split(' '));
    command
}

fn stdout(mut command: Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn redis_cli_and_redis_benchmark_work() {
    if !skip::has_programs(&["redis-cli", "redis-benchmark"]) {
        return;
    }
    let cluster = Cluster::new();
    let node = node(&cluster, &["--token-file", &cluster.path("token")]);
    for protocol in ["-2", "-3"] {
        let cli = |arguments: &str| {
            command("redis-cli", &node, &format!("--no-auth-warning {protocol} {arguments}"))
        };
        let subscribe = cli(&format!("subscribe t{protocol}")).stdout(Stdio::piped()).spawn();
        let mut subscriber = Process(subscribe.unwrap());
        let mut lines =
            BufReader::new(subscriber.0.stdout.take().unwrap()).lines().map(Result::unwrap);
        assert_eq!(lines.nth(2).unwrap(), "1");
        assert_eq!(stdout(cli(&format!("publish t{protocol} hello"))), "1\n");
        assert_eq!(lines.nth(2).unwrap(), "hello");
        assert!(stdout(cli("info server")).contains("\nserver_name:gossiper"));
    }

    let benchmark = |arguments| stdout(command("redis-benchmark", &node, arguments));
    assert!(benchmark("--csv -n 200 -c 5 -t ping").contains("PING_INLINE"));
    assert!(
        benchmark("--csv -n 2000 -c 4 -P 50 -r 10 publish c__rand_int__ x").contains("publish")
    );
    assert!(node.api.metric("gossiper_redis_published_total") >= 2_002.0);
}

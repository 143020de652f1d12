//! The experiments of the four tasks, after their lessons in `docs/learn`.

/// A script with captions. It runs on any program, so a caption says what to look for, and not what
/// the nodes do.
#[derive(Debug, PartialEq)]
pub(super) struct Experiment {
    pub(super) name: &'static str,
    /// A comment is a caption. A line that begins with `own:` is for gossiper's own nodes.
    script: &'static str,
}

impl Experiment {
    pub(super) fn lines(&self, is_own: bool) -> impl Iterator<Item = String> {
        self.script.lines().map(str::trim).filter_map(move |line| {
            match line.strip_prefix("own: ") {
                Some(line) => is_own.then(|| line.to_owned()),
                None => Some(line.to_owned()),
            }
        })
    }
}

pub(super) static EXPERIMENTS: [Experiment; 4] = [
    Experiment {
        name: "fanout",
        // Gossiper's own node has no strategy without rounds, so they are put off for an hour.
        script: "own: strategy gossip
            nodes 5 none
            own: n1 configure gossip_interval_ms=3600000
            own: n2 configure gossip_interval_ms=3600000
            own: n3 configure gossip_interval_ms=3600000
            own: n4 configure gossip_interval_ms=3600000
            own: n5 configure gossip_interval_ms=3600000
            # Fanout: a node should push each new value once, to a few random peers.
            n1 broadcast 42
            sleep 1s
            # Now the network loses the first pushes of another value.
            loss 100%
            n1 broadcast 43
            sleep 300ms
            heal
            # The network works again. Does any node push 43 a second time?
            sleep 2s
            # With fanout alone, a loss is final. Rounds repair it.
            show",
    },
    Experiment {
        name: "rounds",
        script: "own: strategy gossip
            nodes 5 none
            # Rounds: n1 gets a value while the network loses every message.
            loss 100%
            n1 broadcast 42
            sleep 1200ms
            heal
            # The network works again. Each round should bring random peers up to date.
            wait 42
            # Rounds repair any loss, but each hop waits for a timer, and they never stop.
            show",
    },
    Experiment {
        name: "failure",
        script: "own: strategy tree
            nodes 5 line
            kill n2
            # Failure: the nodes form a line, and n2 is dead. After 500 ms without an acknowledgement, n1 should bypass it, at the latest on check_acks.
            n1 broadcast 42
            sleep 1s
            n1 check_acks
            wait 42
            n1 failure_stats
            # A bypass helps the nodes behind n2. Does n2 catch up when it is back?
            start n2
            sleep 2s
            # With a tree alone, a node that was offline stays behind. The hybrid repairs that.
            show",
    },
    Experiment {
        name: "hybrid",
        script: "own: strategy hybrid
            nodes 5 tree2
            cut n1 n3
            # Hybrid: n3 is cut off from the tree. The tree should be fast, and gossip should reach n3.
            n1 broadcast 42
            wait 42
            n3 delivery_info 42
            # The tree delivers most values at once, and rounds repair the rest.
            show",
    },
];

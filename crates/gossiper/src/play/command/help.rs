//! The text of `help`.

const HELP: &str = "\
n1 broadcast 42      give n1 a value: any JSON value or word
n1 read              list the values that n1 has
n1 TYPE FIELD=VALUE  send n1 another request, such as: n1 configure fanout=3
n1 {\"type\": …}       paste a request; n1 from n2 {…} sends it in the name of n2

show                 print which node has which value
findings             print what stands out, such as a value that circles or is missing
trace, trace off     print every message between nodes; stop printing them
stderr n1            show the last lines that n1 has logged

kill n2, start n2    crash a node; start it again, empty
pause n2, resume n2  stop a node without notice; let it continue
partition n1 n2      cut these nodes off from the rest
one-way in n1        let these nodes hear nothing from the rest; with out, they aren't heard
cut n1 n2            cut the link between two nodes
loss 20%             lose one in five messages between nodes
lose n1 * TYPE       lose all messages from n1 to any node, or only a type, or role=gossip
duplicate 20%        deliver one in five messages twice
reorder 50%          give half of the messages a random latency, so that they overtake others
slow 10              let messages take ten times as long
single-file          let a push arrive only if it extends the path of its value
heal, heal n1 n2     end all faults of the network; undo one cut
latency 200          let messages take 200 ms

hold, release        stop messages in flight, while the nodes' timers go on; let all go
freeze               hold, and stop the timers of Python nodes too, until release
step, drop           deliver or lose the oldest held message; or step 7, or step n1 n2

restart              heal, and restart all nodes, such as after you changed the program
nodes 9 line         heal, and restart with nine nodes and this topology, or none
nodes n0..n4         the same with Maelstrom's names, which begin at n0
strategy tree        heal, and restart all nodes with flood, tree, gossip, or hybrid
experiment fanout    play the experiment of a task: fanout, rounds, failure, or hybrid

wait 42, wait        wait until every running node has 42, or every value
sleep 2s             wait for two seconds
save FILE            save the session as a script, with its recorded trace
replay               run the script of the file that --recording has opened
help                 print this list
quit                 stop all nodes and leave, like Ctrl-D

The Tab key completes words. After a node's name, it lists all requests.";

/// The help for gossiper's own nodes, or for those of another program.
pub(in crate::play) fn help(is_own: bool) -> String {
    if cfg!(target_family = "wasm") {
        return for_static_page();
    }
    if is_own {
        return HELP.into();
    }
    for_other_programs()
}

fn for_other_programs() -> String {
    let is_for_all = |line: &&str| !line.starts_with("strategy") && !line.contains("Tab key");
    let lines: Vec<&str> = HELP.lines().filter(is_for_all).collect();
    lines.join("\n").replace("configure fanout=3", "share values=[1,2]").replace(", empty", "")
        + "\nThe Tab key completes words."
}

/// The static page has no terminal, and runs the program as it was when the user pressed Play. Its log is too narrow for
/// two columns.
pub(super) fn for_static_page() -> String {
    let text = for_other_programs()
        .replace(", such as after you changed the program", "; Play runs your edits")
        .replace("save FILE", "save");
    let entries = text.lines().filter_map(|line| line.split_once("  "));
    let entries = entries.filter(|(command, _)| !["quit", "replay"].contains(command));
    let entries = entries.map(|(command, meaning)| format!("{command}\n{}", meaning.trim_start()));
    Vec::from_iter(entries).join("\n\n")
}

/// The examples of a command in the help.
pub(super) fn usage(command: &str) -> &'static str {
    let mut examples = HELP.lines().filter_map(|line| line.split("  ").next());
    let has_command = |examples: &&str| {
        examples.split(", ").any(|example| example.split(' ').next() == Some(command))
    };
    examples.find(has_command).unwrap_or("help")
}

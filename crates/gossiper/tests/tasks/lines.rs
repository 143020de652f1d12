//! A failure leads to the lines of the program.

use std::fs;

use gossiper_lab::recording::{Event, Recording};

use super::{Changes, Folder, check, code_lines, each, gossiper_in, python, root};

const QUICK: [&str; 2] = ["--fail-fast", "--no-shrink"];
const SLEEP_THEN_LOCK: &str = "        time.sleep(INTERVAL)\n        with lock:\n";
const LOCK_THEN_SLEEP: &str = "        with lock:\n            time.sleep(0.3)\n";

/// Checks a variant of a task's example. The report must have the phrases in this order. In a phrase,
/// `«code»` stands for the number of the first line that has this code.
fn expect(task: &str, changes: Changes<'_>, flags: &[&str], code: i32, phrases: &[&str]) -> String {
    let Some(python) = python() else { return String::new() };
    let file = format!("examples/{task}.py");
    let source = fs::read_to_string(root().join(&file)).unwrap();
    let source = changes.iter().fold(source, |text, (old, new)| text.replace(old, new));
    let (status, text) =
        check(&python, &file, changes, &[&["--task", task], &QUICK, flags].concat());
    assert_eq!(status, Some(code), "{text}");
    let number = |code| (1 + source.lines().position(|it| it.contains(code)).unwrap()).to_string();
    let mut rest = text.as_str();
    for phrase in phrases {
        let parts = phrase.split(['«', '»']).enumerate();
        let phrase: String =
            parts.map(|(place, it)| if place % 2 == 0 { it.into() } else { number(it) }).collect();
        rest = rest.split_once(&phrase).unwrap_or_else(|| panic!("{phrase:?} in\n{text}")).1;
    }
    text
}

#[test]
fn every_message_names_its_cause_whichever_way_it_takes_through_the_program() {
    let Some(_) = python() else { return };
    let ways =
        ["direct", "pool", "asyncio"].map(|it| ["print", "dump", "queue"].map(|out| [it, out]));
    each(ways.as_flattened(), |way| {
        let folder = Folder::new();
        folder.write("main.py", include_str!("plumbing.py"));
        let args =
            [&["check", "--task=fanout"], &QUICK, &["--virtual", "main.py"], way].map(|it| *it);
        let (_, text) = gossiper_in(&folder.0, args.as_flattened(), "");
        assert!(text.contains("handles the `gossip` from n"), "{way:?}: {text}");
        let marked: Vec<_> = code_lines(&text).into_iter().filter(|it| it.1 == '>').collect();
        assert!(matches!(marked[..], [it] if it.2.contains("# gossip")), "{way:?}: {text}");

        let saved = Recording::open(&folder.0.join("store/check/fanout-seed-1.play")).unwrap();
        let mut named = 0;
        for entry in saved.entries {
            let Event::Sent { from, body, source, .. } = entry.event else { continue };
            assert_eq!(source.is_some(), from.starts_with('n'), "{way:?}: {body}");
            let Some(line) = source else { continue };
            let kind = line.text.rsplit("# ").next().unwrap();
            assert!(body.contains(&format!("\"{kind}\"")), "{way:?}: {line:?} for {body}");
            named += 1;
        }
        assert!(named > 3, "{way:?}");
    });
}

#[test]
fn a_missing_forward_shows_the_handler_and_the_error_that_it_has_swallowed() {
    let call = r#"        learn(body["message"], src, hops=body.get("hops", 0) + 1)"#;
    let swallows =
        "        try:\n            body['ttl']\n        except KeyError:\n            pass";
    let says =
        ["handles the `gossip`", "«'ttl'» >             body['ttl']  <- raises KeyError: 'ttl'"];
    let text = expect("fanout", &[(call, swallows)], &[], 1, &says);
    assert!(!text.contains(r#"== "topology""#), "{text}");
}

#[test]
fn a_timer_that_has_returned_is_not_told_to_start() {
    let returns = format!("{SLEEP_THEN_LOCK}            if values:\n                return None\n");
    let says = ["The thread from line «Thread(» has returned at line «return None»."];
    let text = expect("rounds", &[(SLEEP_THEN_LOCK, &returns)], &[], 1, &says);
    assert!(!text.contains("starts no timer"), "{text}");
}

#[test]
fn a_timer_that_fires_once_leads_to_its_callback() {
    let once = "def tick():\n    gossip_round()  # once\nt = threading.Timer(1, tick); t.daemon = True; t.start()";
    let start = "threading.Thread(target=timer, daemon=True).start()";
    let says = ["«# once» |     gossip_round()  # once", "has returned"];
    expect("rounds", &[(start, once)], &[], 1, &says);
}

#[test]
fn a_program_without_a_timer_is_told_how_to_start_one() {
    let start = "threading.Thread(target=timer, daemon=True).start()";
    let says = ["starts no timer", start];
    expect("rounds", &[(start, "")], &[], 1, &says);
    let pool =
        "from concurrent import futures; pool = futures.ThreadPoolExecutor(); pool.submit(int)";
    let text = expect("rounds", &[(start, pool)], &[], 1, &says);
    assert!(!text.contains("The thread from"), "{text}");
}

#[test]
fn a_deadlock_names_both_lines_in_a_scenario_and_in_a_sample() {
    let says = ["waits at line «lock.acquire» for the lock that line «with lock» holds."];
    let in_timer = format!("{SLEEP_THEN_LOCK}            peers and lock.acquire()\n");
    expect("hybrid", &[(SLEEP_THEN_LOCK, &in_timer)], &[], 1, &says);
    let says =
        ["handles the `broadcast`", "The main thread waits at line «lock.acquire» for the lock"];
    let text = expect("rounds", &[("known = len(values)", "lock.acquire()")], &[], 1, &says);
    assert!(!text.contains("raise --time-limit"), "{text}");
}

#[test]
fn an_endless_loop_names_its_line() {
    let draws = "    while hops:\n        random.choice(peers)\n    candidates = [";
    let says = ["runs the busy loop at node.py:«while hops» (`while hops:`)"];
    expect("fanout", &[("    candidates = [", draws)], &["--virtual"], 254, &says);
    let says = ["runs the busy loop at node.py:«while True» (`while True: pass`)"];
    let spins = "    if hops:\n        while True: pass\n    candidates = [";
    expect("fanout", &[("    candidates = [", spins)], &["--virtual"], 254, &says);
}

#[test]
fn an_endless_loop_in_a_sample_is_marked() {
    let spins = [("reply(message, messages=values)", "while True:\tpass  # ü")];
    let says = ["«while True» > while True:", "<- loops without waiting", "doesn't answer `read`"];
    expect("fanout", &spins, &["--samples", "--time-limit", "3s"], 1, &says);
}

#[test]
fn a_lost_value_shows_the_sync_that_has_displaced_it() {
    let sync = r#"            reply(message, new_count=merge("#;
    let clears = format!("            peers and values.clear()\n{sync}");
    let Some(python) = python() else { return };
    let args = ["--task", "rounds", "--no-shrink"];
    let (_, text) = check(&python, "examples/rounds.py", &[(sync, &clears)], &args);
    let (story, _) = text.split_once("but doesn't any more").unwrap_or_else(|| panic!("{text}"));
    let (_, failure) = story.rsplit_once("  FAIL  ").unwrap();
    assert!(code_lines(failure).iter().any(|it| it.2.contains("values.clear()")), "{text}");
    assert!(failure.lines().take(7).any(|it| it.contains("  gossip_sync  ")), "{text}");
}

#[test]
fn a_value_that_has_become_a_string_leads_to_the_line_that_has_sent_it() {
    let keys = [(r#""messages": values}"#, r#""messages": dict.fromkeys(values)}"#)];
    expect(
        "hybrid",
        &keys,
        &[],
        1,
        &[r#"messages={"v1": null}"#, "«fromkeys» |", "has changed its type", r#"the string "v1""#],
    );
}

#[test]
fn sleeping_with_a_lock_is_a_warning_only_if_requests_wait_for_it() {
    // The samples have fewer nodes. They run in real time, where this timer can keep a request waiting for any time.
    let loops = "def timer() -> None:\n    while len(peers) < 3:\n        time.sleep(0.4)\n        \
                 with lock: gossip_round()\n";
    let late = ("def timer() -> None:\n", loops);
    let says = ["WARN", "Line «sleep(0.3)» sleeps while its thread holds a lock"];
    expect("rounds", &[late, (SLEEP_THEN_LOCK, LOCK_THEN_SLEEP)], &[], 0, &says);
    let private =
        "        with threading.Lock():\n            time.sleep(INTERVAL)\n        with lock:\n";
    let text = expect("rounds", &[(SLEEP_THEN_LOCK, private)], &[], 0, &[]);
    assert!(!text.contains("holds a lock"), "{text}");
}

#[test]
fn a_late_answer_shows_that_a_task_is_started() {
    let Some(python) = python() else { return };
    let slow = [(r#"== "gossip_round":"#, r#"== "gossip_round" and not time.sleep(4):"#)];
    let flags = ["--task=rounds", "--samples", "--time-limit=3s"];
    let (status, text) = check(&python, "examples/rounds.py", &slow, &flags);
    assert!(matches!(status, Some(0 | 1)) && !text.contains("not started"), "{text}");
}

#[test]
fn nodes_that_keep_requests_waiting_end_a_search_in_real_time_as_undecided() {
    let slow = [(
        "reply(message, messages=values)",
        "time.sleep(2 * bool(peers)); reply(message, messages=values)",
    )];
    let says = ["undecided, because the nodes keep requests waiting", "6 times --time-limit"];
    expect("rounds", &slow, &["--real-time", "--time-limit=5s"], 2, &says);
}

#[test]
fn a_swallowed_recursion_error_names_its_line() {
    let call = r#"learn(body["message"], src, hops=body.get("hops", 0) + 1)"#;
    let recurses = "def dive(): dive()\n        try: dive()\n        except Exception: pass";
    expect(
        "fanout",
        &[(call, recurses)],
        &[],
        1,
        &["def dive(): dive()  <- raises RecursionError"],
    );
}

#[test]
fn a_thread_says_how_long_it_sleeps_and_where_it_has_ended() {
    let sleep = "time.sleep(INTERVAL)";
    let task = "import asyncio\n        async def nap(): await asyncio.sleep(500)\n        asyncio.run(nap())";
    expect("rounds", &[(sleep, task)], &[], 1, &["sleeps for 500 s at line «def nap»."]);
    expect(
        "rounds",
        &[(sleep, "return time.sleep(1)")],
        &[],
        1,
        &["has returned at line «sleep(1)»."],
    );
}

#[test]
fn a_sample_that_fails_only_as_a_pipe_shows_its_handler() {
    let late = "late = __import__('threading').Timer(0.3, reply, [message], {'messages': values}); late.daemon = True; late.start()";
    let says = ["«late =» |", "sleeps for 0.3 s", "sample piped in"];
    expect("fanout", &[("reply(message, messages=values)", late)], &["--time-limit=60s"], 1, &says);
}

#[test]
fn a_missing_fallback_shows_the_lost_forward_the_late_check_and_the_values_of_that_moment() {
    let no_timer = ("threading.Thread(target=timer, daemon=True).start()", "");
    // An excerpt shows the values of its last line, and that would be this condition instead of the forward.
    let cure = r#"if src in tree and src not in tree.get(name, []):
                bypassers.add((as_text(body["message"]), src))"#;
    let changes = [no_timer, (cure, ""), ("TIMEOUT = 0.5", "TIMEOUT = 500")];
    let says =
        [" is down.", "message=v", "lost", "check_acks_ok", "TIMEOUT = 500", "«del pending» - "];
    let text = expect("failure", &changes, &[], 1, &says);
    for row in text.lines().filter(|it| it.contains("check_acks_ok")) {
        let at: u32 = row.split_whitespace().next().unwrap().parse().unwrap();
        assert!(at >= 500, "{text}");
    }
    // The forward is missing from `pending` while it is recorded, and waits there at the check.
    assert!(text.contains("pending = {}") && text.matches("pending = {").count() == 2, "{text}");
}

#[test]
fn taking_values_runs_no_code_of_the_program() {
    let Some(_) = python() else { return };
    let spies = r#"
def spy(*_):
    open("spied", "w").close()
class Meta(type):
    __repr__ = __getattr__ = spy
class Spy(metaclass=Meta):
    __repr__ = __str__ = __getattr__ = __iter__ = __len__ = __bool__ = __format__ = spy
    lazy = property(spy)
    def __init__(self):
        self.plain = 7
class Table(dict):
    __repr__ = __iter__ = __getitem__ = __missing__ = __len__ = items = spy
class Text(str):
    __repr__ = __getitem__ = __len__ = spy
thing, table = Spy(), Table(key=Text("text"))
def handle("#;
    let test = "if thing is None and (thing.lazy, thing.gone, table['gone'], thing.plain):";
    let append = r#"values.append(body["message"])"#;
    let program = fs::read_to_string(root().join("examples/starter.py")).unwrap();
    let program = program.replace("\ndef handle(", spies);
    let folder = Folder::new();
    folder
        .write("main.py", &program.replace(append, &format!("{append}\n            {test} pass")));
    let (_, text) =
        gossiper_in(&folder.0, &["check", "main.py", "--task=fanout", "--fail-fast"], "");
    for value in ["thing = Spy(plain=7)", "table = {'key': 'text'}", "values = []"] {
        assert!(text.contains(value), "{value}: {text}");
    }
    assert!(!folder.0.join("spied").exists(), "{text}");
}

#[test]
fn a_member_of_an_enum_is_shown_by_its_name() {
    let enums = "import enum
class Way(enum.Enum):
    TREE = 1
    def label(self): pass
way, levels = Way.TREE, [enum.IntEnum('Level', 'LOW').LOW]
def send(";
    let changes =
        [("def send(", enums), ("len(values) - known", "len(levels) * (way is Way.TREE)")];
    let text =
        expect("rounds", &changes, &["--samples"], 1, &["levels = [Level.LOW]", "way = Way.TREE"]);
    assert!(!text.contains("_value_") && !text.contains("Way.TREE = "), "{text}");
}

#[test]
fn a_debug_print_is_the_only_fact_and_the_headline() {
    let prints = (
        r#"reply(message, messages=values)"#,
        "print('got', body); reply(message, messages=values)",
    );
    let says = ["n1 prints: got {", "line «'got'»", "<- prints to stdout", "isn't a message"];
    let text = expect("fanout", &[prints], &["--samples"], 1, &says);
    assert_eq!(code_lines(&text).iter().filter(|it| it.1 == '>').count(), 1, "{text}");
}

#[test]
fn a_wrong_count_is_not_blamed_on_the_checkers_own_request() {
    let crashes = (
        "    with lock:\n        if body",
        "    assert body['type'] != 'unheard_of'\n    with lock:\n        if body",
    );
    let changes = [("len(values) - known", "len(values)"), crashes];
    let text = expect(
        "rounds",
        &changes,
        &["--samples"],
        1,
        &["new_count=3", "len(values)", "expected 2, got 3"],
    );
    assert!(!text.contains("unheard_of") && !text.contains("traceback"), "{text}");
}

#[test]
fn a_crash_shows_only_values_that_its_line_can_read() {
    let counts = "import datetime; pause = datetime.timedelta(seconds=500); name = (pause, name)";
    let changes = [
        ("reply(message, messages=values)", "count_reads()"),
        (
            "def send(",
            &format!("def count_reads():\n    {}\n\n\ndef send(", counts.replace("; ", "\n    ")),
        ),
    ];
    let says = ["<- UnboundLocalError", "pause = timedelta(seconds=500)"];
    let text = expect("fanout", &changes, &["--samples"], 1, &says);
    assert!(!text.contains("name = 'n1'") && !text.contains("had ended"), "{text}");
}

#[test]
fn the_time_for_taking_values_is_not_blamed_on_the_node() {
    let slow = "table = [[[*range(10)]] * 10] * 10\n        for i in range(4000):\n            a = table[i % 10]\n            c = table[i % 7]";
    let text = expect(
        "fanout",
        &[("reply(message, messages=values)", slow)],
        &["--samples"],
        1,
        &["handles the `read`"],
    );
    assert!(!text.contains("busy loop"), "{text}");
}

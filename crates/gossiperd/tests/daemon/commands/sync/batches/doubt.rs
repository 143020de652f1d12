//! If a write may still take effect, the error says so once, and last.

use super::*;

const DOUBT: &str = "The request may still take effect";

const WRITES: [&str; 16] = [
    "publish t message",
    "publish t",
    "set t a 2",
    "set t new 2 --if-absent",
    "remove t a",
    "remove t --prefix a",
    "remove t --prefix a --reach 1",
    "remove-topic t",
    "restore t a",
    "import t ./edited",
    "import t ./edited --base ./same",
    "upload t ./folder --prune",
    "republish t",
    "override t --force",
    "rollback t --yes --to GOOD",
    "forget b",
];

/// The commands also send empty batches and spaces, to learn what a node or a proxy takes.
fn is_write(post: &Post) -> bool {
    match post.head.split(' ').next().unwrap() {
        "GET" | "HEAD" => false,
        "POST" => post.head.contains("/forget") || !post.body.trim().is_empty(),
        _ => true,
    }
}

fn assert_doubt(line: &str, output: &Output) {
    let error = stderr(output);
    assert_eq!(output.status.code(), Some(1), "{line}: {error}");
    assert!(!error.contains("may be gone"), "{line}: {error}");
    assert!(
        error.matches(DOUBT).count() == 1 && error.trim_end().ends_with(DOUBT),
        "{line}: {error}"
    );
}

/// Runs each command at a new node, behind a proxy that treats writes in this way. Only `publish t` reads stdin.
fn run_all(react: fn(&Post) -> Reaction, check: fn(&str, &Output)) {
    assert_covers("--reach", WRITES.into_iter());
    for line in WRITES {
        let cluster = Cluster::new();
        let node = cluster.node_in_memory("a", &[]);
        set(&node, "a", "good");
        let good = prove(&node);
        let command = prepare(&cluster, &node, "t")(line).replace("GOOD", &good);
        let url = proxy_for_all(&node.api, move |post| match is_write(post) {
            true => react(post),
            false => Reaction::Forward,
        });
        check(line, &attempt(&command, &url, if line == "publish t" { "line\n" } else { "" }));
    }
}

#[test]
fn each_command_ends_with_its_doubt_after_a_lost_answer() {
    run_all(|_| Reaction::LoseAnswer, assert_doubt);
}

#[test]
fn no_command_has_doubts_after_a_refusal() {
    let check = |line: &str, output: &Output| {
        assert!(!output.status.success() && !stderr(output).contains(DOUBT), "{line}: {output:?}");
    };
    run_all(|_| Reaction::Refuse(403), check);
}

#[test]
fn a_job_keeps_the_doubt_of_any_single_write() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    let url =
        proxy_for_all(
            &node.api,
            |post| match post.head.split(' ').take(2).collect::<Vec<_>>()[..] {
                ["POST", _] => Reaction::Refuse(413),
                ["PUT", "/v1/topics/t/keys/000"] => Reaction::Refuse(403),
                ["PUT", "/v1/topics/t/keys/001"] => Reaction::LoseAnswer,
                _ => Reaction::Forward,
            },
        );
    let output = attempt("import t", &url, &file(&numbered("", 3), "1"));
    assert_doubt("import", &output);
    assert_eq!(output.stdout, b"+ 002: (1 byte)\n");
}

#[test]
fn a_job_keeps_the_doubt_of_a_write_whose_retry_is_a_conflict() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    ok("import t", &node.api.url(), &file(&numbered("", 3), "1"));
    let writes = Arc::new(AtomicUsize::new(0));
    let urls = [writes.clone(), writes].map(|writes| {
        proxy_for_all(&node.api, move |post| {
            match is_write(post).then(|| writes.fetch_add(1, Ordering::Relaxed)) {
                None => Reaction::Forward,
                Some(0) => Reaction::HangUp,
                Some(1) => Reaction::Refuse(412),
                Some(_) => Reaction::Refuse(403),
            }
        })
    });
    assert_doubt("republish", &attempt("republish t", &urls.join(","), ""));
}

#[test]
fn a_refusal_after_a_part_of_a_batch_is_stored_has_the_doubt() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    let (url, publish) = (node.api.url(), "publish t --idempotency-key once");
    ok(publish, &url, "1\n2\n");
    assert_doubt(publish, &attempt(publish, &url, "1\nanother\n3\n"));
    assert_eq!(node.api.payloads("t"), ["1", "2", "3"]);
}

#[test]
fn a_conditional_write_succeeds_although_a_proxy_repeats_it() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    set(&node, "a", "good");
    let good = prove(&node);
    let fill_in = prepare(&cluster, &node, "t");
    // Without batches, the jobs send conditional requests for single keys, too.
    let url = proxy_for_all(&node.api, |post| match post.head.split(' ').next().unwrap() {
        "POST" => Reaction::Refuse(413),
        "PUT" | "DELETE" => Reaction::Repeat,
        _ => Reaction::Forward,
    });
    for line in [
        "import t ./edited --base ./same",
        "republish t",
        "set t a 3 --if-match ID",
        "restore t a",
        "remove t a --if-match ID",
        "set t a 4 --if-absent",
        "rollback t --yes --to GOOD",
    ] {
        let id = ids(&node).remove(0);
        let line = line.replace("ID", id.as_str().unwrap()).replace("GOOD", &good);
        let (_, notes) = ok(&fill_in(&line), &url, "");
        assert!(!notes.contains("have changed"), "{line}: {notes}");
    }
}

//! `gossiperd upload`, and repeating it after an agent has rejected it.

use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;

use super::*;

#[test]
fn an_upload_takes_only_regular_files_and_removes_only_with_prune() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let (url, folder) = (format!("--url={}", node.api.url()), cluster.path("source"));
    let upload = ["upload", "t", &folder, &url];
    let with = |flags: &[&str]| stdout(&[&upload, flags].concat(), "");
    let keys = || {
        Vec::from_iter(
            stdout(&["keys", "t", &url], "")
                .iter()
                .map(|it| it.split('=').next().unwrap().to_owned()),
        )
    };
    for key in ["gone", "socket/inside", ".hidden"] {
        set(&node, key, "old");
    }
    set(&node, "sites/a.conf", "# head\nlisten 80;\n");
    assert!(error_of(&upload).contains("nothing was uploaded"));
    fs::create_dir_all(cluster.path("source/.git")).unwrap();
    cluster.write("source/.git/config", "secret");
    symlink("..", cluster.path("source/.link")).unwrap();
    UnixListener::bind(cluster.path("source/socket")).unwrap();
    let error = error_of(&[&upload[..], &["--prune"]].concat());
    assert!(
        error.contains("skipped .git: it is hidden")
            && error.contains("skipped .link: it is hidden")
            && error.contains("skipped socket: it is a device")
    );
    assert!(error.ends_with("has no regular files\n"), "{error}");

    fs::create_dir(cluster.path("source/sites")).unwrap();
    cluster.write("source/sites/a.conf", "# head\nlisten 81;\n");
    fs::write(cluster.path("source/binary"), [0xff, 0]).unwrap();
    let (before, lines) = (keys(), with(&["--dry-run", "--prune"]).join("\n"));
    assert!(
        lines.contains("    -listen 80;\n    +listen 81;") && lines.contains("- gone: old"),
        "{lines}"
    );
    assert_eq!(keys(), before);
    assert_eq!(with(&[]).len(), 2);
    assert_eq!(run(&["get", "t", "binary", &url], "").stdout, [0xff, 0]);
    assert_eq!(with(&["--prune"]), ["- gone: (3 bytes)"]);
    assert_eq!(keys(), [".hidden", "binary", "sites/a.conf", "socket/inside"]);
    assert_eq!(with(&["--prefix=v2/", "--prune"]).len(), 2);

    cluster.write("source/a-new-one", "1");
    cluster.write("source/large", &"x".repeat(2 << 20));
    assert!(error_of(&upload).contains("large: a value has at most"));
    assert_eq!(keys().len(), 6);
}

#[test]
fn a_link_inside_the_folder_stops_an_upload_before_its_first_write() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    let (url, folder) = (format!("--url={}", node.api.url()), cluster.path("current"));
    fs::create_dir_all(cluster.path("source/tls")).unwrap();
    symlink("source", &folder).unwrap();
    cluster.write("source/index", "1");
    cluster.write("source/tls/site.crt", "expired");
    stdout(&["upload", "t", &folder, &url], "");

    cluster.write("source/index", "2");
    cluster.write("renewed.crt", "renewed");
    fs::remove_file(cluster.path("source/tls/site.crt")).unwrap();
    symlink(cluster.path("renewed.crt"), cluster.path("source/tls/site.crt")).unwrap();
    for flag in ["--prune", "--dry-run"] {
        let error = error_of(&["upload", "t", &folder, flag, &url]);
        assert!(error.contains("links: tls/site.crt.") && error.contains("cp -rL"), "{error}");
    }
    assert_eq!(stdout(&["keys", "t", &url], ""), ["index=1", "tls/site.crt=expired"]);
    let copy = cluster.path("copy");
    assert!(Command::new("cp").args(["-rL", &folder, &copy]).status().unwrap().success());
    stdout(&["upload", "t", &copy, &url], "");
    assert_eq!(stdout(&["keys", "t", &url], ""), ["index=2", "tls/site.crt=renewed"]);
}

#[test]
fn only_an_upload_with_repeat_tries_its_rejected_values_and_removals_again() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let (url, folder) = (format!("--url={}", node.api.url()), cluster.path("source"));
    let agent = Agent::new(&cluster, "web", &[&node], &["--check=[ ! -e outage ]"]);
    wait_for_agents(&node, "t", 1);
    let upload = ["upload", "t", &folder, "--prune", &url, WAIT];
    fs::create_dir(&folder).unwrap();
    for name in ["source/a", "source/b"] {
        cluster.write(name, "1");
    }
    agent_lines(0, &upload);

    cluster.write("source/a", "2");
    for has_removal in [false, true] {
        if has_removal {
            fs::remove_file(cluster.path("source/b")).unwrap();
        }
        cluster.write("outage", "");
        agent_lines(1, &upload);
        fs::remove_file(cluster.path("outage")).unwrap();
        let count = node.api.payloads("t").len();
        for flags in [&[][..], &["--no-repeat"], &["--repeat", "--no-repeat"]] {
            let mut command = Command::new(GOSSIPERD);
            let output = command.args(upload).args(flags).env("GOSSIPERD_REPEAT", "1").output();
            let error = String::from_utf8(output.unwrap().stderr).unwrap();
            assert!(error.contains("by running this command with --repeat"), "{error}");
        }
        assert_eq!(node.api.payloads("t").len(), count);
        // One run is enough, even if it also changes another file.
        cluster.write("source/c", &has_removal.to_string());
        agent_lines(0, &[&upload[..], &["--no-repeat", "--repeat"]].concat());
        assert_eq!(
            (agent.file("a").unwrap(), agent.file("b").is_none()),
            ("2".into(), has_removal)
        );
    }
    let count = node.api.payloads("t").len();
    agent_lines(0, &[&upload[..], &["--repeat"]].concat());
    assert_eq!(node.api.payloads("t").len(), count);
}

#[test]
fn repeat_fails_with_a_token_that_cannot_see_what_is_blocked() {
    let cluster = Cluster::new();
    cluster.write("token", "pipeline-0123456789abcdef");
    cluster.write("tokens", "token pipeline-0123456789abcdef\nread t\nwrite t\n");
    let node = cluster.node_in_memory("a", &["--token-file", &cluster.path("tokens")]);
    let import = ["import", "t", "--url", &node.api.url(), "--token-file", &cluster.path("token")];
    let line = r#"{"key":"k","payload":"v"}"#;
    let error =
        String::from_utf8(run(&[&import[..], &["--repeat"]].concat(), line).stderr).unwrap();
    assert!(error.contains("the token lacks `read t.applied`"), "{error}");
    assert_eq!(stdout(&import, line), ["+ k: (1 byte)"]);
}

/// Runs a command that must succeed in a terminal, and returns the screen.
fn screen(script: &Path, arguments: &[&str]) -> String {
    let line = shlex::try_join([GOSSIPERD].iter().chain(arguments).copied()).unwrap();
    let output = Command::new(script).args(["-qec", &line, "/dev/null"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs util-linux")]
fn a_summary_has_values_only_on_a_terminal_or_on_request() {
    let Some(script) = skip::find_program(&["script"]) else { return };
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    let (url, folder, file) =
        (format!("--url={}", node.api.url()), cluster.path("source"), cluster.path("file"));
    let log = |arguments: &[&str]| {
        let output = run(arguments, "");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    fs::create_dir(&folder).unwrap();
    cluster.write("source/env", "SECRET-1");
    cluster.write("file", r#"{"key":"env","payload":"SECRET-1"}"#);
    set(&node, "env", "SECRET-1");
    revisions::prove(&node);
    for (command, requests) in [
        (&["upload", "t", &folder, &url][..], &["--dry-run"][..]),
        (&["import", "t", &file, &url], &["--dry-run", "--diff"]),
        (&["rollback", "t", "--yes", &url], &["--dry-run"]),
        (&["restore", "t", "env", &url], &[]),
    ] {
        set(&node, "env", "SECRET-22");
        let text = log(command);
        assert!(text.contains("(8 bytes)") && !text.contains("SECRET"), "{text}");
        set(&node, "env", "SECRET-22");
        assert!(screen(&script, command).contains("SECRET-1"), "{command:?}");
        for flag in requests {
            set(&node, "env", "SECRET-22");
            assert!(log(&[command, &[flag]].concat()).contains("SECRET-22 -> SECRET-1"), "{flag}");
        }
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs util-linux")]
fn no_diff_or_list_of_changes_shows_a_private_key_but_get_and_export_do() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let (url, folder) = (format!("--url={}", node.api.url()), cluster.path("source"));
    let pem = |number| {
        format!("-----BEGIN PRIVATE KEY-----\nSECRET{number}\n-----END PRIVATE KEY-----\n")
    };
    let Some(script) = skip::find_program(&["script"]) else { return };
    let printed = |arguments: &[&str]| screen(&script, &[arguments, &[&url]].concat());
    set(&node, "site", &pem(1));
    revisions::prove(&node);
    fs::create_dir(&folder).unwrap();
    cluster.write("source/site", &pem(2));
    for command in [
        &["upload", "t", &folder, "--dry-run"][..],
        &["upload", "t", &folder],
        &["history", "t", "site", "--diff"],
        &["rollback", "t", "--yes"],
        &["restore", "t", "site"],
    ] {
        let text = printed(command);
        assert!(text.contains("[hidden private key") && !text.contains("SECRET"), "{text}");
    }
    assert!(
        printed(&["get", "t", "site"]).contains("SECRET2")
            && printed(&["export", "t"]).contains("SECRET2")
    );
}

#[test]
fn an_upload_prunes_no_folder_whose_prefix_lacks_its_slash() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    let (url, folder) = (format!("--url={}", node.api.url()), cluster.path("source"));
    fs::create_dir(&folder).unwrap();
    cluster.write("source/new", "1");
    for key in ["app/old", "app-dev/old", "prod-old"] {
        set(&node, key, "1");
    }
    let (upload, keys) = (["upload", "t", &folder, &url], || stdout(&["keys", "t", &url], ""));
    let before = keys();
    for flags in [&["--prefix=app", "--prune"][..], &["--prefix=app", "--prune", "--dry-run"]] {
        let error = error_of(&[&upload, flags].concat());
        assert!(
            error.contains("nothing was uploaded") && error.contains(r#"--prefix "app/""#),
            "{error}"
        );
        assert_eq!(keys(), before);
    }
    for flags in
        [&["--prefix=app"][..], &["--prefix=app/", "--prune"], &["--prefix=prod-", "--prune"]]
    {
        stdout(&[&upload, flags].concat(), "");
    }
    assert_eq!(keys(), ["app-dev/old=1", "app/new=1", "appnew=1", "prod-new=1"]);
    stdout(&["import", "t", "--prefix=app", "--prune", &url], r#"{"key":"apple","payload":"1"}"#);
    assert_eq!(keys(), ["apple=1", "prod-new=1"]);
}

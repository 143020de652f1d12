//! Plays the sessions of the pages, and compares what they print.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use super::rerun::printed_command;
use super::{Folder, GOSSIPER, each, gossiper, gossiper_in, python, root};

/// The page's blocks that begin with a command of the shell.
fn sessions(page: &str) -> Vec<String> {
    let page = fs::read_to_string(root().join(page)).unwrap();
    let blocks =
        page.split("```").skip(1).step_by(2).map(|block| block.split_once('\n').unwrap().1);
    blocks.filter_map(|block| block.strip_prefix("$ gossiper ")).map(str::to_owned).collect()
}

/// Whether chance and speed have no say in a line. They decide how a value reaches a node.
fn is_certain(line: &&str) -> bool {
    !line.is_empty() && !line.contains(" reached ") && !line.contains(" didn't ")
}

/// A line of `gossiper check` without its times.
fn timeless(line: &str) -> &str {
    let line = line.trim_start();
    let line = line.split_once(" ms  ").map_or(line, |(_, message)| message);
    line.rsplit_once(" (").filter(|(_, time)| time.ends_with("s)")).map_or(line, |(text, _)| text)
}

/// Returns what the page shows, and what the command prints.
fn run(python: &str, session: &str) -> [String; 2] {
    let (command, shown) = session.split_once('\n').unwrap();
    let word = |word: &str| match word.ends_with(".py") {
        true => format!("'{python}' -S {word}"),
        false => word.to_owned(),
    };
    let args: Vec<String> = command.split(' ').map(word).collect();
    let script: Vec<&str> = shown.lines().filter_map(|line| line.strip_prefix("> ")).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let (_, printed) = gossiper(&args, &(script.join("\n") + "\n"));
    [shown.to_owned(), printed]
}

fn play(python: &str, session: &str) {
    let [shown, printed] = run(python, session);
    let [shown, certain] = [&shown, &printed]
        .map(|text| text.lines().filter(is_certain).map(timeless).collect::<Vec<_>>());
    assert_eq!(shown, certain, "gossiper {session}\n{printed}");
}

#[test]
fn the_lessons_show_what_their_experiments_print() {
    let Some(python) = python() else { return };
    let lessons = ["why-gossip", "fanout", "rounds", "tree", "hybrid"];
    let sessions = lessons.map(|it| sessions(&format!("docs/learn/{it}.md"))).concat();
    for task in ["everyone", "fanout", "rounds", "failure", "hybrid"] {
        assert!(sessions.iter().any(|it| it.starts_with(&format!("play examples/{task}.py"))));
    }
    each(&sessions, |session| play(&python, session));
}

#[test]
fn the_readme_shows_rows_that_the_simulator_prints() {
    let session = sessions("README.md").into_iter().find(|it| it.starts_with("sim ")).unwrap();
    let [shown, printed] = run("", &session);
    for row in shown.lines().filter(|&row| row != "…") {
        assert!(printed.lines().any(|line| line == row), "{row}\n{printed}");
    }
}

/// Runs `gossiper play --web`, and returns what its page gets about the recording and the live cluster.
fn watch(folder: &Folder, args: &[String]) -> [serde_json::Value; 2] {
    let mut command = Command::new(GOSSIPER);
    command.args(args).current_dir(&folder.0).stdin(Stdio::null()).stdout(Stdio::piped());
    let mut play = command.spawn().unwrap();
    let mut line = String::new();
    BufReader::new(play.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    let get = |path: &str| {
        let (host, secret) = line.trim_end().split_once("http://")?.1.split_once('/')?;
        let (mut stream, mut answer) = (TcpStream::connect(host).ok()?, String::new());
        write!(stream, "GET /{secret}{path} HTTP/1.1\r\nHost: {host}\r\n\r\n").ok()?;
        stream.read_to_string(&mut answer).ok()?;
        serde_json::from_str(answer.split_once("\r\n\r\n")?.1).ok()
    };
    let answers = ["opened", "live"].map(get);
    play.kill().unwrap();
    play.wait().unwrap();
    answers.map(|answer| answer.expect(&line))
}

#[test]
fn the_page_on_the_check_shows_what_it_prints_and_the_commands_below_its_failure_work() {
    let Some(_) = python() else { return };
    let [session] = &sessions("docs/learn/check.md")[..] else { panic!("it has one session") };
    let (command, shown) = session.split_once('\n').unwrap();
    let folder = Folder::new();
    gossiper_lab::testbed::os::link_folder(&folder.0.join("examples"), &root().join("examples"))
        .unwrap();
    let (_, printed) = gossiper_in(&folder.0, &Vec::from_iter(command.split(' ')), "");
    // Another Python may shrink the scenario to other nodes and values.
    let is_settled = |line: &&str| !line.contains("The scenario, ");
    let plain = |line: &str| timeless(line).replace(|it: char| it.is_ascii_digit(), "");
    let [expected, found] = [shown, &printed].map(|text| {
        text.lines().filter(is_certain).filter(is_settled).map(plain).collect::<Vec<_>>()
    });
    assert_eq!(expected, found);

    let failure = shown.lines().find(|line| line.starts_with("  FAIL")).unwrap();
    let rerun = printed_command(shown, "Run it again");
    let (code, text) =
        gossiper_in(&folder.0, &Vec::from_iter(rerun.iter().map(String::as_str)), "");
    assert!(code == Some(1) && text.contains(failure), "{text}");

    let [opened, live] = watch(&folder, &printed_command(shown, "Watch this run"));
    assert!(failure.ends_with(opened[0]["head"]["mark"]["rule"].as_str().unwrap()), "{opened}");
    assert_eq!(live[0]["head"]["program"], "examples/starter.py");
    assert!(live[1]["no_replay"].is_null(), "{live}");
}

#[test]
fn the_experiments_of_the_page_on_play_work_one_after_the_other() {
    let page = fs::read_to_string(root().join("docs/learn/play.md")).unwrap();
    let rows = page.lines().filter(|line| line.starts_with("| **"));
    let commands =
        rows.flat_map(|row| row.split('|').nth(2).unwrap().split('`').skip(1).step_by(2));
    let script: String = commands.map(|command| format!("{command}\n")).collect();
    let (code, text) = gossiper(&["play"], &script);
    assert_eq!((code, text.matches("every running node has").count()), (Some(0), 4), "{text}");
    let (_, after_loss) = text.split_once("> strategy tree").unwrap();
    assert!(!after_loss.contains("was lost"), "{text}");
}

#[test]
fn the_first_example_of_the_protocol_prints_what_it_shows() {
    let page = fs::read_to_string(root().join("PROTOCOL.md")).unwrap();
    let between = |start, end| page.split_once(start).unwrap().1.split_once(end).unwrap().0;
    // No timed round may come in between.
    let args = ["node", "--log-level", "off", "--gossip-interval", "1h", "--ack-timeout", "1h"];
    assert_eq!(gossiper(&args, between("<<'END'\n", "END")).1, between("```json\n", "```"));
}

//! The system calls that a command saves. `strace` counts them.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::process::Command;

use super::editing::Shell;
use crate::skip;
use crate::support::{GOSSIPERD, Process};

/// Runs a command with its output in the file `out`, and returns its calls of this kind.
fn trace(shell: &Shell, calls: &str, arguments: &str) -> Option<String> {
    let (mut command, path) =
        (Command::new(skip::find_program(&["strace"])?), |name| shell.cluster.path(name));
    command.args(["-f", "-o", &path("trace"), "-e", calls, GOSSIPERD]).args(arguments.split(' '));
    command.env("GOSSIPERD_URL", shell.node.api.url()).env("SSL_CERT_FILE", path("authorities"));
    assert!(command.stdout(File::create(path("out")).unwrap()).status().unwrap().success());
    Some(fs::read_to_string(path("trace")).unwrap())
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs strace")]
fn plain_http_reads_no_certificates() {
    let Some(calls) = trace(&Shell::new(), "%file", "set t k v") else { return };
    assert!(calls.contains("execve") && !calls.contains("/authorities"), "{calls}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs strace")]
fn lines_that_are_at_hand_share_their_writes() {
    let shell = Shell::new();
    let lines = (0..2_000).map(|key| format!("{{\"key\":\"{key}\",\"payload\":\"v\"}}\n"));
    shell.with("import t", String::from_iter(lines));
    for command in ["keys t", "subscribe t --history", "subscribe t --history --reader r"] {
        let Some(calls) = trace(&shell, "write", command) else { return };
        assert_eq!(fs::read_to_string(shell.cluster.path("out")).unwrap().lines().count(), 2_000);
        let writes = calls.matches(" write(1,").count();
        assert!((1..500).contains(&writes), "{command}: {writes}");
    }
}

#[test]
fn a_note_keeps_its_place_among_buffered_lines() {
    let shell = Shell::new();
    shell.ok("set t k v");
    let (reader, writer) = std::io::pipe().unwrap();
    let mut command = Command::new(GOSSIPERD);
    command.args(["watch", "t", "--url", &shell.node.api.url()]);
    let _process =
        Process(command.stdout(writer.try_clone().unwrap()).stderr(writer).spawn().unwrap());
    let mut lines = BufReader::new(reader).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "t k=v");
    assert!(lines.next().unwrap().starts_with("waiting for changes"));
}

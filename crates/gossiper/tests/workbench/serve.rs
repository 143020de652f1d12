//! `gossiper serve` as a browser sees it.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::symlink;
use std::process::{Child, Command, Stdio};

use crate::command::{Running, Scratch};

struct Server {
    child: Child,
    address: String,
}

impl Server {
    fn start(scratch: &Scratch) -> Self {
        let mut child = Command::new(env!("CARGO_BIN_EXE_gossiper"))
            .args(["serve", "--port", "0"])
            .current_dir(scratch.path())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut line = String::new();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
        let address = line.trim().strip_prefix("The runs in store are at http://").unwrap();
        let address = address.strip_suffix('/').unwrap().to_owned();
        assert!(address.starts_with("127.0.0.1:"), "{address}");
        Self { child, address }
    }

    /// The status and the rest of the answer.
    fn ask(&self, method: &str, path: &str) -> (u32, String) {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        write!(stream, "{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        let status = answer.split(' ').nth(1).unwrap().parse().unwrap();
        (status, answer)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn the_server_lists_the_runs_and_serves_their_files_and_no_others() {
    let flags = ["--virtual", "--time-limit", "1", "--rate"];
    let valid = Running::start(&[&flags[..], &["40"]].concat()).finish();
    let unknown = Running::start_in(valid.scratch, &[&flags[..], &["0"]].concat()).finish();
    let scratch = unknown.scratch;
    scratch.file("secret", "secret");
    let run = fs::canonicalize(scratch.path().join("store/latest")).unwrap();
    symlink(scratch.path().join("secret"), run.join("link")).unwrap();

    let server = Server::start(&scratch);
    let (status, list) = server.ask("GET", "/");
    assert_eq!(status, 200);
    let newest = run.file_name().unwrap().to_str().unwrap();
    let places = [&format!("/broadcast/{newest}/report.html")[..], " unknown</a>", " valid</a>"];
    let places = places.map(|text| list.find(text).unwrap_or_else(|| panic!("{text}: {list}")));
    assert!(places.is_sorted(), "{list}");
    assert_eq!(list.matches("report.html").count(), 2, "{list}");

    let (status, report) = server.ask("GET", &format!("/broadcast/{newest}/report.html"));
    assert!(status == 200 && report.contains("Content-Type: text/html"), "{report}");
    assert!(report.ends_with(&fs::read_to_string(run.join("report.html")).unwrap()));
    let (_, files) = server.ask("GET", "/latest");
    assert!(files.contains(&format!("<a href=\"/broadcast/{newest}/net.jsonl\">")), "{files}");

    for path in ["/../secret", "/latest/link", "//etc/passwd", "/latest/nothing"] {
        assert_eq!(server.ask("GET", path).0, 404, "{path}");
    }
    assert_eq!(server.ask("DELETE", "/latest/net.jsonl").0, 405);
    assert!(run.join("net.jsonl").exists());
}

#[test]
fn a_large_file_arrives_whole_and_its_head_has_only_the_length() {
    let scratch = Scratch::new();
    fs::create_dir(scratch.path().join("store")).unwrap();
    let text: String = (0..1_000_000).map(|line| format!("{line}\n")).collect();
    scratch.file("store/net.jsonl", &text);
    let server = Server::start(&scratch);

    let (status, head) = server.ask("HEAD", "/net.jsonl");
    assert!(status == 200 && head.ends_with("\r\n\r\n"), "{head:.300}");
    assert!(head.contains(&format!("Content-Length: {}\r\n", text.len())), "{head}");
    assert!(server.ask("GET", "/net.jsonl").1 == head + &text);
}

#[test]
fn silent_connections_and_endless_headers_hold_up_no_other_request() {
    let scratch = Scratch::new();
    fs::create_dir(scratch.path().join("store")).unwrap();
    let server = Server::start(&scratch);

    let _silent = [(); 8].map(|()| TcpStream::connect(&server.address).unwrap());
    assert_eq!(server.ask("GET", &"/a".repeat(50_000)).0, 400);
    assert_eq!(server.ask("GET", "/").0, 200);
}

#[test]
fn a_grading_is_not_listed_as_an_unfinished_run() {
    let scratch = Scratch::new();
    scratch.file("ada.py", "");
    let grading = Command::new(env!("CARGO_BIN_EXE_gossiper"))
        .args(["grade", "--task", "fanout", "ada.py"])
        .current_dir(scratch.path())
        .output()
        .unwrap();
    assert!(scratch.path().join("store/grade").read_dir().unwrap().count() > 0, "{grading:?}");
    let server = Server::start(&scratch);
    let list = server.ask("GET", "/").1;
    assert!(list.contains("There are no runs yet"), "{list}");

    // A run that has been killed leaves its messages.
    fs::create_dir_all(scratch.path().join("store/broadcast/killed")).unwrap();
    scratch.file("store/broadcast/killed/net.jsonl", "");
    assert_eq!(server.ask("GET", "/").1.matches("not finished</a>").count(), 1);
}

//! Programs that virtual time can't control.

use std::fmt::Debug;

use super::*;

/// Only Linux tells the host what a process does.
const IS_OBSERVED: bool = cfg!(target_os = "linux");

#[track_caller]
fn assert_escape(result: Result<impl Debug, Error>, says: &str) {
    let is_named = matches!(&result, Err(Error::Escaped(why)) if why.to_string().contains(says));
    assert!(is_named, "{says}: {result:?}");
}

#[test]
fn each_escape_is_named_even_if_the_program_catches_errors() {
    let script = Script::new("try: exec(input())\nexcept BaseException: pass");
    for program in script.programs(Clock::Virtual) {
        for (line, says) in [
            ("import subprocess; subprocess.run('true')", "starts another process"),
            #[cfg(unix)]
            ("os.fork()", "starts another process"),
            ("import socket; socket.socket().bind(('127.0.0.1', 0))", "uses a socket"),
            #[cfg(unix)]
            ("import signal; signal.alarm(1)", "calls signal.alarm"),
            #[cfg(unix)]
            ("select.poll()", "calls select.poll"),
            ("import _thread; _thread.start_new_thread(int, ())", "start_new_thread"),
            ("open('/dev/urandom', 'rb')", "reads /dev/urandom"),
            ("open(0)", "opens stdin a second time"),
            #[cfg(unix)]
            ("import fcntl, termios; fcntl.ioctl(0, termios.FIONREAD, b'1234')", "ioctl on stdin"),
            ("while time.time(): pass", "busy loop"),
            ("while True: time.sleep(0)", "busy loop"),
            ("while True: pass", if IS_OBSERVED { "computes for 2 s" } else { "without end" }),
            ("while True: say('x' * 99999)", "without waiting"),
            #[cfg(target_os = "linux")]
            ("threading.Thread(target=input).start(); input()", "two threads read stdin"),
        ] {
            let mut host = host::started(program.clone());
            host.write(0, line.as_bytes());
            assert_escape(pass(&mut host, Duration::from_secs(1)), says);
        }
    }
}

#[test]
fn a_rehearsal_finds_output_that_differs() {
    let (same, other) = (Script::new("say(random.random())"), Script::new("say(os.getpid())"));
    for program in same.programs(Clock::Real) {
        assert_eq!(program.rehearsed().unwrap().clock(), Clock::Virtual);
    }
    for program in other.programs(Clock::Real) {
        assert_escape(program.rehearsed(), "behaves differently");
    }
}

#[test]
fn a_module_beside_the_program_is_not_replaced_by_the_bootstraps() {
    let script = Script::new("");
    fs::write(script.0.join("queue.py"), "raise SystemExit(7)").unwrap();
    for program in script.programs(Clock::Virtual) {
        assert_escape(play(program, 1), "has a module `queue` beside it");
    }
}

#[test]
#[cfg(unix)]
fn only_commands_that_start_a_python_file_get_virtual_time() {
    use std::os::unix::fs::PermissionsExt as _;

    let script = Script::new("");
    // A `#!` line can't name a path with spaces.
    let venv = Script(env::temp_dir().join(format!("gossiper-venv-{}", process::id())));
    fs::create_dir_all(&venv.0).unwrap();
    std::os::unix::fs::symlink("/bin/sh", venv.0.join("python")).unwrap();
    for (first_line, command, is_python) in [
        ("", "python3.12 -uB -X dev a -m", true),
        ("", "python3 -m a", false),
        ("", "python3 -I a", false),
        ("", "python3 missing.py", false),
        ("", "pypy3 a", false),
        ("#!/usr/bin/env python3", "./a 1", true),
        ("#!/usr/bin/env -S python3 -u", "./a", true),
        (&*format!("#! {}/python -u", venv.0.display()), "./a", true),
        ("#!/nowhere/python", "./a", false),
        ("#!/usr/bin/env -S uv run", "./a", false),
        ("#!/bin/sh", "./a node.py", false),
    ] {
        fs::write(script.0.join("a"), format!("{first_line}\n")).unwrap();
        fs::set_permissions(script.0.join("a"), fs::Permissions::from_mode(0o755)).unwrap();
        let program =
            Program::in_folder(command.split(' ').map(From::from).collect(), script.0.clone());
        assert_eq!(program.with_clock(Clock::Virtual).is_ok(), is_python, "{first_line} {command}");
    }
}

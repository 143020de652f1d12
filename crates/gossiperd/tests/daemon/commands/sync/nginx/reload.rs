//! `deploy/reload-nginx` without an agent that could stop it.

use std::process::Stdio;

use rustix::process::kill_process;

use super::*;
use crate::skip::has_programs;
use crate::support::Process;

#[test]
fn the_reload_script_fails_if_nginx_ends_or_the_pid_file_names_no_process() {
    let Some(nginx) = find_program(&["nginx"]).filter(|_| has_programs(&["pgrep"])) else { return };
    let cluster = Cluster::new();
    let machine = Machine::new(&cluster, &nginx, "web", "", "true");
    let reload = || {
        let mut command = shell(&machine.folder, "exec reload-nginx");
        command.envs([("NGINX_PID_FILE", "nginx.pid"), ("NGINX_ERROR_LOG", "error.log")]);
        Process(command.stderr(Stdio::piped()).spawn().unwrap())
    };
    let error_of = |mut script: Process| {
        wait_until("the script has ended", || script.0.try_wait().unwrap().is_some());
        assert_eq!(script.0.wait().unwrap().code(), Some(1));
        std::io::read_to_string(script.0.stderr.take().unwrap()).unwrap()
    };

    // A stopped master can't finish the reload before it is killed.
    let master = Pid::from_child(&machine.processes[0]);
    kill_process(master, Signal::STOP).unwrap();
    let script = reload();
    wait_until("the script has started the reload", || machine.reloads() == 1);
    kill_process(master, Signal::KILL).unwrap();
    assert_eq!(error_of(script), "nginx has ended during the reload; see error.log\n");

    assert!(error_of(reload()).contains("isn't nginx"));
    for text in ["", "\n", "none\n"] {
        fs::write(machine.folder.join("nginx.pid"), text).unwrap();
        assert_eq!(error_of(reload()), "nginx.pid names no process; is nginx running?\n");
    }
}

//! The loopback device of the network namespace.

use std::fmt::Write as _;
use std::fs;
use std::io::Write as _;
use std::process::{Command, Stdio};

use crate::Result;

/// Every node gets its port from this range.
const FIRST_PORT: u32 = 41_000;
const PORTS: u32 = 64;

/// Brings loopback up with the packet size of Ethernet, and limits what each port sends.
pub(crate) fn set_up(mbit: u32) -> Result {
    run("ip", &["link", "set", "lo", "up", "mtu", "1500"])?;
    if mbit == 0 {
        return Ok(());
    }
    let range = format!("{FIRST_PORT} {}", FIRST_PORT + PORTS - 1);
    fs::write("/proc/sys/net/ipv4/ip_local_port_range", range)?;
    let mut batch = String::from(
        "qdisc add dev lo root handle 1: htb default 999\n\
         class add dev lo parent 1: classid 1:999 htb rate 10gbit quantum 200000\n",
    );
    for port in 0..PORTS {
        let class = format!("1:{:x}", port + 1);
        writeln!(
            batch,
            "class add dev lo parent 1: classid {class} htb rate {mbit}mbit burst 32k cburst 32k quantum 200000\n\
             qdisc add dev lo parent {class} pfifo limit 500\n\
             filter add dev lo parent 1: protocol ip prio 1 u32 match ip sport {} 0xffff flowid {class}",
            FIRST_PORT + port
        )?;
    }
    let mut tc = Command::new("tc").args(["-batch", "-"]).stdin(Stdio::piped()).spawn()?;
    tc.stdin.take().ok_or("tc has no stdin")?.write_all(batch.as_bytes())?;
    if tc.wait()?.success() { Ok(()) } else { Err("tc can't limit the bandwidth".into()) }
}

pub(crate) fn run(program: &str, args: &[&str]) -> Result {
    let status = Command::new(program).args(args).status();
    let status =
        status.map_err(|error| format!("{program}, from the package iproute2: {error}"))?;
    if status.success() { Ok(()) } else { Err(format!("{program} failed").into()) }
}

/// How many bytes went over loopback in this network namespace.
pub(crate) fn wire_bytes() -> u64 {
    let devices = fs::read_to_string("/proc/net/dev").unwrap_or_default();
    let line = devices.lines().find_map(|line| line.trim_start().strip_prefix("lo:"));
    line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or(0)
}

//! The link between two sites, within one network namespace.
//!
//! Each site is an address of loopback. Routing rules send the packets between the two through a TUN
//! device, and two threads hand them back after a delay. So this needs no `netem`.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use std::{fs, thread};

use tun_rs::DeviceBuilder;

use crate::Result;
use crate::network::run;

/// The address of each site.
pub(super) const HOSTS: [&str; 2] = ["10.99.1.1", "10.99.2.1"];
/// How long a packet takes, in each direction.
const DELAY: Duration = Duration::from_millis(80);

/// Counts the bytes in both directions, with their IP headers.
pub(super) struct Link(Arc<AtomicU64>);

impl Link {
    pub(super) fn set_up() -> Result<Self> {
        let device = DeviceBuilder::new().name("wan").build_sync();
        let device = Arc::new(device.map_err(|error| format!("can't use /dev/net/tun: {error}"))?);
        let [one, other] = HOSTS;
        for command in [
            "link set wan up mtu 1500 txqueuelen 10000",
            &format!("addr add {one} dev lo"),
            &format!("addr add {other} dev lo"),
            "route add default dev wan table 100",
            &format!("rule add pref 10 from {one} to {other} iif lo lookup 100"),
            &format!("rule add pref 11 from {other} to {one} iif lo lookup 100"),
            // The rule for local addresses must come after these.
            "rule add pref 20 lookup local",
            "rule del pref 0",
        ] {
            run("ip", &Vec::from_iter(command.split(' ')))?;
        }
        for (setting, value) in
            [("wan/accept_local", "1"), ("wan/rp_filter", "0"), ("all/rp_filter", "0")]
        {
            fs::write(format!("/proc/sys/net/ipv4/conf/{setting}"), value)?;
        }
        let crossed = Arc::new(AtomicU64::new(0));
        let ((queue, waiting), reader, counter) =
            (mpsc::channel(), device.clone(), crossed.clone());
        thread::spawn(move || {
            let mut packet = [0; 1 << 16];
            while let Ok(len) = reader.recv(&mut packet) {
                counter.fetch_add(len as u64, Relaxed);
                _ = queue.send((Instant::now() + DELAY, packet[..len].to_vec()));
            }
        });
        thread::spawn(move || {
            for (due, packet) in waiting {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                _ = device.send(&packet);
            }
        });
        Ok(Self(crossed))
    }

    /// How many bytes have crossed so far.
    pub(super) fn crossed(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

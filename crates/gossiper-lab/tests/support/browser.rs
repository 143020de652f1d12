//! A headless browser that ends with the test.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// A browser that takes longer hangs. It usually needs some seconds.
const PATIENCE: Duration = Duration::from_secs(240);

/// The time limit for a page, in ms of virtual time.
const BUDGET_MS: u32 = 20_000;

/// The path of a browser.
pub(crate) struct Browser(PathBuf);

/// A running browser. Dropping it ends all its processes.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // The browser has a process group of its own, so its helpers end, too.
        let group = format!("-{}", self.0.id());
        let _ = Command::new("kill").args(["-KILL", "--", &group]).stderr(Stdio::null()).status();
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Browser {
    /// Finds a browser, or skips the test.
    pub(crate) fn find() -> Option<Self> {
        super::skip::find_chromium().map(Self)
    }

    /// Opens a page, runs its scripts, and returns its elements as text.
    pub(crate) fn dom(&self, page: &Path) -> String {
        let profile = page.with_extension("profile");
        let _ = fs::remove_dir_all(&profile);
        let out = page.with_extension("dom");
        let log = page.with_extension("log");
        let into = |path: &Path| File::create(path).expect("the folder is writable");
        let child = Command::new(&self.0)
            .args(["--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage"])
            .args(["--no-first-run", "--disable-background-networking", "--hide-scrollbars"])
            .arg(format!("--user-data-dir={}", profile.display()))
            .arg("--window-size=1400,1000")
            .arg(format!("--virtual-time-budget={BUDGET_MS}"))
            .arg("--dump-dom")
            .arg(format!("file://{}", page.display()))
            .stdin(Stdio::null())
            .stdout(into(&out))
            .stderr(into(&log))
            .process_group(0)
            .spawn()
            .expect("the browser starts");
        let mut running = Running(child);
        let start = Instant::now();
        while running.0.try_wait().expect("it is our child").is_none() {
            assert!(start.elapsed() < PATIENCE, "the browser hangs; see {}", log.display());
            sleep(Duration::from_millis(20));
        }
        drop(running);
        let _ = fs::remove_dir_all(&profile);
        fs::read_to_string(&out).expect("what it printed is text")
    }
}

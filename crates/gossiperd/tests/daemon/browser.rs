//! Drives a headless Chromium through the DevTools protocol.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, geteuid, kill_process_group};
use serde_json::{Value, json};

use crate::skip;
use crate::support::{Cluster, PATIENCE, wait_until};

/// A browser with one page. It ends with the test.
pub(crate) struct Browser {
    process: Child,
    log: PathBuf,
    pipe: BufReader<UnixStream>,
    session: Option<Value>,
}

impl Browser {
    /// Returns `None` if the machine has no browser.
    pub(crate) fn open(cluster: &Cluster, url: &str) -> Option<Self> {
        let program = skip::find_chromium()?;
        let log = PathBuf::from(cluster.path("browser.log"));
        let mut browser = Command::new("sh");
        let (pipe, theirs) = UnixStream::pair().unwrap();
        pipe.set_read_timeout(Some(PATIENCE)).unwrap();
        // The protocol uses the file descriptors 3 and 4.
        browser.args(["-c", r#"exec "$0" "$@" 3<&0 4<&0"#]).arg(program);
        browser.arg("--remote-debugging-pipe").stdin(OwnedFd::from(theirs));
        browser
            .args(["--headless", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run"])
            .args(["--disable-background-networking", "--disable-component-update"])
            .args(["--disable-sync", "--disable-default-apps", "--disable-domain-reliability"])
            // It also can't look up any name, except for one that points to loopback.
            .arg("--host-resolver-rules=MAP foreign.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
            .arg(format!("--user-data-dir={}", cluster.path("browser")))
            .arg("--enable-logging=stderr");
        if geteuid().is_root() {
            browser.arg("--no-sandbox");
        }
        let browser =
            browser.arg("about:blank").stdout(Stdio::null()).stderr(File::create(&log).unwrap());
        let process = browser.process_group(0).spawn().unwrap();
        let mut browser = Self { process, log, pipe: BufReader::new(pipe), session: None };
        let mut target = browser.call("Target.createTarget", json!({ "url": "about:blank" }));
        target["flatten"] = true.into();
        browser.session = Some(browser.call("Target.attachToTarget", target)["sessionId"].take());
        // The dashboard gives up on a request after some seconds, which a frozen machine can exceed.
        let patient = json!({ "source": "AbortSignal.timeout = () => undefined" });
        browser.call("Page.enable", json!({}));
        browser.call("Page.addScriptToEvaluateOnNewDocument", patient);
        browser.go(url);
        Some(browser)
    }

    fn call(&mut self, method: &str, params: Value) -> Value {
        let mut request = json!({ "id": 1, "method": method, "params": params });
        if let Some(session) = &self.session {
            request["sessionId"] = session.clone();
        }
        self.pipe.get_mut().write_all(format!("{request}\0").as_bytes()).unwrap();
        let messages = (&mut self.pipe).split(0).map(Result::unwrap);
        let mut messages = messages.map(|it| serde_json::from_slice::<Value>(&it).unwrap());
        messages.find(|it| it["id"] == 1).expect("the browser runs")["result"].take()
    }

    pub(crate) fn go(&mut self, url: &str) {
        self.call("Page.navigate", json!({ "url": url }));
        let is_loaded = format!("location.href == {url:?} && document.readyState == 'complete'");
        wait_until("the page has loaded", || self.eval(&is_loaded) == true);
    }

    /// Runs a script in the page, and returns its value.
    pub(crate) fn eval(&mut self, script: &str) -> Value {
        let params = json!({ "expression": script, "awaitPromise": true, "returnByValue": true });
        let mut answer = self.call("Runtime.evaluate", params);
        assert!(answer["exceptionDetails"].is_null(), "{script}: {answer}");
        answer["result"]["value"].take()
    }

    /// Waits until an element is visible and has this text.
    pub(crate) fn wait_for(&mut self, selector: &str, text: &str) {
        let script = format!(
            "[...document.querySelectorAll({selector:?})]
                .some((it) => it.checkVisibility() && it.textContent.includes({text:?}))"
        );
        wait_until(&format!("{selector} shows {text:?}"), || self.eval(&script) == true);
    }

    /// Waits until an element with this text is in the window, and nothing covers its middle.
    pub(crate) fn wait_in_view(&mut self, selector: &str, text: &str) {
        let script = format!(
            "[...document.querySelectorAll({selector:?})].some((it) => {{
                const {{ x, y, width, height }} = it.getBoundingClientRect();
                const top = document.elementFromPoint(x + width / 2, y + height / 2);
                return it.contains(top) && it.textContent.includes({text:?});
            }})"
        );
        wait_until(&format!("{selector} shows {text:?} in view"), || self.eval(&script) == true);
    }

    pub(crate) fn resize(&mut self, width: u32, height: u32) {
        let size =
            json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.call("Emulation.setDeviceMetricsOverride", size);
    }

    /// Presses a button, runs `between`, and then makes the second click of a double click where the button was.
    ///
    /// The first press is a key's, because a page that is still loading could move away under the mouse.
    pub(crate) fn double_click(&mut self, selector: &str, between: impl FnOnce(&mut Self)) {
        self.focus(selector);
        let place = self.eval(
            "{
                document.activeElement.scrollIntoView({ block: 'center', behavior: 'instant' });
                const { x, y, width, height } = document.activeElement.getBoundingClientRect();
                [x + width / 2, y + height / 2]
            }",
        );
        self.press(selector);
        between(self);
        for kind in ["mousePressed", "mouseReleased"] {
            let (x, y) = (&place[0], &place[1]);
            let click = json!({ "type": kind, "x": x, "y": y, "button": "left", "clickCount": 2 });
            self.call("Input.dispatchMouseEvent", click);
        }
    }

    pub(crate) fn press_escape(&mut self) {
        let key = json!({ "type": "keyDown", "key": "Escape", "windowsVirtualKeyCode": 27 });
        self.call("Input.dispatchKeyEvent", key);
    }

    fn focus(&mut self, selector: &str) {
        self.wait_for(selector, "");
        self.eval(&format!("document.querySelector({selector:?}).focus()"));
    }

    /// Replaces the text of a field.
    pub(crate) fn fill(&mut self, selector: &str, text: &str) {
        self.focus(selector);
        self.eval("document.activeElement.select()");
        self.call("Input.insertText", json!({ "text": text }));
    }

    /// Presses Enter. The tests use a mouse only for double clicks, so all else that they do works with a keyboard.
    pub(crate) fn press(&mut self, selector: &str) {
        self.focus(selector);
        let key = json!({ "type": "keyDown", "key": "Enter", "text": "\r" });
        self.call("Input.dispatchKeyEvent", key);
    }

    pub(crate) fn submit(&mut self, selector: &str, text: &str) {
        self.fill(selector, text);
        self.press(selector);
    }

    /// The lines in the console of the page.
    pub(crate) fn printed(&self) -> Vec<String> {
        let log = fs::read_to_string(&self.log).unwrap();
        let printed = log.lines().filter_map(|line| {
            let (_, line) = line.split_once(":INFO:CONSOLE")?;
            let (text, _) = line.split_once("] \"")?.1.rsplit_once("\", source: ")?;
            Some(text.to_owned())
        });
        printed.collect()
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Its helpers are in its process group.
        _ = kill_process_group(Pid::from_child(&self.process), Signal::KILL);
        _ = self.process.wait();
    }
}

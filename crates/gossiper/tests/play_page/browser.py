"""Starts `gossiper play --web` and Chromium, and drives the page through the DevTools protocol."""

import base64
import fcntl
import json
import os
import signal
import subprocess
import tempfile
import time
from contextlib import contextmanager, suppress
from pathlib import Path

# Whatever takes longer hangs. It usually takes less than a second.
PATIENCE = 180

# Swallows the events of a click unless they hit the element `window.aimedAt`.
GUARD = """
for (const kind of ["pointerdown", "mousedown", "pointerup", "mouseup", "click"]) {
    addEventListener(kind, (event) => {
        if (window.aimedAt?.contains(event.target)) window.hasHit = kind === "click";
        else if (window.aimedAt) {
            event.preventDefault();
            event.stopImmediatePropagation();
        }
    }, true);
}
"""


@contextmanager
def play(gossiper, *args, script=""):
    """Yields the address of the page."""
    with tempfile.TemporaryDirectory() as folder:
        output = Path(folder, "output")
        with output.open("w") as file:
            command = [gossiper, "play", "--web", *map(str, args)]
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=file, text=True)
        try:
            process.stdin.write(script)
            process.stdin.close()
            while "\n" not in output.read_text():
                assert process.poll() is None, f"{command} has ended"
                time.sleep(0.02)
            yield output.read_text().splitlines()[0].split()[-1]
        finally:
            process.terminate()
            process.wait()


class Browser:
    """One tab. Clicks and keys are real input events, so they hit what a user's would."""

    def __init__(self, chromium):
        self.profile = tempfile.TemporaryDirectory(ignore_cleanup_errors=True)
        (theirs_in, ours_out), (ours_in, theirs_out) = os.pipe(), os.pipe()

        def pipes():
            # Chromium expects them as the descriptors 3 and 4.
            high = [
                fcntl.fcntl(pipe, fcntl.F_DUPFD_CLOEXEC, 10) for pipe in (theirs_in, theirs_out)
            ]
            for number, pipe in enumerate(high, 3):
                os.dup2(pipe, number)

        flags = "--headless --no-sandbox --disable-gpu --disable-dev-shm-usage --no-first-run"
        flags += " --disable-background-networking --disable-component-update --no-proxy-server"
        flags += " --hide-scrollbars --remote-debugging-pipe"
        self.process = subprocess.Popen(
            [chromium, *flags.split(), f"--user-data-dir={self.profile.name}", "about:blank"],
            preexec_fn=pipes,
            close_fds=False,
            start_new_session=True,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        os.close(theirs_in)
        os.close(theirs_out)
        self.output, self.input = os.fdopen(ours_out, "wb"), ours_in
        self.buffer, self.calls, self.session = b"", 0, None
        self.errors, self.requests = [], []
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        self.session = self.call("Target.attachToTarget", targetId=target, flatten=True)[
            "sessionId"
        ]
        for domain in ("Runtime", "Log", "Network", "Page"):
            self.call(f"{domain}.enable")
        self.call("Page.addScriptToEvaluateOnNewDocument", source=GUARD)
        self.resize(1280, 800)

    def close(self):
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        self.output.close()
        os.close(self.input)
        self.profile.cleanup()

    def call(self, method, **params):
        self.calls += 1
        call = {"id": self.calls, "method": method, "params": params}
        if self.session:
            call["sessionId"] = self.session
        self.output.write(json.dumps(call).encode() + b"\0")
        self.output.flush()
        while True:
            while b"\0" not in self.buffer:
                chunk = os.read(self.input, 1 << 20)
                assert chunk, "Chromium has ended"
                self.buffer += chunk
            text, self.buffer = self.buffer.split(b"\0", 1)
            message = json.loads(text)
            if message.get("id") == self.calls:
                assert "error" not in message, f"{method}: {message}"
                return message["result"]
            self.on_event(message.get("method"), message.get("params"))

    def on_event(self, method, params):
        if method == "Runtime.exceptionThrown":
            self.errors.append(params["exceptionDetails"])
        elif method == "Log.entryAdded" and params["entry"]["source"] != "network":
            self.errors += [params["entry"]] if params["entry"]["level"] == "error" else []
        elif method == "Network.requestWillBeSent":
            self.requests.append((params["documentURL"], params["request"]["url"]))

    def resize(self, width, height, scale=1):
        metrics = {"width": width, "height": height, "deviceScaleFactor": scale, "mobile": False}
        self.call("Emulation.setDeviceMetricsOverride", **metrics)

    def prefer(self, scheme):
        features = [{"name": "prefers-color-scheme", "value": scheme}]
        self.call("Emulation.setEmulatedMedia", features=features)

    def open(self, address):
        self.call("Page.navigate", url=address)
        self.wait(
            f"location.href === {json.dumps(address)} && document.querySelector('#nodes button')"
        )

    def run(self, expression):
        result = self.call(
            "Runtime.evaluate", expression=expression, awaitPromise=True, returnByValue=True
        )
        assert "exceptionDetails" not in result, f"{expression}: {result}"
        return result["result"].get("value")

    def wait(self, expression):
        end = time.monotonic() + PATIENCE
        while not self.run(f"(async () => Boolean({expression}))()"):
            assert not self.errors, self.errors
            assert time.monotonic() < end, f"never {expression}:\n{self.text('body')}"
            time.sleep(0.05)

    def text(self, selector):
        return self.run(f"document.querySelector({json.dumps(selector)}).innerText")

    def wait_for_text(self, selector, text):
        self.wait(
            f"document.querySelector({json.dumps(selector)})?.innerText.includes({json.dumps(text)})"
        )

    def click_at(self, x, y):
        for kind in ("mousePressed", "mouseReleased"):
            self.call("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=1)

    def aim(self, selector, text):
        """Returns the center of an element, and lets clicks hit only that element."""
        found = f"[...document.querySelectorAll({json.dumps(selector)})]"
        found += f".filter((it) => it.innerText.includes({json.dumps(text)}))"
        found += ".find((it) => it.offsetWidth && !it.disabled)"
        self.wait(f"window.aimedAt = {found}")
        return self.run("""(async () => {
            window.hasHit = false;
            aimedAt.scrollIntoView({block: "nearest", behavior: "instant"});
            // A banner may have moved the nodes. Their buttons follow with the next refresh.
            await new Promise(requestAnimationFrame);
            await new Promise(requestAnimationFrame);
            (await import("./state.js")).refresh();
            const box = aimedAt.getBoundingClientRect();
            return [box.x + box.width / 2, box.y + box.height / 2];
        })()""")

    def center(self, selector):
        point = self.aim(selector, "")
        self.run("window.aimedAt = null")
        return point

    def click(self, selector, text=""):
        """Clicks again if the element has moved away before the click arrived."""
        end = time.monotonic() + PATIENCE
        while True:
            self.click_at(*self.aim(selector, text))
            if self.run("window.aimedAt = null, window.hasHit"):
                return
            assert time.monotonic() < end, f"no click hits {selector} {text}"

    def press(self, key):
        text = {"Enter": "\r"}.get(key, key if len(key) == 1 else "")
        code = {"Enter": 13, "Tab": 9, "Home": 36, "End": 35, "ArrowRight": 39}.get(key, 0)
        self.call(
            "Input.dispatchKeyEvent", type="keyDown", key=key, text=text, windowsVirtualKeyCode=code
        )
        self.call("Input.dispatchKeyEvent", type="keyUp", key=key, windowsVirtualKeyCode=code)

    def choose(self, selector, value):
        self.run(f"""{{
            const input = document.querySelector({json.dumps(selector)});
            input.value = {json.dumps(value)};
            input.dispatchEvent(new Event("change"));
        }}""")

    def command(self, line):
        self.run("document.getElementById('command').focus()")
        self.call("Input.insertText", text=line)
        self.press("Enter")
        self.run("document.activeElement.blur()")

    def screenshot(self, path):
        Path(path).write_bytes(base64.b64decode(self.call("Page.captureScreenshot")["data"]))

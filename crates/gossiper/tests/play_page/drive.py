"""Uses the page of `gossiper play --web` as a learner would. `main.rs` runs this.

python3 drive.py GOSSIPER CHROMIUM [unittest's arguments]
"""

import http.client
import json
import os
import pty
import select
import socket
import subprocess
import sys
import tempfile
import time
import unittest
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from urllib.parse import urlsplit

from browser import PATIENCE, Browser, play

GOSSIPER, CHROMIUM = sys.argv[1:3]
EXAMPLES = Path(__file__).resolve().parents[4] / "examples"


def node(name):
    return f"#nodes [data-key={name}]"


def request(address, path, body=None, **headers):
    """Sends a request to the test's own server. Returns the response and its text."""
    url = urlsplit(address)
    with closing(http.client.HTTPConnection(url.netloc, timeout=PATIENCE)) as connection:
        path = path if path.startswith("/") else url.path + path
        connection.request("GET" if body is None else "POST", path, body, headers)
        response = connection.getresponse()
        return response, response.read().decode()


class Page(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.page = Browser(CHROMIUM)
        cls.addClassCleanup(cls.page.close)

    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)
        self.page.resize(1280, 800)
        self.page.errors.clear()

    def variant(self, example, *changes):
        """The command of an example in which texts are replaced."""
        text = (EXAMPLES / example).read_text()
        for old, new in changes:
            self.assertIn(old, text)
            text = text.replace(old, new)
        (self.folder / "node.py").write_text(text)
        return f"'{sys.executable}' -S '{self.folder}/node.py'"

    @contextmanager
    def session(self, *args, script=""):
        with play(GOSSIPER, *args, script=script) as address:
            try:
                self.page.open(address)
                self.page.choose("#speed", "0")
                yield address
            finally:
                self.page.call("Page.navigate", url="about:blank")
        self.assertEqual(self.page.errors, [])
        # The requests of the previous test's page may be reported late.
        urls = {url for page, url in self.page.requests if page == address}
        self.assertIn(f"{address}main.js", urls)
        self.assertEqual([url for url in urls if not url.startswith((address, "data:"))], [])

    def shows(self, name, state):
        self.page.wait(f"document.querySelector('{node(name)}')?.ariaLabel === '{name}: {state}'")

    def test_clicks_broadcast_hold_step_cut_and_kill_and_the_timeline_goes_back(self):
        page = self.page
        with self.session(self.variant("node.py"), "--nodes", 3) as address:
            page.click("#hold")
            page.click(node("n1"))
            page.wait_for_text("#faults", "2 held")
            page.wait_for_text("#caption", "timers stand still")
            # Once the two messages stand still, the one to n3 is clicked on the canvas.
            drawn = (
                "(await import('./stage.js')).scene.messages.find((it) => it.message.to === 'n3')"
            )
            page.wait(f"(await import('./state.js')).state.t > {drawn}?.message.at + 500")
            x, y = page.run(f"""(async () => {{
                const box = document.getElementById("canvas").getBoundingClientRect();
                return [box.x + {drawn}.x, box.y + {drawn}.y];
            }})()""")
            page.click_at(x, y)
            page.wait_for_text("#inspector", '"dest": "n3"')
            body = {"type": "broadcast", "message": 42}
            self.assertEqual(json.loads(page.text("#inspector pre"))["body"], body)
            page.click("#inspector button", "Deliver")
            self.shows("n3", "has 42")
            page.click("#drop")
            page.wait_for_text("#faults", "0 held")
            page.click("#hold")
            page.wait_for_text("#findings", "42 is missing at n2")
            page.click("#tabs button", "Nodes")
            page.wait("document.querySelector('#roster [role=img]')?.ariaLabel === 'lacks 42'")
            self.assertIsNone(page.run("document.getElementById('hold').ariaPressed"))

            (x1, y1), (x3, y3) = page.center(node("n1")), page.center(node("n3"))
            page.click_at((x1 + x3) / 2, (y1 + y3) / 2)
            page.click(node("n2"))
            self.shows("n1", "has 42, 43")
            page.click("#tabs button", "Messages")
            page.wait_for_text("#messages", "lost: the link is cut")
            page.click("[data-tool=kill]")
            page.click(node("n3"))
            self.shows("n3", "down")
            page.click(node("n3"))
            self.shows("n3", "has no value")

            page.run("document.getElementById('scrub').focus()")
            page.press("Home")
            self.shows("n1", "has no value")
            page.wait_for_text("#lag", "No process is rewound")
            page.click("#now")
            self.shows("n1", "has 42, 43")

            saved = request(address, "session.play")[1].splitlines()
            commands = [line for line in saved if line and not line.startswith(("#", "sleep"))]
            expected = "nodes 3 tree2, latency 100, freeze, n1 broadcast 42, step n1 n3, "
            expected += "drop n1 n2, release, cut n1 n3, n2 broadcast 43, kill n3, start n3"
            self.assertEqual(", ".join(commands), expected)

    def test_the_keyboard_is_enough_on_a_phone_in_the_dark_with_25_nodes(self):
        page = self.page
        page.resize(360, 740)
        page.prefer("dark")
        self.addCleanup(page.prefer, "light")
        with self.session("--nodes", 25):
            self.assertEqual(page.run("document.documentElement.dataset.theme"), "dark")
            for _ in range(40):
                if page.run("document.activeElement.dataset.key") != "n2":
                    page.press("Tab")
            page.press("Enter")
            page.wait_for_text("#values", "at 25 of 25 nodes")
            page.press("k")
            page.press("Enter")
            self.shows("n2", "down")
            page.press(",")
            page.wait_for_text("#inspector", '"src"')
            self.assertLessEqual(page.run("document.documentElement.scrollWidth"), 360)

    def test_an_experiment_is_one_click_and_shows_a_bypass(self):
        with self.session():
            self.page.click("#experiments button", "Failure")
            self.page.wait_for_text("#caption", "With a tree alone")
            self.shows("n5", "has 42")
            self.page.click("#tabs button", "Messages")
            # Otherwise, new messages may move the row away from under the click.
            self.page.click("#filter")
            self.page.call("Input.insertText", text="bypass")
            self.page.click("#messages button", "bypass")
            self.page.wait_for_text("#inspector", ", bypass. Sent at")

    def test_a_value_that_circles_stands_out(self):
        program = self.variant("node.py", ("if value not in values:", "if True:"))
        with self.session(program, "--nodes", 3, "--topology", "total"):
            tabs = self.page.center("#tabs")
            self.page.click(node("n1"))
            self.page.wait_for_text("#findings", "42 keeps being sent")
            # A new finding must not move a button away from under the pointer.
            self.assertEqual(self.page.center("#tabs"), tabs)

    def test_a_skipped_neighbor_stands_out_although_gossip_hides_the_gap(self):
        program = self.variant("hybrid.py", ("in neighbors:", "in neighbors[:2]:"))
        with self.session(program, "--nodes", 4, "--topology", "tree3"):
            self.page.click(node("n1"))
            self.shows("n4", "has 42")
            text = "n1 forwarded 42 along the tree to n2 and n3, but skipped its neighbor n4."
            self.page.wait_for_text("#findings", text)

    def test_a_sound_node_skips_no_neighbor(self):
        script = "cut n1 n3\nn2 broadcast 1\nwait 1\nkill n2\nstart n2\nwait 1\nsleep 1s\nshow\n"
        with self.session(self.variant("hybrid.py"), "--nodes", 4, script=script):
            self.page.click("#tabs button", "Log")
            self.page.wait_for_text("#log", "●")
            self.page.wait_for_text("#findings", "n2 restarted later, and caught up.")
            self.assertNotIn("skipped", self.page.text("#findings"))

    def test_every_message_and_every_value_can_be_found(self):
        page = self.page
        rows = "document.querySelectorAll('#messages .item').length"
        script = "".join(f"n1 broadcast {value}\n" for value in range(101, 124))
        with self.session(self.variant("hybrid.py"), "--nodes", 3, script=script):
            page.click("#tabs button", "Messages")
            page.wait_for_text("#messages", "119 120 and 3 more")
            page.press("p")
            page.click("#messages button", "Show more")
            page.wait(f"{rows} > 60")
            page.click("#filter")
            for key in "tree n3 101":
                page.press(key)
            # If gossip overtakes the tree, n3 forwards the value to n1, too.
            page.wait(f"{rows} <= 2")
            self.assertIn("n1 → n3 broadcast 101 tree", " ".join(page.text("#messages").split()))

            self.assertEqual(page.text("#values option"), "23 values")
            page.choose("#values select", "101")
            page.wait_for_text("#values [aria-pressed=true]", "101")

            page.command("trace")
            page.wait_for_text("#tabs", "Log (new)")
            self.assertEqual(page.text("#tabs [aria-pressed=true]"), "Messages")
            page.click("#tabs button", "Log")
            page.wait_for_text("#log", "n1 → n3  gossip_sync")

    def test_a_missing_acknowledgement_stands_out(self):
        old = 'reply(message, type="broadcast_ack" if src in tree else "broadcast_ok")'
        with self.session(
            self.variant("failure.py", (old, "src in tree or reply(message)")), "--nodes", 2
        ):
            self.page.click(node("n1"))
            self.page.wait_for_text("#findings", "acknowledge 1 “broadcast” message")

    def test_a_dead_timer_comes_first_and_one_click_runs_the_repaired_file(self):
        page = self.page
        program = self.variant("rounds.py", ("    if values:", "    if values[0]:"))
        with self.session(program, "--nodes", 2, "0.05"):
            page.wait_for_text("#findings li", "n1 and n2 wrote a traceback to stderr: IndexError")
            page.click("#findings button")
            page.wait_for_text("#inspector", "in gossip_round")
            self.variant("rounds.py")
            page.click("#banners button", "Restart with it")
            page.wait("!document.querySelector('.banner')")
            page.click(node("n1"))
            self.shows("n2", "has 42")
            self.assertNotIn("traceback", page.text("#findings"))

    def test_a_timer_that_stops_silently_stands_out(self):
        stops = "if values:\n            with lock:\n                return gossip_round()"
        program = self.variant("rounds.py", ("with lock:\n            gossip_round()", stops))
        with self.session(program, "--nodes", 2, "0.5"):
            self.page.click(node("n1"))
            self.page.wait_for_text("#findings", "n1 sent its last “gossip_sync”")

    def test_a_failed_test_opens_at_its_value_and_shows_who_was_cut_off(self):
        program = self.variant("node.py")
        plan = '{"at_ms":0,"start":"partition","shape":"one","side":["n2"]}'
        (self.folder / "plan").write_text(plan)
        flags = "--virtual --nodes 3 --time-limit 5 --seed 1 --fault-plan plan --out run"
        command = [GOSSIPER, "test", program, *flags.split()]
        run = subprocess.run(command, cwd=self.folder, capture_output=True, text=True)
        self.assertIn("watch   gossiper play --web --recording run ", run.stdout)
        with self.session("--recording", self.folder / "run", "--nodes", 1):
            self.page.wait_for_text("#banners", "The run is invalid.")
            self.page.wait_for_text("#findings", self.page.text(".guilty b") + " is missing at")
            self.assertNotIn("Replay on", self.page.text("#banners"))
            self.page.run("import('./state.js').then((it) => it.seek(2000))")
            self.page.wait_for_text("#roster [data-key=n2]", "cut off")
            self.page.click("#banners button", "Live cluster")
            self.page.click("#hold")
            self.page.wait_for_text("#caption", "timers go on: the program runs in real time")

    def test_a_long_value_gets_a_label(self):
        with self.session("--nodes", 1, script="n1 broadcast 405652312\n"):
            self.page.wait_for_text("#values", "v1 = 405652312")
            self.assertEqual(self.page.text("#roster .value"), "v1")

    def test_the_page_does_not_wake_a_node_that_gets_no_messages(self):
        logs = "    print(kind, file=sys.stderr, flush=True)\n    reply = {"
        program = self.variant("node.py", ("    reply = {", logs))
        with self.session(program, "--nodes", 2, script="cut n1 n2\nn1 broadcast 42\n"):
            self.page.wait_for_text("#findings", "42 is missing at n2")
            self.page.command("stderr n2")
            self.page.wait_for_text("#log", "the end of n2's stderr")
            self.assertEqual(self.page.text("#log").split().count("read"), 1)

    def test_requests_that_fail_do_not_end_a_replay(self):
        refuses = 'elif kind == "brodcast":\n        reply.update(type="error", code=10)\n    else:'
        program = self.variant("node.py", ("else:", refuses))
        with self.session(program, "--nodes", 1) as address:
            for line in ["n1 brodcast 1", "n1 gossip_round", "n1 broadcast 2"]:
                self.page.command(line)
            self.page.wait_for_text("#log", "broadcast_ok")
            script = request(address, "session.play")[1]
        replay = subprocess.run(
            [GOSSIPER, "play", program], input=script, text=True, capture_output=True
        )
        self.assertEqual(replay.returncode, 0, replay)
        self.assertIn("n1: broadcast_ok", replay.stdout)

    def test_a_failure_of_check_opens_at_the_message_that_breaks_the_rule(self):
        program = self.variant("fanout.py", (" if peer != source]", "]"))
        command = [GOSSIPER, "check", program, "--task", "fanout", "--seed", "7", "--seeds", "2"]
        subprocess.run([*command, "--no-shrink"], cwd=self.folder, capture_output=True)
        [file] = self.folder.glob("store/check/*.play")
        lines = file.read_text().splitlines()
        head, *entries = (json.loads(line[2:]) for line in lines if line.startswith("#:"))
        sent = {it["id"]: it for it in entries if it["event"] == "sent"}
        came, back = (sent[number] for number in head["mark"]["messages"])
        self.assertEqual((came["from"], came["to"]), (back["to"], back["from"]))
        with self.session(program, "--recording", file):
            self.page.wait_for_text("#banners", "A value never goes back to its source")
            self.page.wait_for_text("#inspector", f"{back['from']} → {back['to']}")
            shown = json.loads(self.page.text("#inspector pre:not(.source)"))
            self.assertEqual(shown["body"], json.loads(back["body"]))
            self.page.wait_for_text("#inspector", f"Line {back['source']['number']} of ")
            self.assertIn('send(peer, {"type": "gossip"', self.page.text("#inspector .source"))

    def test_what_a_node_prints_stays_text(self):
        page = self.page
        markup = "<img src=x><b id=injected>"
        program = self.variant(
            "node.py", ("for line in", f"print('{markup}', file=sys.stderr)\nfor line in")
        )
        with self.session(program, "--nodes", 2):
            page.wait_for_text("#roster", markup)
            page.command(f'n1 broadcast "{markup}"')
            page.wait_for_text("#log", f'"{markup}" reached n2')
            page.click("#tabs button", "Messages")
            page.click("#messages button", "n1 → n2")
            page.wait_for_text("#inspector", markup)
            self.assertEqual(page.run("document.querySelectorAll('img, #injected').length"), 0)

    def test_a_recording_opens_at_the_marked_message_and_replays(self):
        page = self.page
        file = self.folder / "failure.play"
        program = self.variant("node.py")
        script = f"n1 broadcast 7\nwait 7\nsave {file}\n"
        command = [GOSSIPER, "play", program, "--nodes", "3", "--topology", "line"]
        subprocess.run(command, input=script, text=True, check=True, capture_output=True)
        text = file.read_text()
        entries = [json.loads(line[2:]) for line in text.splitlines() if line.startswith("#:")]
        marked = next(it["id"] for it in entries if (it.get("from"), it.get("to")) == ("n2", "n3"))
        mark = {"rule": "A forward has a msg_id.", "detail": "n2 sent none.", "messages": [marked]}
        # The page must not let a file choose a file either.
        text = text.replace('"mark":null', f'"mark":{json.dumps(mark)}')
        file.write_text(f"save {self.folder}/planted\n{text}")
        with self.session(program, "--recording", file):
            page.wait_for_text("#banners", mark["rule"])
            page.wait_for_text("#inspector", "n2 → n3")
            self.shows("n2", "has 7")
            self.shows("n3", "has no value")
            page.click("#banners button", "Replay")
            self.shows("n3", "has 7")
        self.assertFalse((self.folder / "planted").exists())

    def test_only_the_page_drives_the_session_and_it_names_no_file(self):
        with play(GOSSIPER, "--nodes", 1) as address:
            own = f"http://{urlsplit(address).netloc}"
            self.assertTrue(own.startswith("http://127.0.0.1:"))
            for path, headers in [
                ("/command", {"Origin": own}),
                (f"/{'0' * 32}/command", {"Origin": own}),
                ("command", {}),
                ("command", {"Origin": "http://example.test"}),
                ("command", {"Origin": "http://example.test", "Host": "example.test"}),
                ("command", {"Origin": own, "Sec-Fetch-Site": "cross-site"}),
            ]:
                self.assertEqual(
                    request(address, path, "kill n1", **headers)[0].status, 403, headers
                )
            self.assertEqual(request(address, "/live")[0].status, 403)
            self.assertEqual(request(address, "../Cargo.toml")[0].status, 404)
            huge = {"Content-Length": str(10**15)}
            self.assertEqual(request(address, "command", "", **huge)[0].status, 413)
            for line in [
                f"save {self.folder}/x",
                f"show\nsave {self.folder}/x",
                "quit",
                "restart /bin/sh",
            ]:
                self.assertTrue(
                    json.loads(request(address, "command", line, Origin=own)[1])["error"], line
                )
            self.assertEqual(list(self.folder.iterdir()), [])
            # None of the refused requests has killed n1.
            self.assertEqual(
                request(address, "command", "kill n1", Origin=own)[1], '{"error":null}'
            )
            policy = request(address, "")[0].headers["Content-Security-Policy"]
            for part in ["default-src 'none'", "script-src 'self';", "frame-ancestors 'none'"]:
                self.assertIn(part, policy)

    def test_the_page_works_through_a_forwarded_port_only_if_a_flag_names_it(self):
        with socket.socket() as unused:
            unused.bind(("127.0.0.1", 0))
            port = unused.getsockname()[1]
        # Chromium resolves this name to loopback, and the server takes it for a foreign one.
        name = f"lab.localhost:{port}"
        flags = ["--nodes", 1, "--web-port", port, "--web-origin", f"http://{name}"]
        with self.session(*flags) as address:
            self.page.click(node("n1"))
            self.shows("n1", "has 42")
            local = address.replace("lab.localhost", "127.0.0.1")
            self.assertEqual(request(local, "/live", Host=name)[0].status, 403)
        with play(GOSSIPER, "--nodes", 1) as address:
            self.assertEqual(request(address, "", Host=name)[0].status, 403)

    def test_the_server_limits_what_it_holds_and_recovers(self):
        with play(GOSSIPER, "--nodes", 1) as address, ExitStack() as stack:
            url = urlsplit(address)
            idle = [
                stack.enter_context(socket.create_connection((url.hostname, url.port), PATIENCE))
                for _ in range(65)
            ]
            self.assertEqual(idle[-1].recv(1), b"")
            stack.close()
            for _ in range(PATIENCE * 10):
                try:
                    status = request(address, "", Cookie="x" * 40000)[0].status
                    break
                except ConnectionError:
                    time.sleep(0.1)
            self.assertEqual(status, 400)


class Prompt(unittest.TestCase):
    def test_pasted_lines_run_without_another_key(self):
        ours, theirs = pty.openpty()
        self.addCleanup(os.close, ours)
        command, env = [GOSSIPER, "play", "--nodes", "1"], {**os.environ, "TERM": "xterm"}
        process = subprocess.Popen(command, stdin=theirs, stdout=theirs, env=env)
        os.close(theirs)
        self.addCleanup(process.wait)
        self.addCleanup(process.terminate)

        def expect(text):
            printed = b""
            while text not in printed:
                self.assertTrue(select.select([ours], [], [], PATIENCE)[0], printed)
                printed += os.read(ours, 4096)

        expect(b"> ")
        os.write(ours, b'n1 broadcast 7\rn1 {"type": "read", "msg_id": 1}\r')
        expect(b"read_ok messages=[7]")


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])

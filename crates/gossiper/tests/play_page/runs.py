"""Opens runs of `gossiper test` in `gossiper play --web` and as reports. `main.rs` runs this.

python3 runs.py GOSSIPER CHROMIUM [unittest's arguments]
"""

import json
import math
import re
import subprocess
import sys
import tempfile
import unittest
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

from browser import Browser, play
from truth import Truth, lines

GOSSIPER, CHROMIUM = sys.argv[1:3]
NODE = Path(__file__).resolve().parent / "simple_node.py"

# A probe may follow a message this much later, so a loss may show this much later. In ms.
PROBE_DELAY = 150
# A node needs up to this long to handle a message, or to restart.
HANDLING = 5

KILLS = "--nemesis partition,kill --nemesis-interval 2 --time-limit 8 --rate 12 --latency 20"
PARTITIONS = "--nemesis partition --nemesis-interval 2 --time-limit 8 --rate 12 --latency 20"
MANY_VALUES = "--nodes 3 --nemesis partition,kill --nemesis-interval 2 --time-limit 8 --rate 330"
RUNS = [
    *(("floods", KILLS, seed) for seed in range(1, 7)),
    *(("batches", KILLS, seed) for seed in range(1, 4)),
    *(("replaces", KILLS, seed) for seed in range(1, 4)),
    *(("replaces", PARTITIONS, seed) for seed in range(4, 6)),
    ("ignores", KILLS, 1),
    ("floods", KILLS.replace("kill", "pause"), 1),
    ("floods", f"{KILLS} --concurrency 3", 7),
    ("floods", f"{KILLS} --no-probes", 8),
    ("replaces", f"{KILLS} --no-probes", 6),
    ("floods", MANY_VALUES, 1),
]

# For each moment: the findings, and for each node the values that it is drawn with, or may have.
STATEMENTS = """(async (moments) => {
    const { trace } = (await import("./state.js")).state;
    return Promise.all(moments.map(async (t) => {
        const values = trace.valuesAt(t);
        const path = `opened/findings?${Math.ceil(t * 1000)}`;
        const ask = (body) => fetch(path, { method: "POST", body });
        const focuses = [trace.guilty ?? "", "", values[values.length >> 1] ?? ""];
        const findings = await Promise.all(focuses.map(async (it) => (await ask(it)).json()));
        const where = (node, test) => values.filter((value) => node[test]?.(value, t)).map(Number);
        return {
            values: values.map(Number),
            findings: findings.flat().map((it) => it.text),
            nodes: trace.nodes.map((it) => [it.name, where(it, "has"), where(it, "mayHave")]),
        };
    }));
})"""

# For each value: the report's story, and the notes on the diagram's lanes.
STORIES = """(async (values) => {
    const input = document.querySelector(".filters input");
    const { fillText } = CanvasRenderingContext2D.prototype;
    let notes;
    CanvasRenderingContext2D.prototype.fillText = function (text, ...place) {
        if (/ it\\b/.test(text)) notes?.set(place[1], text);
        fillText.call(this, text, ...place);
    };
    const told = [];
    for (const value of values) {
        input.value = value;
        input.dispatchEvent(new Event("change"));
        notes = new Map();
        await new Promise(requestAnimationFrame);
        await new Promise(requestAnimationFrame);
        told.push([document.querySelector(".story").textContent, [...notes.values()]]);
    }
    return told;
})"""

NODES = r"n\d+(?:(?:,? and|,) n\d+)*"


def named(text):
    return re.findall(r"n\d+", text)


def as_saved_by_0_13(folder):
    values = [
        {key: it[key] for key in it.keys() - {"losses"}} for it in lines(folder / "values.jsonl")
    ]
    (folder / "values.jsonl").write_text("".join(f"{json.dumps(it)}\n" for it in values))


class Runs(unittest.TestCase):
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
        self.checked = Counter()

    def run_test(self, kind, flags, seed):
        """Returns the run's folder, and what the command has printed."""
        out = Path(tempfile.mkdtemp(dir=self.folder))
        command = [GOSSIPER, "test", f"'{sys.executable}' -S '{NODE}' {kind}", *flags.split()]
        command += ["--virtual", "--seed", str(seed), "--out", out]
        run = subprocess.run(command, capture_output=True, text=True)
        self.assertIn(run.returncode, (0, 1), run)
        return out, run.stdout

    @contextmanager
    def opened(self, recording):
        with play(GOSSIPER, "--recording", recording, "--nodes", 1) as address:
            try:
                self.page.open(address)
                self.page.wait("document.body.classList.contains('opened')")
                yield
            finally:
                self.page.call("Page.navigate", url="about:blank")
        self.assertEqual(self.page.errors, [])

    def statements(self, moments):
        return self.page.run(f"{STATEMENTS}({json.dumps(moments)})")

    def stories(self, folder, values):
        address = (folder / "report.html").as_uri()
        self.page.call("Page.navigate", url=address)
        self.page.wait(f"location.href === '{address}' && document.querySelector('.story')")
        return self.page.run(f"{STORIES}({json.dumps(values)})")

    def first_finding(self):
        self.page.wait("document.querySelector('#findings li:is(.odd, .bad)')")
        return self.page.text("#findings li")

    def test_the_pages_say_only_what_the_messages_show(self):
        for kind, flags, seed in RUNS:
            with self.subTest(kind=kind, flags=flags, seed=seed):
                folder, printed = self.run_test(kind, flags, seed)
                truth = Truth(folder, kind)
                self.checked["over 1,000 values"] += len(truth.broadcasts) > 1000
                self.assertNotIn("never reached", printed)
                is_watched = "--no-probes" not in flags
                self.check_report(folder, truth, is_watched)
                self.check_recording(folder, truth, is_watched)
                as_saved_by_0_13(folder)
                self.check_recording(folder, truth, is_watched=False)
        # Pages that say nothing at all must not pass.
        for claim in ["over 1,000 values", "missing", "not yet", "forgotten", "ignored", "spread"]:
            self.assertGreater(self.checked[claim], 0, claim)
        for claim in ["killed", "told missing", "told killed", "told forgotten"]:
            self.assertGreater(self.checked[claim], 0, claim)
        self.assertLess(self.checked["unknown, watched"], self.checked["drawn, watched"] / 100)
        self.assertLess(self.checked["unknown"], self.checked["drawn"] / 5)

    def check_recording(self, folder, truth, is_watched):
        moments = truth.moments(12)
        with self.opened(folder):
            statements = self.statements(moments)
        for t, shown in zip(moments, statements, strict=True):
            for name, has, may_have in shown["nodes"]:
                suffix = ", watched" if is_watched else ""
                self.checked[f"drawn{suffix}"] += len(shown["values"])
                self.checked[f"unknown{suffix}"] += len(may_have)
                for value in has:
                    self.check_has(truth, name, value, t, is_watched)
                for value in set(shown["values"]) - {*has, *may_have}:
                    self.check_lacks(truth, name, value, t)
            for finding in shown["findings"]:
                self.check_finding(truth, finding, t, is_watched)

    def check_has(self, truth, name, value, t, is_watched):
        is_true = truth.was(True, name, value, t - PROBE_DELAY, t + HANDLING)
        if not is_true and not is_watched and truth.kind == "replaces":
            # Without the probes' record, nothing shows a loss that no client's read has met.
            listed = truth.next_read(name, t)
            is_true = listed is None or value in listed
        self.assertTrue(is_true, f"{name} is said to have {value} at {t} ms")

    def check_lacks(self, truth, name, value, t):
        is_true = truth.was(False, name, value, t - HANDLING, t + HANDLING)
        if not is_true and truth.kind == "replaces":
            # A value may come and go between two probes.
            is_true = truth.was(False, name, value, t - PROBE_DELAY, t + PROBE_DELAY)
        self.assertTrue(is_true, f"{name} is said to lack {value} at {t} ms")

    def check_finding(self, truth, finding, t, is_watched):
        said = f"at {t} ms: {finding}"
        self.assertNotIn("Nobody has broadcast", finding)
        if truth.kind == "floods":
            self.assertNotIn("from which it had come", finding)
        if found := re.search(rf"({NODES}) had it until", finding):
            self.checked["killed"] += 1
            for name in named(found[1]):
                losses = truth.losses(name, int(finding.split()[0]))
                if is_watched or truth.kind != "replaces":
                    self.assertTrue(any(is_kill and at <= t for at, is_kill in losses), said)
        if found := re.match(rf"(\d+) is (missing|not) at ({NODES})", finding):
            self.checked["missing" if found[2] == "missing" else "not yet"] += 1
            value = int(found[1])
            for name in named(found[3]):
                self.check_lacks(truth, name, value, t)
            if found := re.search(r"(n\d+) received it .* but doesn.t list it", finding):
                self.checked["ignored"] += 1
                self.assertIn(truth.kind, ("ignores", "replaces"), said)
                self.check_lacks(truth, found[1], value, t)
        elif found := re.match(rf"({NODES}) listed (\d+), and later didn", finding):
            self.checked["forgotten"] += 1
            for name in named(found[1]):
                self.assertIn(False, [it for _, it in truth.losses(name, int(found[2]))], said)
        elif found := re.match(r"(\d+) reached every running node in ([\d.]+) s", finding):
            self.checked["spread"] += 1
            value = int(found[1])
            at = truth.broadcasts[value] + float(found[2]) * 1000
            if not any(truth.kills.values()) and not any(truth.pauses.values()) and is_watched:
                for name in truth.names:
                    self.assertTrue(truth.was(True, name, value, at - PROBE_DELAY, at + 10), said)

    def check_report(self, folder, truth, is_watched):
        values = sorted(truth.broadcasts)[:: math.ceil(len(truth.broadcasts) / 12)]
        for value, (story, notes) in zip(values, self.stories(folder, values), strict=True):
            self.assertNotIn("never", story + "".join(notes))
            lacking = [name for name in truth.names if not truth.has(name, value, truth.end)]
            found = re.search(rf"missing on ({NODES})", story)
            self.checked["told missing"] += bool(found)
            missing = named(found[1]) if found else []
            self.assertEqual(len(notes), len(missing), story)
            if truth.kind == "replaces":
                # Its gossip goes on during the final reads.
                for name in missing:
                    self.check_lacks(truth, name, value, truth.end)
            else:
                self.assertEqual(missing, lacking, story)
            for claim, note, words in [
                ("told killed", "lost it in a kill", "had it until"),
                ("told forgotten", "forgot it", "listed it,"),
            ]:
                found = re.search(rf"({NODES}) {words}", story)
                self.checked[claim] += bool(found)
                self.assertEqual(notes.count(note), len(named(found[1])) if found else 0, story)
                for name in named(found[1]) if found else []:
                    causes = [is_kill for _, is_kill in truth.losses(name, value)]
                    if is_watched or truth.kind != "replaces":
                        self.assertIn(claim == "told killed", causes, story)

    def killed_holder(self):
        """A run in which n1 has value 0 from the start, passes it on, and is killed at 2 s."""
        plan = '{"at_ms":2000,"start":"kill","nodes":["n1"]}\n{"at_ms":3000,"stop":"kill"}\n'
        (self.folder / "plan").write_text(plan)
        return self.run_test("floods", f"--time-limit 4 --fault-plan {self.folder}/plan", 1)[0]

    def test_a_run_with_over_1000_values_opens_at_its_lost_value(self):
        plan = '{"at_ms":7500,"start":"partition","shape":"one","side":["n1"]}'
        (self.folder / "plan").write_text(plan)
        flags = f"--nodes 2 --time-limit 8 --rate 330 --fault-plan {self.folder}/plan"
        folder, _ = self.run_test("floods", flags, 1)
        [example] = [it["value"] for it in lines(folder / "values.jsonl") if it.get("is_example")]
        self.assertGreater(example, 1000)
        with self.opened(folder):
            self.assertRegex(self.first_finding(), rf"^{example} is missing at")
            self.assertNotIn("Nobody", self.page.text("#findings"))
            self.assertRegex(self.page.text("#banners"), r"only the values \d+ to \d+")

    def test_the_report_says_that_a_killed_node_had_its_value(self):
        [(story, notes)] = self.stories(self.killed_holder(), [0])
        self.assertRegex(story, r"n1 had it until it was killed at 2\.0+\ss\. .* on n1\.$")
        self.assertEqual(notes, ["lost it in a kill"])

    def test_a_killed_node_is_drawn_with_what_it_had(self):
        folder = self.killed_holder()
        truth = Truth(folder, "floods")
        with self.opened(folder):
            [shown] = self.statements([1999])
        had = sorted(value for value in truth.broadcasts if truth.has("n1", value, 1999))
        self.assertEqual(shown["nodes"][0], ["n1", had, []])

    def test_a_forgotten_value_leaves_the_picture_when_it_leaves_the_node(self):
        folder, _ = self.run_test("replaces", PARTITIONS.replace("--rate 12", "--rate 3"), 1)
        truth = Truth(folder, "replaces")
        spans = [
            (name, value, since, until)
            for name in truth.names
            for value, changes in truth.changes[name].items()
            for since, until, again in zip(
                changes[::2], changes[1::2], [*changes[2::2], math.inf], strict=False
            )
            if min(until - since, again - until) > 2 * PROBE_DELAY
            # No probe follows a client's broadcast.
            if since != truth.broadcasts[value]
        ][:10]
        self.assertTrue(spans)
        with self.opened(folder):
            for name, value, since, until in spans:
                moments = self.statements([since + HANDLING, until - HANDLING, until + PROBE_DELAY])
                place = truth.names.index(name)
                drawn = [value in shown["nodes"][place][1] for shown in moments]
                self.assertEqual(drawn, [True, True, False], (name, value, since, until))

    def test_a_failed_run_of_25_nodes_is_readable_on_a_laptop(self):
        flags = "--nodes 25 --nemesis partition --nemesis-interval 1 --time-limit 2 --rate 30"
        self.page.resize(1366, 650)
        with self.opened(self.run_test("floods", flags, 5)[0]):
            self.first_finding()
            boxes = "[...document.querySelectorAll('{}')]"
            boxes += ".map((it) => it.getBoundingClientRect().toJSON())"
            self.page.center("#nodes button")
            [stage], nodes, chips = (
                self.page.run(boxes.format(it)) for it in ("#stage", "#nodes button", "#values > *")
            )
            self.assertGreater(stage["height"], 250)
            for node in nodes:
                self.assertGreater(node["width"], 30)
                for chip in chips:
                    is_beside = chip["right"] <= node["left"] or node["right"] <= chip["left"]
                    self.assertTrue(is_beside or chip["bottom"] <= node["top"], (chip, node))
            self.assertNotIn("end up on every node", self.page.text("#banners"))
            self.page.click("#banners summary")
            self.page.wait_for_text("#banners", "end up on every node")

    def test_the_keys_of_the_live_cluster_do_nothing_in_a_recording(self):
        with self.opened(self.killed_holder()):
            for key in "hsdk":
                self.page.press(key)
            state = "(await import('./state.js')).state"
            found = f"(async () => [{state}.trace === {state}.opened, {state}.tool])()"
            self.assertEqual(self.page.run(found), [True, "broadcast"])

    def test_the_lost_value_of_a_node_that_batches_is_the_first_finding(self):
        plan = '{"at_ms":3000,"start":"partition","shape":"one","side":["n2"]}'
        (self.folder / "plan").write_text(plan)
        flags = f"--time-limit 4 --rate 30 --fault-plan {self.folder}/plan"
        with self.opened(self.run_test("batches", flags, 1)[0]):
            self.assertRegex(self.first_finding(), rf"^{self.page.text('.guilty b')} is missing at")
            self.assertNotRegex(self.page.text("#findings"), r"All \d+ rounds")

    def test_a_saved_session_says_how_to_start_it(self):
        file = self.folder / "session.play"
        script = f"n1 broadcast 7\nwait 7\nsave {file}\n"
        subprocess.run([GOSSIPER, "play"], input=script, text=True, check=True, capture_output=True)
        with self.opened(file):
            self.page.wait_for_text("#caption", "Press Play")

    def test_failures_leave_a_trace_and_an_ended_session_offers_no_download(self):
        page = self.page
        with play(GOSSIPER, "--nodes", 2, script="hold\nn1 broadcast 1\ndrop\n") as address:
            page.open(address)
            page.choose("#speed", "0")
            page.wait_for_text("#faults", "held")
            page.command("kill n7")
            page.wait("/> kill n7\\n.*n7/.test(document.getElementById('log').innerText)")
            page.click("#tabs button", "Messages")
            page.click("#filter")
            page.call("Input.insertText", text="lost")
            page.wait_for_text("#messages", "dropped")
        page.wait_for_text("#banners", "The session has ended.")
        self.assertTrue(page.run("document.getElementById('save').hidden"))
        page.call("Page.navigate", url="about:blank")


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])

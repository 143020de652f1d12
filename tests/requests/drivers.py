"""Carries out the same operations with the commands, and with both clients."""

import asyncio
import itertools
import json
import os
import queue
import subprocess
import tempfile
import threading
from pathlib import Path
from typing import NamedTuple

from cluster import GOSSIPERD

from gossiper import Gossiper, GossiperError


class Job(NamedTuple):
    operation: str
    urls: list[str]
    topic: str
    timeout: float
    # A command has no such option: it tries each URL once.
    retry_for: float = 0
    token: str | None = None


class Outcome(NamedTuple):
    ok: bool
    # The result, or the error.
    text: str


def command(job):
    with tempfile.TemporaryDirectory() as folder:
        name, *arguments = {
            "get": ["get", "p/old"],
            "keys": ["keys"],
            "history": ["subscribe", "--history"],
            "view": ["sync", f"{folder}/files", "--once"],
            "set": ["set", "new", "new"],
            "large": ["set", "new"],
            "publish": ["publish", "new"],
            "prefix": ["remove", "--prefix", "p/"],
            "removal": ["remove-topic"],
        }[job.operation]
        arguments += ["--url", ",".join(job.urls), f"--timeout={job.timeout}s"]
        if job.token:
            Path(folder, "token").write_text(job.token)
            arguments.append(f"--token-file={folder}/token")
        os.mkdir(f"{folder}/files")
        value = "x" * 10**6 if job.operation == "large" else ""
        done = subprocess.run(
            [GOSSIPERD, name, job.topic, *arguments], input=value, capture_output=True, text=True
        )
        if done.returncode:
            return Outcome(False, done.stderr)
        file = Path(folder, "files/p/old")
        return Outcome(True, file.read_text() if job.operation == "view" else done.stdout)


def python(job):
    async def operate(gossiper, topic):
        match job.operation:
            case "get":
                return await topic.get("p/old")
            case "keys":
                return (await topic.entries())[0].value
            case "history":
                return (await anext(topic.history())).text
            case "view":
                return (await topic.view())["p/old"]
            case "set":
                return await topic.set("new", "new")
            case "large":
                return await topic.set("new", "x" * 10**6)
            case "publish":
                return await topic.publish("new")
            case "prefix":
                return await topic.remove_prefix("p/")
            case "removal":
                return await gossiper.remove_reader(job.topic)
            case "batch":
                return await topic.publish_batch(["one", "two"])
            case "set_if_absent":
                return await topic.set("new", "new", if_absent=True)
            case "set_if_match":
                return await topic.set("p/old", "new", if_match=(await topic.entry("p/old")).id)
            case "remove":
                return await topic.remove("p/old")
            case "remove_if_match":
                return await topic.remove("p/old", if_match=(await topic.entry("p/old")).id)
            case "restore":
                return await topic.restore("p/old")
            case "import":
                return await topic.import_keys('{"key":"a","payload":""}', prune=True)
            case "large_import":
                lines = (json.dumps({"key": str(it), "payload": "x" * 500}) for it in range(10**4))
                return await topic.import_keys("\n".join(lines))
            case "hold":
                return await topic.hold("new", "new", ttl=600)
            case "confirm":
                messages = topic.messages(reader=job.topic, auto_confirm=False)
                return await messages.confirm(await anext(messages))

    async def main():
        options = {"timeout": job.timeout, "retry_for": job.retry_for, "token": job.token}
        async with Gossiper(job.urls, **options) as gossiper:
            try:
                return Outcome(True, str(await operate(gossiper, gossiper.topic(job.topic))))
            except GossiperError as error:
                return Outcome(False, str(error))

    return asyncio.run(main())


class JavaScript:
    """One process serves all threads, because starting Node takes longer than most cases."""

    def __init__(self):
        self._process = subprocess.Popen(
            ["node", Path(__file__).with_name("driver.js")],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            bufsize=0,
        )
        self._ids, self._answers = itertools.count(), {}
        threading.Thread(target=self._read, daemon=True).start()

    def __call__(self, job):
        id = next(self._ids)
        answers = self._answers[id] = queue.Queue()
        line = json.dumps({"id": id, **job._asdict(), "retryFor": job.retry_for})
        self._process.stdin.write(line.encode() + b"\n")
        answer = answers.get()
        assert answer["ok"] is not None, answer["text"]
        return Outcome(answer["ok"], answer["text"])

    def close(self):
        self._process.kill()
        self._process.wait()

    def _read(self):
        with open(self._process.stdout.fileno(), closefd=False) as lines:
            for answer in map(json.loads, lines):
                self._answers[answer["id"]].put(answer)
        for answers in list(self._answers.values()):
            answers.put({"ok": None, "text": "Node has ended"})

#!/usr/bin/env python3
"""Measures the CPU time of the clients for Python and JavaScript, beside that of NATS's clients.

Each round runs one client of each system, in a new process, against one server of each kind. A row
has the medians of the rounds, and then the range of the ratio. First install the libraries:

  pip install --requirement bench/clients/requirements.txt clients/python/
  npm ci --prefix bench/clients
"""

import argparse
import re
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).resolve().parent
PYTHON, JAVASCRIPT = [sys.executable, HERE / "client.py"], ["node", HERE / "client.js"]
# These seconds only end a server or a client that hangs.
PATIENCE = 600


class Row(NamedTuple):
    label: str
    case: str
    items: int
    """The number of requests or messages. A row shows the time for one of them."""
    size: int = 100
    language: str = "Python"


def rows() -> Iterator[Row]:
    yield Row("a script with one `get`", "script", 1)
    for language, requests in ("Python", 1000), ("JavaScript", 5000):
        yield Row("`get`", "get", requests, language=language)
        yield Row("`set`", "set", requests // 2, language=language)
        yield Row("`set`, 16 in flight", "set-16", requests, language=language)
        yield Row("history", "history", 30_000, language=language)
        yield Row("a reader", "reader", 30_000, language=language)
        yield Row("receiving 1 MB", "history", 30, 1_000_000, language)
    yield Row("`get`", "get", 1000, language="blocking Python")
    yield Row("history", "history", 30_000, language="blocking Python")
    yield Row("a reader", "reader", 30_000, language="blocking Python")


def find(program: str) -> str:
    if not (path := shutil.which(program)):
        raise SystemExit(f"can't find {program}: install it, or name its path (see --help)")
    return path


def serve(stack: ExitStack, command: list[str], port: int) -> None:
    """Starts a server, and waits until it listens. The stack ends it."""
    log = stack.enter_context(tempfile.TemporaryFile("w+"))  # noqa: SIM115
    process = stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log))
    stack.callback(process.kill)
    end = time.monotonic() + PATIENCE
    while process.poll() is None and time.monotonic() < end:
        with suppress(OSError), socket.create_connection(("127.0.0.1", port)):
            return
        time.sleep(0.1)
    log.seek(0)
    raise SystemExit(f"{command[0]} doesn't listen. It has logged:\n{log.read()}")


def start_servers(stack: ExitStack, options: argparse.Namespace) -> dict[str, str]:
    """Returns the URL of each system."""
    gossiperd, nats, port = find(options.gossiperd), find(options.nats), options.port
    folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-"))
    subprocess.run([gossiperd, "secret", f"{folder}/secret"], check=True, capture_output=True)
    flags = [f"--secret-file={folder}/secret", f"--data={folder}/node", "--name=n"]
    flags += [f"--http=127.0.0.1:{port}", f"--listen=127.0.0.1:{port}"]
    serve(stack, [gossiperd, "serve", *flags], port)
    serve(stack, [nats, "-a=127.0.0.1", f"-p={port + 1}", "-js", f"-sd={folder}/nats"], port + 1)
    return {"gossiper": f"http://127.0.0.1:{port}", "nats": f"nats://127.0.0.1:{port + 1}"}


def run(system: str, url: str, row: Row, name: str) -> float:
    """Returns the client's CPU time for one item, in microseconds."""
    if system == "gossiper" and row.language == "blocking Python":
        system = "blocking"
    program = JAVASCRIPT if row.language == "JavaScript" else PYTHON
    command = map(str, [*program, system, url, row.case, row.items, row.size, name])
    return float(subprocess.check_output([*command], timeout=PATIENCE)) / row.items * 1e6


def compare(urls: dict[str, str], row: Row, rounds: int, filled: set[str]) -> str:
    # Clients of all languages read the same messages.
    is_stream = row.case in ("history", "reader")
    name = f"messages-{row.items}-{row.size}" if is_stream else "keys"
    if name not in filled:
        filled.add(name)
        fill = row._replace(case="fill-messages" if is_stream else "fill-keys", language="Python")
        for system, url in urls.items():
            run(system, url, fill, name)
    pairs = [[run(system, url, row, name) for system, url in urls.items()] for _ in range(rounds)]
    ours, theirs = (statistics.median(times) for times in zip(*pairs, strict=True))
    ratios = [own / other for own, other in pairs]
    ratio = f"{statistics.median(ratios):.2f} ({min(ratios):.2f}\N{EN DASH}{max(ratios):.2f})"
    return f"| {row.language}, {row.label} | {ours:,.0f} | {theirs:,.0f} | {ratio} |"


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--gossiperd", default="gossiperd", metavar="PATH")
    parser.add_argument("--nats", default="nats-server", metavar="PATH")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--only", default="", metavar="REGEX", help="selects rows by their label")
    parser.add_argument("--holds", type=int, default=2000, help="how many holds Python renews")
    parser.add_argument("--port", type=int, default=28_500, help="the first of two loopback ports")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    filled: set[str] = set()
    with ExitStack() as stack:
        urls = start_servers(stack, options)
        print("| | gossiper, µs | NATS, µs | ratio |\n| --- | --- | --- | --- |")
        for row in rows():
            if re.search(options.only, f"{row.language}, {row.label}"):
                print(compare(urls, row, options.rounds, filled), flush=True)
        if re.search(options.only, "Python, holds"):
            cost = run("gossiper", urls["gossiper"], Row("", "holds", options.holds), "holds")
            print(f"| Python, renewing one of {options.holds:,} holds | {cost:,.0f} | | |")


if __name__ == "__main__":
    main()

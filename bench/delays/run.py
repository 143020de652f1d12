#!/usr/bin/env python3
"""Measures the delay of a change beside NATS's key-value store, and prints a table in Markdown.

Three nodes are 80 ms of round trip apart. A delay lasts from a write until the watcher of the last
other node has the change. A cell has the median of the runs, and their range. In each run, all
cases and systems have clusters of their own, side by side. A run takes about 80 seconds.

It needs Linux with util-linux, iproute2, and openssl, access to /dev/net/tun, and NATS 2.11 or
later. All traffic stays in network namespaces of its own, and the data is in $TMPDIR. The exit
status is 1 if a cluster has failed or exceeded --timeout, or if the machine was too busy to keep
the network's timing.
"""

import argparse
import asyncio
import json
import math
import os
import re
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

from cases import CASES
from network import TOLERANCE

# A trial is disturbed if a larger share of its packets is late. That could change a p99.
LATE_MAX = 0.01
# The seconds between the starts of two clusters, which need more CPU time than running ones.
STAGGER = 0.2
# The seconds after which a trial fails. It takes about 80, and 60 more if a change never arrives.
TIMEOUT = 240


@dataclass(frozen=True)
class Column:
    system: str
    program: str
    title: str


@dataclass
class Result:
    figures: list[float]
    late: float
    """The share of packets that the switch has delivered late."""


Results = dict[tuple[str, Column], list[Result]]
"""The trials of each case and column, without those that have failed."""


def find(program: str) -> str:
    path = shutil.which(program)
    if not path:
        raise SystemExit(f"can't find {program}: install it, or name its path (see --help)")
    return os.path.abspath(path)


def column_of(system: str, program: str, prefix: str = "") -> Column:
    path = find(program)
    output = subprocess.check_output([path, "--version"], text=True)
    version = re.search(r"\d+\.\d+\.\d+\S*", output)
    if not version:
        raise SystemExit(f"{program} --version prints no version: is it {system}?")
    return Column(system, path, f"{prefix}{system} {version[0]}")


async def run_trial(
    case: str, column: Column, phase: float, wait: float, timeout: float
) -> Result | None:
    await asyncio.sleep(wait)
    # Without root, a user namespace gives the right to make the others. When the first process of
    # a PID namespace ends, the kernel ends the servers in it.
    command = ["unshare", "--map-root-user", "--net", "--pid", "--kill-child", sys.executable]
    command += [str(Path(__file__).with_name("trial.py")), column.system, column.program]
    with tempfile.TemporaryDirectory(prefix="bench-", ignore_cleanup_errors=True) as folder:
        process = await asyncio.create_subprocess_exec(
            *command, case, str(phase), folder, stdout=subprocess.PIPE, stderr=subprocess.PIPE
        )
        try:
            # The limit is outside the trial, so it also holds if the trial's event loop is stuck.
            async with asyncio.timeout(timeout):
                output, errors = await process.communicate()
        except TimeoutError:
            reason = f"it hasn't ended within {timeout:g} s (--timeout)"
        else:
            if process.returncode == 0:
                return Result(**json.loads(output))
            reason = errors.decode()
        finally:
            if process.returncode is None:
                process.kill()
                await process.wait()
        print(f"{case} has failed with {column.title}:\n{reason}", file=sys.stderr)
        for log in sorted(Path(folder).glob("*.log")):
            print(f"{log.name} ends:\n{log.read_text(errors='replace')[-1000:]}", file=sys.stderr)
        return None


async def measure(cases: list[str], columns: list[Column], runs: int, timeout: float) -> Results:
    results: Results = {(case, column): [] for case in cases for column in columns}
    for run in range(runs):
        phase = (run + 0.5) / runs
        trials = (run_trial(*key, phase, at * STAGGER, timeout) for at, key in enumerate(results))
        outcomes = await asyncio.gather(*trials)
        if not any(outcomes):
            raise SystemExit("no cluster has run; --help says what the benchmark needs")
        for key, outcome in zip(results, outcomes, strict=True):
            if outcome:
                results[key].append(outcome)
        late = max(outcome.late for outcome in outcomes if outcome)
        print(f"run {run + 1} of {runs}: up to {late:.1%} of packets were late", file=sys.stderr)
    return results


def is_disturbed(trials: list[Result]) -> bool:
    """A median withstands a minority of disturbed trials."""
    return bool(trials) and statistics.median_high(it.late for it in trials) > LATE_MAX


def show(seconds: float) -> str:
    return "undelivered" if seconds == math.inf else f"{seconds * 1000:,.0f}"


def cell(trials: list[Result], row: int, runs: int) -> str:
    figures = [trial.figures[row] for trial in trials]
    if not figures:
        return "failed"
    text, least, most = show(statistics.median(figures)), show(min(figures)), show(max(figures))
    if least != most:
        text += f" ({least}\N{EN DASH}{most})"
    if len(figures) < runs:
        text += f", of {len(figures)} runs"
    return text + " †" * is_disturbed(trials)


def print_table(cases: list[str], columns: list[Column], results: Results, runs: int) -> None:
    lines = [["delay, ms", *(column.title for column in columns), "limit"]]
    lines.append(["---"] * len(lines[0]))
    for case in cases:
        for row, (label, limit) in enumerate(CASES[case].limits.items()):
            cells = (cell(results[case, column], row, runs) for column in columns)
            lines.append([label, *cells, show(limit)])
    for line in lines:
        print(f"| {' | '.join(line)} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--gossiperd", default="gossiperd", metavar="PATH")
    add("--nats", default="nats-server", metavar="PATH", help="an empty path leaves it out")
    add("--earlier", metavar="PATH", help="another gossiperd, which gets a column of its own")
    add("--only", nargs="+", choices=CASES, default=CASES)
    add("--runs", type=int, default=5, metavar="N")
    add("--timeout", type=float, default=TIMEOUT, metavar="SECONDS", help="for each cluster's run")
    options = parser.parse_args()
    if options.runs < 1:
        parser.error("give at least one run")
    for tool in "unshare", "ip", "openssl":
        find(tool)
    columns = [column_of("gossiperd", options.gossiperd)]
    if options.earlier:
        columns.append(column_of("gossiperd", options.earlier, "earlier "))
    if options.nats:
        columns.append(column_of("NATS", options.nats))
    cases = [case for case in CASES if case in options.only]
    # The servers must end with this program.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))

    results = asyncio.run(measure(cases, columns, options.runs, options.timeout))
    print_table(cases, columns, results, options.runs)
    was_busy = any(map(is_disturbed, results.values()))
    if was_busy:
        print(
            f"\n† The machine was too busy, so don't trust this figure. In at least half of the"
            f" runs, over {LATE_MAX:.0%} of the packets were over {show(TOLERANCE)} ms late."
            " Stop other programs, or measure fewer cases at once with --only."
        )
    has_failed = any(len(trials) < options.runs for trials in results.values())
    sys.exit(1 if was_busy or has_failed else 0)


if __name__ == "__main__":
    main()

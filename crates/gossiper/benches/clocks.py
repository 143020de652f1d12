#!/usr/bin/env python3
"""Measures how much faster `check`, `test`, and `compare` are in virtual time than in real time.

    crates/gossiper/benches/clocks.py target/release/gossiper

Each command runs under both clocks, one after the other, which takes about five minutes in all.
The goals hold for two idle cores. The exit code is 1 if a row misses its goal.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

EXAMPLES = Path(__file__).resolve().parents[3] / "examples"
TASKS = ["fanout", "rounds", "failure", "hybrid"]
TIMER = "threading.Thread(target=timer, daemon=True).start()"


class Row(NamedTuple):
    name: str
    goal: float
    commands: list[str]
    exit_code: int = 0


ROWS = [
    Row("check the four examples", 4, [f"check {task}.py --task {task}" for task in TASKS]),
    Row("check a timer of 5 s", 10, ["check rounds.py 5 --task rounds"]),
    Row("check a dead timer, with shrinking", 10, ["check dead.py --task rounds"], exit_code=1),
    # This node sends too many messages for the challenge.
    Row("test node.py, challenge 3d", 6, ["test node.py --challenge 3d --seed 1"], exit_code=1),
    Row("compare the four examples", 10, ["compare " + " ".join(f"{it}.py" for it in TASKS)]),
]


class Cost(NamedTuple):
    wall: float
    cpu: float
    scenarios: int


def measure(gossiper: Path, row: Row, flag: str, folder: Path) -> Cost:
    # A wrapper such as that of pyenv would slow down every start in real time.
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    before, scenarios = os.times(), 0
    for command in row.commands:
        done = subprocess.run(
            [str(gossiper), *command.split(), flag],
            cwd=folder,
            env={**os.environ, "PATH": path},
            capture_output=True,
            text=True,
            check=False,
        )
        if done.returncode != row.exit_code:
            sys.exit(f"{command} {flag} exits with {done.returncode}:\n{done.stdout}{done.stderr}")
        scenarios += sum(map(int, re.findall(r"(\d+) scenarios in", done.stdout)))
    after = os.times()
    cpu = [it.children_user + it.children_system for it in (before, after)]
    return Cost(after.elapsed - before.elapsed, cpu[1] - cpu[0], scenarios)


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("gossiper", type=Path, help="the program, such as target/release/gossiper")
    parser.add_argument("--filter", default="", help="measure only rows whose name contains this")
    args = parser.parse_args()

    print(f"{'':36}{'real time':>20}{'virtual time':>20}{'ratio':>8}{'goal':>6}")
    missed = 0
    with tempfile.TemporaryDirectory() as name:
        folder = Path(shutil.copytree(EXAMPLES, Path(name, "examples")))
        (folder / "dead.py").write_text((folder / "rounds.py").read_text().replace(TIMER, ""))
        for row in (row for row in ROWS if args.filter in row.name):
            real, virtual = (
                measure(args.gossiper.resolve(), row, flag, folder)
                for flag in ("--real-time", "--virtual")
            )
            ratio = real.wall / virtual.wall
            note = "  missed" * (ratio < row.goal)
            note += "  fewer scenarios" * (virtual.scenarios < real.scenarios)
            missed += bool(note)
            times = "".join(f"{it.wall:7.1f} s, {it.cpu:5.1f} CPU" for it in (real, virtual))
            print(f"{row.name:36}{times}{ratio:8.1f}{row.goal:6}{note}", flush=True)
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())

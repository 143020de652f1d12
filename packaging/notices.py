"""Prints the licenses of the libraries inside some programs.

Usage: notices.py RUST_TARGET PROGRAM...
"""

import json
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

from manual import ROOT

NAMES = ("LICENSE", "LICENCE", "COPYING", "NOTICE", "UNLICENSE")
# The reports embed this script, which isn't a crate.
UPLOT = ROOT / "crates/gossiper-lab/assets/uplot/LICENSE"


def cargo(*arguments: str) -> str:
    command = ["cargo", *arguments, "--locked", "--quiet"]
    return subprocess.check_output(command, cwd=ROOT, encoding="utf-8")


def notices(target: str, programs: list[str]) -> str:
    selection = [f"--target={target}", *(f"--package={program}" for program in programs)]
    tree = cargo("tree", *selection, "--edges=normal,no-proc-macro", "--prefix=none")
    linked = {" ".join(line.split()[:2]) for line in tree.splitlines()}
    metadata = cargo("metadata", "--format-version=1", f"--filter-platform={target}")

    users: dict[str, list[str]] = defaultdict(list)
    users[UPLOT.read_text("utf-8").strip()].append("uPlot")
    for package in json.loads(metadata)["packages"]:
        name = f"{package['name']} v{package['version']}"
        if name not in linked or package["source"] is None:
            continue
        # Crates that bundle C code keep its license in a subfolder.
        files = sorted(Path(package["manifest_path"]).parent.rglob("*"))
        texts = {
            file.read_text("utf-8", errors="replace").strip()
            for file in files
            if file.name.upper().startswith(NAMES) and file.is_file()
        }
        for text in sorted(texts) or [f"License: {package['license']}"]:
            users[text].append(name)

    rule = "=" * 80
    return "".join("\n".join([rule, *names, rule, text, "\n"]) for text, names in users.items())


if __name__ == "__main__":
    sys.stdout.buffer.write(notices(sys.argv[1], sys.argv[2:]).encode())

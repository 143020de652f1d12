#!/usr/bin/env python3
"""Writes the first inputs of each target from the repository's fixtures. Usage: seeds.py FOLDER"""

import json
import os
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
# The commands of a backplane, as `docs/daemon/redis.md` lists them.
REDIS_COMMANDS = [
    "HELLO 3 AUTH default token",
    "SUBSCRIBE news sports",
    "PSUBSCRIBE socket.io#/#*",
    "PUBLISH news hello",
    "PUBSUB NUMSUB news",
    "PING",
]


def node_lines() -> Iterator[bytes]:
    """The lines that each case sends, once for each of the four strategies."""
    for file in sorted(ROOT.glob("cases/*.json")):
        for case in json.loads(file.read_text()):
            sent = case.get("input") or [it["send"] for it in case["steps"] if "send" in it]
            # A string is a line as it is, which needn't be JSON.
            lines = "\n".join(it if isinstance(it, str) else json.dumps(it) for it in sent).encode()
            yield from (bytes([strategy]) + lines for strategy in range(4))


def redis() -> Iterator[bytes]:
    arrays, lines = "", ""
    for words in map(str.split, REDIS_COMMANDS):
        arrays += f"*{len(words)}\r\n" + "".join(f"${len(it)}\r\n{it}\r\n" for it in words)
        lines += " ".join(f'"{it}"' for it in words) + "\r\n"
    yield from (f"{choice}{text}".encode() for text in (arrays, lines) for choice in "01")


def segments(released: Path) -> Iterator[bytes]:
    """Each data folder, and each of its segments alone, without the zeros of unused space."""
    formats = ROOT.glob("crates/gossiper-net/tests/data/*/folder/log")
    for log in sorted([*formats, *released.glob("*/*/log")]):
        files = [it.read_bytes() for it in sorted(log.glob("*.log"))]
        files = [it[: len(it.rstrip(b"\0")) + 16] for it in files]
        yield from [*files, b"".join(files)]


def exports(released: Path) -> Iterator[bytes]:
    for file in sorted(released.glob("*/*.jsonl")):
        text = file.read_text()
        array = json.dumps([json.loads(it) for it in text.splitlines()], indent=1)
        yield from (text.encode(), text.encode("utf-16"), array.encode())


def recordings(released: Path) -> Iterator[bytes]:
    return (it.read_bytes() for it in [ROOT / "site/story/halfway.play", *released.rglob("*.play")])


def write_packets(folder: Path) -> None:
    """No packet is stored anywhere, so the generator of the property tests writes them."""
    folder.mkdir(parents=True, exist_ok=True)
    test = ["cargo", "test", "--locked", "--package=gossiper-member", "--lib", "--"]
    environment = os.environ | {"FUZZ_SEEDS": str(folder.resolve())}
    subprocess.run([*test, "--ignored", "write_fuzz_seeds"], cwd=ROOT, env=environment, check=True)


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    corpus = Path(sys.argv[1])
    with tempfile.TemporaryDirectory() as folder:
        released = Path(folder)
        for archive in ROOT.glob("tests/releases/*.tar.xz"):
            with tarfile.open(archive) as files:
                files.extractall(released / archive.name)
        targets = {
            "node_lines": node_lines(),
            "redis": redis(),
            "segments": segments(released),
            "exports": exports(released),
            "recordings": recordings(released),
        }
        for target, seeds in targets.items():
            (corpus / target).mkdir(parents=True, exist_ok=True)
            for number, seed in enumerate(seeds):
                (corpus / target / f"seed-{number}").write_bytes(seed)
    write_packets(corpus / "packets")


if __name__ == "__main__":
    main()

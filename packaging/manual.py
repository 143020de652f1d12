"""Copies the manual, and the files that its commands name, into a folder.

Usage: manual.py FOLDER
"""

import shutil
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
PAGES = (
    "*.md",
    "cases/**/README.md",
    "clients/README.md",
    "clients/*/README.md",
    "crates/**/*.md",
    "crates/*/help.txt",
    "crates/gossiperd-server/src/api/openapi.json",
    "site/README.md",
)
FOLDERS = ("docs", "deploy", "examples", "plans")


def left_out(folder: str, names: list[str]) -> set[str]:
    tests = {"tests"} if Path(folder) == ROOT / "docs" else set()
    return {"__pycache__", "node_modules", "store", "target", *tests}.intersection(names)


def copy_manual(destination: Path) -> None:
    """The files keep their paths, so that the links between them work."""
    for name in FOLDERS:
        shutil.copytree(ROOT / name, destination / name, ignore=left_out)
    for page in (page for pattern in PAGES for page in ROOT.glob(pattern)):
        copy = destination / page.relative_to(ROOT)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(page, copy)


if __name__ == "__main__":
    copy_manual(Path(sys.argv[1]))

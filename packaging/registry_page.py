"""Prepares a copy of a client for PyPI or npm, where relative links lead nowhere.

Usage: registry_page.py clients/LANGUAGE COPY

The copy's README links to this version's tag in the repository, and its manifest names the
repository. While Cargo.toml has no `repository`, the copy stays as it is.
"""

import json
import posixpath
import re
import sys
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
# The first choice keeps code, such as `handlers[kind](event)`, from counting as a link.
CODE_OR_RELATIVE_LINK = re.compile(r"```.*?```|`[^`\n]*`|\]\((?!#|[a-z]+:)([^)\s]+)\)", re.DOTALL)


def with_absolute_links(text: str, folder: str, base: str) -> str:
    def replace(found: re.Match[str]) -> str:
        if found[1] is None:
            return found[0]
        return f"]({base}/{posixpath.normpath(posixpath.join(folder, found[1]))})"

    return CODE_OR_RELATIVE_LINK.sub(replace, text)


def prepare(folder: str, copy: Path, repository: str, version: str) -> None:
    readme, pyproject, package = (
        copy / name for name in ("README.md", "pyproject.toml", "package.json")
    )
    base = f"{repository.rstrip('/').removesuffix('.git')}/blob/v{version}"
    readme.write_text(with_absolute_links(readme.read_text("utf-8"), folder, base), "utf-8")
    if pyproject.exists():
        with pyproject.open("a") as file:
            file.write(f'\n[project.urls]\nRepository = "{repository}"\n')
    else:
        manifest = json.loads(package.read_text("utf-8"))
        manifest["repository"] = {"type": "git", "url": repository, "directory": folder}
        package.write_text(json.dumps(manifest, indent=2) + "\n")


if __name__ == "__main__":
    shared = tomllib.loads((ROOT / "Cargo.toml").read_text("utf-8"))["workspace"]["package"]
    if "repository" in shared:
        prepare(sys.argv[1], Path(sys.argv[2]), shared["repository"], shared["version"])

"""Checks references within the repository. Links to other sites aren't followed."""

import re
import subprocess

from pages import ROOT, git, pages


def test_links_and_anchors_lead_somewhere():
    command = ["lychee", "--offline", "--include-fragments", "--no-progress", *pages()]
    subprocess.run(command, cwd=ROOT, check=True)


def test_pages_that_other_files_name_exist():
    """Help texts, comments, and deployment files name pages by their path from the root."""
    path = r"(?<![\w/.:-])(\.\./)*((docs|cases|clients|crates|deploy)/[\w/.-]+|[A-Z]+)\.md\b"
    missing = []
    # The list of moved pages names the removed ones, too.
    for line in git("grep", "--untracked", "-InF", ".md", "--", ":!*.md", ":!docs/moved.txt"):
        file, number, text = line.split(":", 2)
        for found in re.finditer(path, text):
            folders = [ROOT, (ROOT / file).parent]
            if not any((folder / f"{found[2]}.md").exists() for folder in folders):
                missing.append(f"{file}:{number}: {found[0]}")
    assert missing == []

"""Lists the manual's pages, takes code from them, and runs it."""

import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]


def git(*arguments: str) -> list[str]:
    return subprocess.check_output(["git", *arguments], cwd=ROOT, text=True).splitlines()


def pages() -> list[str]:
    listed = git("ls-files", "--cached", "--others", "--exclude-standard", "*.md")
    return [page for page in listed if (ROOT / page).exists()]


def read(page):
    return (ROOT / "docs/daemon" / page).read_text()


def blocks(page, language):
    found = re.findall(rf"^```{language}\n(.*?)^```", read(page), re.DOTALL | re.MULTILINE)
    assert found, f"{page} has no {language} block"
    return found


class Recipe:
    """A recipe's program, on three nodes that have the page's retention."""

    def __init__(self, cluster, page):
        self.cluster = cluster
        self.code = blocks(page, "python")[0]
        retention = " ".join(re.findall(r"`gossiperd serve (--retain-topic \S+)`", read(page)))
        self.nodes = []
        for _ in range(3):
            joins = [f"--join={node.address}" for node in self.nodes]
            self.nodes.append(cluster.node(*retention.split(), *joins))

    def change(self, old, new):
        """Changes a setting, so that a test doesn't depend on time."""
        assert self.code.count(old) == 1, f"the recipe no longer says {old}"
        self.code = self.code.replace(old, new)

    def code_for(self, first_node=0):
        nodes = self.nodes[first_node:] + self.nodes[:first_node]
        return re.sub(r"http://127\.0\.0\.1:808(\d)", lambda it: nodes[int(it[1])].url, self.code)

    def start(self, *arguments, first_node=0):
        command = [sys.executable, "-c", self.code_for(first_node), *arguments]
        process = self.cluster.enter_context(
            subprocess.Popen(command, cwd=self.cluster.folder, stdout=subprocess.PIPE, text=True)
        )
        self.cluster.callback(process.kill)
        return process

    def run(self, *arguments, first_node=0):
        assert self.start(*arguments, first_node=first_node).wait() == 0


def next_line(process):
    line = process.stdout.readline()
    assert line, "the program has ended"
    return line.rstrip("\n")


def skip_to(process, line):
    while next_line(process) != line:
        pass

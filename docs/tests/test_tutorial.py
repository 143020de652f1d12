"""Types the commands of the manual's pages into a shell, and compares what they print."""

import os
import re
import signal
import subprocess
import time
from contextlib import suppress
from functools import cache

import pytest
from cluster import GOSSIPERD, free_address
from pages import blocks

# This only ends the wait for output that never comes.
PATIENCE_S = 60


class Shell:
    def __init__(self, process):
        self.process = process

    def run(self, command):
        """Returns the exit status and the output."""
        print(f"{command}\nprintf '\\nstatus %d\\n' $?", file=self.process.stdin, flush=True)
        output = ""
        for line in self.process.stdout:
            if line.startswith("status "):
                return int(line.split()[1]), output.strip()
            output += line
        raise AssertionError(f"the shell has ended at: {command}")

    def interrupt_after(self, count, command):
        """Returns the first lines of a command that doesn't end by itself."""
        read = f"timeout {PATIENCE_S} head -n {count} <&3"
        return self.run(f"(exec 3< <(exec {command}); {read}; kill $! 2>/dev/null; true)")


@pytest.fixture
def address():
    """Gives each of the page's addresses a free one."""
    return cache(lambda _: free_address())


@pytest.fixture
def shell(tmp_path, address):
    (tmp_path / "gossiperd").symlink_to(GOSSIPERD)
    variables = {
        "PATH": f"{tmp_path}:{os.environ['PATH']}",
        "TMPDIR": str(tmp_path),
        "GOSSIPERD_URL": f"http://{address('127.0.0.1:8080')}",
    }
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen("bash", env=variables, cwd=tmp_path, process_group=0, **pipes) as process:
        yield Shell(process)
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)


def type_page(page, shell, address):
    session = "".join(blocks(page, "console"))
    session = re.sub(r"127\.0\.0\.1:\d+", lambda it: address(it[0]), session)
    for step in re.split(r"^\$ ", session, flags=re.MULTILINE)[1:]:
        command, *lines = step.splitlines()
        if command == "gossiperd members":
            # Only a terminal gets the table.
            command = f"script -qc '{command}' /dev/null </dev/null | tr -d '\\r' | head -n 6"
        elif command.startswith("gossiperd import"):
            # Only a terminal gets the values.
            command = f"script -qc '{command} 2>/dev/null' /dev/null </dev/null | tr -d '\\r'"
        is_endless = lines[-1:] == ["^C"]
        if is_endless:
            lines.pop()
        pattern = re.escape("\n".join(lines)).replace("…", ".+")
        deadline = time.monotonic() + PATIENCE_S
        while True:
            if is_endless:
                status, output = shell.interrupt_after(len(lines), command)
            else:
                status, output = shell.run(command)
            if status == 0 and re.fullmatch(pattern, output):
                break
            # A reader types more slowly than nodes start and catch up, so try again.
            assert lines and time.monotonic() < deadline, f"$ {step}status {status}:\n{output}"
            time.sleep(0.1)


def test_the_tutorial_prints_what_the_page_shows(shell, address):
    type_page("tutorial.md", shell, address)
    assert shell.run("wait") == (0, ""), "the last step stops all nodes"


@pytest.mark.parametrize(
    "page",
    ["api", "api-limits", "commands", "editing-keys", "keys", "scripts", "status", "streams"],
)
def test_the_examples_print_what_the_page_shows(page, shell):
    # `dev` takes consecutive ports, so its nodes get a loopback address of their own.
    host, port = "127.0.0.80", int(free_address().rsplit(":", 1)[1])

    def address(written):
        return f"{host}:{port + int(written[-1])}"

    shell.run(f"gossiperd dev --http {host}:{port} >dev.log 2>&1 &")
    shell.run(f"export GOSSIPERD_URL=http://{host}:{port}")
    shell.run(f"until curl -sf {host}:{port + 2}/readyz; do sleep 0.1; done")
    type_page(f"{page}.md", shell, address)

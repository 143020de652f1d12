"""A Debian machine in a container, whose first process is systemd.

All machines share the loopback interface of the tests' network namespace, and each has an address
of its own there. A machine's files are an overlay of one base, and outlast its reboots.
"""

import json
import os
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path

# Whatever takes longer hangs. The longest wait is for a reload that fails for about 20 s.
PATIENCE = 120
# A container's usual capabilities, and SYS_ADMIN, with which systemd sandboxes its units.
CAPABILITIES = """AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE SETFCAP
SETGID SETPCAP SETUID SYS_ADMIN SYS_CHROOT"""
PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, f"waited too long until {what}"
        time.sleep(0.2)


class Machine:
    def __init__(self, folder: Path, base: Path, address: str) -> None:
        self.name, self.address, self.root = folder.name, address, folder / "rootfs"
        self._folder, self._id = folder, f"gossiper-test-{os.getpid()}-{self.name}"
        self._runc = ["runc", "--root", str(folder / "state")]
        self._process: subprocess.Popen[bytes] | None = None
        for name in ["rootfs", "upper", "work"]:
            (folder / name).mkdir(parents=True)
        layers = f"lowerdir={base},upperdir={folder}/upper,workdir={folder}/work"
        subprocess.run(["mount", "-t", "overlay", "root", "-o", layers, self.root], check=True)
        self.write("/etc/hostname", self.name)
        self._write_spec()

    def _write_spec(self) -> None:
        subprocess.run(["runc", "spec"], cwd=self._folder, check=True)
        path = self._folder / "config.json"
        spec = json.loads(path.read_text())
        capabilities = [f"CAP_{name}" for name in CAPABILITIES.split()]
        spec["process"].update(
            args=["/lib/systemd/systemd"],
            env=["container=other", f"PATH={PATH}"],
            capabilities=dict.fromkeys(["bounding", "effective", "permitted"], capabilities),
            noNewPrivileges=False,
            terminal=False,
        )
        spec["root"]["readonly"] = False
        spec["hostname"] = self.name
        namespaces = ["pid", "ipc", "uts", "mount", "cgroup"]
        spec["linux"]["namespaces"] = [{"type": it} for it in namespaces]
        spec["mounts"] = [it for it in spec["mounts"] if it["type"] != "cgroup"] + [
            {"destination": "/run", "type": "tmpfs", "source": "run", "options": ["mode=755"]},
            {"destination": "/sys/fs/cgroup", "type": "cgroup2", "source": "cgroup2"},
        ]
        path.write_text(json.dumps(spec))

    def boot(self) -> None:
        """Returns when systemd takes commands. Its units may still be starting."""
        command = [*self._runc, "run", "--bundle", str(self._folder), self._id]
        self._process = process = subprocess.Popen(command, stdin=subprocess.DEVNULL)

        def is_up() -> bool:
            assert process.poll() is None, f"{self.name} doesn't boot"
            return self.attempt("systemctl is-active basic.target").returncode == 0

        wait_until(f"{self.name} has booted", is_up)

    def shut_down(self) -> None:
        self.attempt("systemctl exit")
        self._wait()

    def lose_power(self) -> None:
        if self._process:
            subprocess.run([*self._runc, "kill", self._id, "KILL"])
            self._wait()

    def _wait(self) -> None:
        assert self._process
        self._process.wait(PATIENCE)
        self._process = None

    def remove(self) -> None:
        # pytest shows this if the test has failed.
        print(self.attempt("journalctl -u 'gossiperd*' -u nginx -n 80").stdout)
        self.lose_power()
        subprocess.run(["umount", self.root], check=True)

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        state = subprocess.run([*self._runc, "state", self._id], capture_output=True, text=True)
        container = json.loads(state.stdout or "{}")
        if container.get("status") != "running":
            return subprocess.CompletedProcess(script, 1, "", f"{self.name} is down")
        enter = ["nsenter", f"--target={container['pid']}", "--mount", "--pid", "--uts", "--ipc"]
        command = [*enter, "bash", "-euc", script]
        return subprocess.run(command, env={"PATH": PATH}, input="", capture_output=True, text=True)

    def run(self, script: str) -> str:
        done = self.attempt(script)
        assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}"
        return done.stdout.strip()

    def read(self, path: str) -> str:
        with suppress(FileNotFoundError):
            return (self.root / path.lstrip("/")).read_text()
        return ""

    def write(self, path: str, text: str) -> None:
        file = self.root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)

    def served(self) -> str | None:
        """The page that a visitor gets, or None if nginx doesn't answer."""
        connection = HTTPConnection(self.address, timeout=PATIENCE)
        try:
            connection.request("GET", "/")
            return connection.getresponse().read().decode()
        except (OSError, HTTPException):
            return None
        finally:
            connection.close()

    def wait_for_page(self, page: str) -> None:
        wait_until(f"{self.name} serves {page!r}", lambda: self.served() == page)

    def keeps_serving(self, page: str, seconds: float) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            assert self.served() == page
            time.sleep(0.05)

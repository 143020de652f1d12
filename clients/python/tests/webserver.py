"""gunicorn or uvicorn with two workers, for the `app.py` in a cluster's folder."""

import os
import signal
import subprocess
import sys
from contextlib import suppress

import httpx
from cluster import free_address, http


class WebServer:
    def __init__(self, cluster, command, app="app:app"):
        self.address = free_address()
        host, port = self.address.split(":")
        is_gunicorn = command.startswith("gunicorn")
        bind = [f"--bind={self.address}"] if is_gunicorn else [f"--host={host}", f"--port={port}"]
        self.log = cluster.folder / f"{port}.log"
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                [sys.executable, "-m", *command.split(), *bind, "--workers=2", app],
                cwd=cluster.folder,
                env=os.environ | {"HOME": str(cluster.folder)},
                stdout=subprocess.DEVNULL,
                stderr=log,
                start_new_session=True,
            )
        cluster.callback(self.kill)

    def get(self):
        while True:
            assert self.process.poll() is None, self.log.read_text()
            with suppress(httpx.TransportError):
                url, headers = f"http://{self.address}", {"connection": "close"}
                return http.get(url, headers=headers).text
            with suppress(subprocess.TimeoutExpired):
                self.process.wait(0.1)

    def stop(self):
        self.process.terminate()
        assert self.process.wait() in (0, -signal.SIGTERM)
        assert "Traceback" not in self.log.read_text(), self.log.read_text()

    def kill(self):
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        print(self.log.read_text())

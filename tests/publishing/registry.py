"""A registry for Cargo on loopback, which refuses uploads as crates.io does."""

import hashlib
import json
import struct
import time
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, HTTPServer


class Registry(HTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.entries, self.archives = {}, {}
        # The statuses with which the next uploads of a crate are refused.
        self.refusals = {}
        self.uploads = []
        self.closed_until = 0

    def upload(self, body):
        (length,) = struct.unpack_from("<I", body)
        crate, archive = json.loads(body[4 : 4 + length]), body[8 + length :]
        name = crate["name"]
        status = self.refusals[name].pop(0) if self.refusals.get(name) else 200
        if status == 429:
            self.closed_until = int(time.time()) + 2
        if time.time() < self.closed_until:
            status = 429
        self.uploads.append((name, status))
        if status != 200:
            details = {
                400: f"crate version `{crate['vers']}` is already uploaded",
                403: "this token does not have the required permissions",
                429: "You have published too many new crates in a short period of time. Please try "
                f"again after {formatdate(self.closed_until, usegmt=True)} or email us.",
            }
            return status, {"errors": [{"detail": details[status]}]}
        needs = [{**need, "req": need["version_req"]} for need in crate["deps"]]
        self.entries[name] = {**crate, "deps": needs, "cksum": hashlib.sha256(archive).hexdigest()}
        self.archives[name] = archive
        return 200, {}


class Handler(BaseHTTPRequestHandler):
    def answer(self, status, body):
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        registry, name = self.server, self.path.split("/")[-1]
        if name == "config.json":
            self.answer(200, {"api": registry.url, "dl": f"{registry.url}/archives/{{crate}}"})
        elif name not in registry.entries:
            self.answer(404, {})
        elif self.path.startswith("/archives/"):
            self.answer(200, registry.archives[name])
        else:
            self.answer(200, registry.entries[name])

    def do_PUT(self):
        self.answer(*self.server.upload(self.rfile.read(int(self.headers["Content-Length"]))))

    def log_message(self, *_):
        pass

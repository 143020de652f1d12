"""Views in the web servers that people use."""

import json
import subprocess
from contextlib import suppress

import pytest
from cluster import wait_until
from webserver import WebServer

# Each worker reports its callbacks through the client, without ever getting a request.
WSGI = """
import json, os
from gossiper.sync import Gossiper

gossiper = Gossiper(URLS)
flags = gossiper.topic("flags").view(cache="flags.json")
flags.on_change(lambda it: gossiper.topic("seen").set(str(os.getpid()), it.value))

def app(environ, start_response):
    start_response("200 OK", [])
    return [json.dumps([os.getpid(), flags.get("switch"), flags.is_current]).encode()]
"""
BLOCKING_ASGI = f"""{WSGI}
async def app(scope, receive, send):
    await send({{"type": "http.response.start", "status": 200}})
    body = json.dumps([os.getpid(), flags.get("switch"), flags.is_current]).encode()
    await send({{"type": "http.response.body", "body": body}})
"""
ASGI = """
import json, os
from gossiper import Gossiper

async def app(scope, receive, send):
    if scope["type"] == "lifespan":
        await receive()
        async with Gossiper(URLS) as gossiper:
            flags = scope["state"]["flags"] = await gossiper.topic("flags").view(cache="flags.json")
            flags.on_change(lambda it: gossiper.topic("seen").set(str(os.getpid()), it.value))
            await send({"type": "lifespan.startup.complete"})
            await receive()
        return await send({"type": "lifespan.shutdown.complete"})
    flags = scope["state"]["flags"]
    await send({"type": "http.response.start", "status": 200})
    body = json.dumps([os.getpid(), flags.get("switch"), flags.is_current]).encode()
    await send({"type": "http.response.body", "body": body})
"""
PATCHED = f"from gevent import monkey; monkey.patch_all()\n{WSGI}"
SERVERS = {
    "gunicorn --preload": WSGI,
    "gunicorn --worker-class=gevent": WSGI,
    "gunicorn --worker-class=gevent --preload": WSGI,
    "gunicorn --preload --worker-class=gevent": PATCHED,
    # uvicorn uses uvloop if that is installed. Only the run with the oldest versions lacks it.
    "uvicorn --lifespan=on": ASGI,
    "uvicorn --lifespan=off": BLOCKING_ASGI,
}


def ask(server):
    return json.loads(server.get())


@pytest.mark.parametrize("command", SERVERS)
def test_all_workers_follow_changes_and_start_without_a_node(cluster, command):
    node = cluster.node()
    # A name makes the client resolve it, which needs care under gevent.
    url = node.url.replace("127.0.0.1", "localhost")
    (cluster.folder / "app.py").write_text(SERVERS[command].replace("URLS", repr(url)))
    flags, seen = cluster.client(node).topic("flags"), cluster.client(node).topic("seen").view()
    flags.set("switch", "0")
    server = WebServer(cluster, command)
    assert ask(server)[1] == "0"

    def workers_with(value):
        return {int(pid) for pid, it in seen.items() if it == value} - {server.process.pid}

    # A worker that is still starting has no callback for the first changes.
    value = 0
    while len(seen.keys() - {str(server.process.pid)}) < 2:
        flags.set("switch", str(value := value + 1))
        with suppress(subprocess.TimeoutExpired):
            server.process.wait(0.2)
    node.kill()
    node.start()
    flags.set("switch", "on")
    wait_until(lambda: len(workers_with("on")) == 2)
    pid, value, _ = ask(server)
    assert pid in workers_with("on") and value == "on"
    wait_until(lambda: ask(server)[2])
    wait_until(lambda: '"on"' in (cluster.folder / "flags.json").read_text())
    server.stop()

    node.kill()
    assert ask(WebServer(cluster, command))[1:] == ["on", False]

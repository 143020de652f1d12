"""Failures before a request reaches a URL: names, proxies, and token files.

The tests of names replace files in /etc, so `.ci/clients` gives them namespaces of their own.
"""

import os
import signal
import socket
import struct
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from cluster import GOSSIPERD, http, wait_until
from drivers import Job

# A node without tokens refuses host names.
TOKEN = "a-token-0123456789"
AUTHORIZATION = {"authorization": f"Bearer {TOKEN}"}
# The C library waits this long for a name server that is down.
LOOKUP_SECONDS = 5


@pytest.fixture
def node(cluster):
    (cluster.folder / "token").write_text(TOKEN)
    node = cluster.node("--in-memory", f"--token-file={cluster.folder}/token")
    url = f"{node.url}/v1/topics/t/keys/p%2Fold"
    http.put(url, content="old", headers=AUTHORIZATION).raise_for_status()
    return node


@pytest.fixture
def etc(cluster):
    interfaces = [name for _, name in socket.if_nameindex()]
    assert interfaces == ["lo"], "this test needs its own network: run .ci/clients requests"

    def replace(name, text):
        (cluster.folder / name).write_text(text)
        subprocess.run(["mount", "--bind", cluster.folder / name, f"/etc/{name}"], check=True)
        cluster.callback(subprocess.run, ["umount", f"/etc/{name}"], check=True)

    return replace


def assert_all_read(clients, urls, timeout):
    jobs = [(name, it) for name in clients for it in ("get", "view")]
    with ThreadPoolExecutor(len(jobs)) as pool:
        outcomes = pool.map(
            lambda it: clients[it[0]](Job(it[1], urls, "t", timeout, 60, TOKEN)), jobs
        )
        assert dict(zip(jobs, outcomes, strict=True)) == dict.fromkeys(jobs, (True, "old"))


def test_a_name_leads_to_its_second_address_if_the_first_drops_packets(clients, node, etc, cluster):
    etc("nsswitch.conf", "hosts: files\n")
    etc("host.conf", "multi on\n")
    etc("hosts", "127.0.0.2 nodes.test\n127.0.0.3 nodes.test\n")
    port = node.address.partition(":")[2]
    first, second = (
        it[4][0] for it in socket.getaddrinfo("nodes.test", 1, type=socket.SOCK_STREAM)
    )
    rules = f"""table ip names {{
        chain dead {{ type filter hook input priority 0; ip daddr {first} drop; }}
        chain alive {{ type nat hook output priority 0; ip daddr {second} dnat to 127.0.0.1; }}
    }}"""
    subprocess.run(["nft", "-f", "-"], input=rules, text=True, check=True)
    cluster.callback(subprocess.run, ["nft", "delete", "table", "ip", "names"], check=True)
    assert_all_read(clients, [f"http://nodes.test:{port}"], timeout=20)


def test_several_urls_work_while_the_first_name_server_is_down(clients, node, etc, cluster):
    dead, alive = (cluster.enter_context(socket.socket(type=socket.SOCK_DGRAM)) for _ in range(2))
    dead.bind(("127.0.0.53", 53))
    alive.bind(("127.0.0.54", 53))

    def give_every_name_the_loopback_address():
        with suppress(OSError):
            while True:
                query, sender = alive.recvfrom(2000)
                question = query[12 : query.index(0, 12) + 5]
                is_ipv4 = question[-4:-2] == b"\0\1"
                record = struct.pack(">HHHIH4B", 0xC00C, 1, 1, 5, 4, 127, 0, 0, 1) * is_ipv4
                counts = struct.pack(">5H", 0x8180, 1, is_ipv4, 0, 0)
                alive.sendto(query[:2] + counts + question + record, sender)

    threading.Thread(target=give_every_name_the_loopback_address, daemon=True).start()
    etc("nsswitch.conf", "hosts: dns\n")
    servers = "nameserver 127.0.0.53\nnameserver 127.0.0.54\n"
    etc("resolv.conf", f"{servers}options timeout:{LOOKUP_SECONDS}\n")
    port = node.address.partition(":")[2]
    assert_all_read(clients, [f"http://{name}.test:{port}" for name in "ab"], timeout=60)


@pytest.mark.parametrize("name", ["command", "python"])
def test_an_error_names_a_dead_proxy_without_its_password(name, clients, monkeypatch):
    for variable in [it for it in os.environ if it.lower().endswith("_proxy")]:
        monkeypatch.delenv(variable)
    with socket.socket() as dead:
        dead.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{dead.getsockname()[1]}"
        monkeypatch.setenv("http_proxy", f"http://me:hunter2@{address}")
        ok, text = clients[name](Job("set", ["http://node.test:8080"], "t", 60))
    assert not ok and f"the proxy http://{address}" in text, text
    assert "hunter2" not in text and "may still take effect" not in text, text


def test_running_commands_outlast_an_empty_token_file_and_a_rotation(cluster, node):
    file = cluster.folder / "client-token"
    file.write_text(TOKEN)

    def start(*arguments):
        flags = [f"--url={node.url}", f"--token-file={file}", "--timeout=120s"]
        pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
        process = subprocess.Popen([GOSSIPERD, *arguments, *flags], bufsize=0, **pipes)
        cluster.enter_context(process)
        cluster.callback(process.kill)
        return process

    publisher, subscriber = start("publish", "u"), start("subscribe", "u", "--from-start")
    publisher.stdin.write(b"before\n")
    assert subscriber.stdout.readline() == b"before\n"
    file.write_text("")
    publisher.stdin.write(b"while it is empty\n")
    assert subscriber.stdout.readline() == b"while it is empty\n"

    (cluster.folder / "token").write_text("new-" + TOKEN)
    node.process.send_signal(signal.SIGHUP)
    wait_until(lambda: http.get(f"{node.url}/v1/members", headers=AUTHORIZATION).is_error)
    publisher.stdin.write(b"after\n")
    assert b"trying again" in publisher.stderr.readline()
    while b"still trying" not in (line := subscriber.stderr.readline()):
        assert line, "the subscriber has ended"
    file.write_text("new-" + TOKEN)
    assert subscriber.stdout.readline() == b"after\n"

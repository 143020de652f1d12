"""Proxy variables and TLS."""

import asyncio
import os
import ssl
import traceback

import pytest
import uvloop
from cluster import wait_until
from tunnel import Tunnel

from gossiper import Gossiper, RefusedError, UnavailableError
from gossiper._proxies import proxy_for


@pytest.fixture(autouse=True)
def without_proxies(monkeypatch, cluster):
    for name in list(os.environ):
        if name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)


@pytest.mark.parametrize(
    ("no_proxy", "direct", "proxied"),
    [
        ("", "localhost a.localhost 127.0.0.2 [::1]", "node 10.0.0.1 notlocalhost"),
        ("*", "node 10.0.0.1", ""),
        ("10.0.0.0/8, fd00::/8", "10.1.2.3 [fd00::1]:8080", "11.0.0.1 [fe00::1]"),
        ("10.0.0.1 [fd00::1]:81,fd00::2", "10.0.0.1 [fd00::1]:81 [fd00::2]", "[fd00::1] 110.0.0.1"),
        ("A.test", "a.test b.a.test a.test.", "ba.test"),
        (".a.test,*.b.test", "x.a.test x.b.test", "a.test"),
        ("a:8080,b:80", "a:8080 b", "a b:81"),
        ("http://a,https://b,all://*.c", "a x.c", "b"),
        ("[,10.0.0.0/99,a:b:c,<local>,,", "", "a 10.0.0.1"),
    ],
)
def test_no_proxy_selects_nodes(monkeypatch, no_proxy, direct, proxied):
    monkeypatch.setenv("HTTP_PROXY", "proxy:3128")
    monkeypatch.setenv("NO_PROXY", no_proxy)
    hosts = [*direct.split(), *proxied.split()]
    assert [it for it in hosts if proxy_for(f"http://{it}") is None] == direct.split()


def test_a_remote_node_is_reached_through_the_proxy(cluster, monkeypatch):
    def answer(request):
        seen.append((request.path, request.headers["proxy-authorization"]))
        request.send_error(403)

    seen = []
    monkeypatch.setenv("http_proxy", cluster.fake(answer).replace("//", "//me:hunter2@"))
    with pytest.raises(RefusedError, match=r"through the proxy http://127.* from HTTP_PROXY"):
        cluster.client("http://node.test").members()
    assert cluster.client(cluster.node()).members()
    assert seen == [("http://node.test/v1/members", "Basic bWU6aHVudGVyMg==")]


def test_a_useless_proxy_matters_only_where_it_applies(cluster, monkeypatch):
    monkeypatch.setenv("ALL_PROXY", "socks://me:hunter2@127.0.0.1:1")
    monkeypatch.setenv("NO_PROXY", "fd00::/8,[::1]")
    monkeypatch.setenv("SSL_CERT_FILE", str(cluster.folder / "missing.pem"))
    assert cluster.client(cluster.node()).members()
    with pytest.raises(ValueError, match=r"socks://127\.0\.0\.1:1 from ALL_PROXY"):
        Gossiper("http://node.test")
    Gossiper("http://node.test", trust_env=False)


def test_a_private_ca_is_trusted_on_request(cluster, monkeypatch):
    node, ca = cluster.tls_node(), cluster.folder / "ca.pem"
    topic = cluster.client(node, ca_file=ca).topic("t")
    with topic.messages(reader="r", auto_confirm=True) as messages:
        topic.publish("x")
        assert next(messages).text == "x"
    saved_on_windows = cluster.folder / "windows.pem"
    saved_on_windows.write_text(f"# Büro\n{ca.read_text()}", "utf-8-sig", newline="\r\n")
    assert cluster.client(node, ca_file=saved_on_windows).members()
    assert cluster.client(node, verify=ssl.create_default_context(cafile=ca)).members()
    monkeypatch.setenv("SSL_CERT_FILE", str(ca))
    assert cluster.client(node).members()


def test_a_rejected_certificate_is_not_retried(cluster):
    node = cluster.tls_node()
    gossiper = cluster.client(node, retry_for=1e9)
    for call in [gossiper.members, lambda: next(gossiper.messages("t"))]:
        with pytest.raises(UnavailableError, match="pass ca_file"):
            call()
    other_name = node.url.replace("127.0.0.1", "localhost")
    with pytest.raises(UnavailableError, match="mismatch"):
        cluster.client(other_name, ca_file=cluster.folder / "ca.pem", retry_for=1e9).members()
    assert cluster.client(other_name, node, ca_file=cluster.folder / "ca.pem").members()


def test_mistakes_with_tls_name_their_cause(cluster, caplog):
    cluster.make_certificates()
    for name in ["missing.pem", "node.key", "."]:
        with pytest.raises(ValueError, match=f"ca_file: .*{cluster.folder / name}"):
            Gossiper("https://127.0.0.1:1", ca_file=cluster.folder / name)
    node = cluster.node()
    cluster.client(node, ca_file=cluster.folder / "ca.pem")
    assert "doesn't use TLS" in caplog.text
    with pytest.raises(UnavailableError, match="write http://"):
        cluster.client(f"https://{node.address}", retry_for=0).members()


@pytest.mark.parametrize("is_secure", [False, True])
@pytest.mark.parametrize("scheme", ["socks5", "socks5h"])
def test_a_socks_proxy_carries_requests_and_streams(cluster, monkeypatch, scheme, is_secure):
    node, ca = cluster.tls_node() if is_secure else cluster.node(), cluster.folder / "ca.pem"
    proxy = cluster.enter_context(Tunnel(node))
    proxy.serve_all(monkeypatch, f"{scheme}://me:hunter2@{proxy.address}")
    topic = cluster.client(node, ca_file=ca if is_secure else None).topic("t")
    view = topic.view()
    topic.set("k", "v")
    wait_until(lambda: view.get("k") == "v")
    assert set(proxy.visits) == {(node.address, "me:hunter2")}


def test_a_socks_proxy_resolves_the_name_and_its_failure_leaves_no_doubt(cluster, monkeypatch):
    proxy = cluster.enter_context(Tunnel(None))
    monkeypatch.setenv("ALL_PROXY", f"socks5://me:hunter2@{proxy.address}")
    with pytest.raises(UnavailableError, match="from ALL_PROXY") as caught:
        cluster.client("http://node.test", retry_for=0).topic("t").set("k", "v")
    assert "hunter2" not in str(caught.value) and "take effect" not in str(caught.value)
    assert proxy.visits == [("node.test:80", "me:hunter2")]


def test_a_tunnel_through_a_proxy_still_verifies_the_node(cluster, monkeypatch):
    node = cluster.tls_node()
    proxy = cluster.enter_context(Tunnel(node))
    proxy.serve_all(monkeypatch, f"http://me:hunter2@{proxy.address}")
    assert cluster.client(node, ca_file=cluster.folder / "ca.pem").members()
    assert proxy.visits == [(node.address, "me:hunter2")]
    with pytest.raises(UnavailableError, match="pass ca_file"):
        cluster.client(node, retry_for=1e9).members()


@pytest.mark.parametrize("answer", [b"HTTP/1.0 407 Log in\r\n\r\n", b"SSH-2.0\r\n\r\n"])
def test_a_traceback_does_not_show_the_password_of_a_proxy(cluster, monkeypatch, answer):
    proxy = cluster.fake(lambda it: it.wfile.write(answer))
    monkeypatch.setenv("HTTPS_PROXY", proxy.replace("//", "//me:hunter2@"))
    with pytest.raises(UnavailableError, match=r"407 Log in|isn't valid HTTP") as caught:
        cluster.client("https://node.test", retry_for=0).members()
    assert "hunter2" not in "".join(traceback.format_exception(caught.value))


def test_a_password_in_the_url_is_sent_but_not_shown(cluster):
    def answer(request):
        seen.append(request.headers["authorization"])
        request.send_error(403)

    seen = []
    with pytest.raises(RefusedError) as caught:
        cluster.client(cluster.fake(answer).replace("//", "//me:hunter%32@")).members()
    assert seen == ["Basic bWU6aHVudGVyMg=="] and "hunter" not in str(caught.value)


def test_verification_is_off_only_on_request(cluster):
    node = cluster.tls_node()
    assert cluster.client(node, verify=False).members()
    with pytest.raises(TypeError, match="pass ca_file"):
        Gossiper(node.url, verify=str(cluster.folder / "ca.pem"))


def test_uvloop_verifies_certificates(cluster):
    async def members(**options):
        async with Gossiper(node.url, timeout=60, **options) as gossiper:
            return await gossiper.members()

    node, uvloop = cluster.tls_node(), pytest.importorskip("uvloop")
    assert uvloop.run(members(ca_file=cluster.folder / "ca.pem"))
    with pytest.raises(UnavailableError, match="pass ca_file"):
        uvloop.run(members())


def test_an_answer_may_have_a_long_header(cluster):
    def answer(request):
        policy = b"Content-Security-Policy: " + b"a" * 30_000
        request.wfile.write(b"HTTP/1.0 403 No\r\n" + policy + b"\r\n\r\n")

    with pytest.raises(RefusedError):
        cluster.client(cluster.fake(answer), retry_for=0).members()


def test_the_cookie_of_a_load_balancer_returns_unchanged(cluster):
    def answer(request):
        seen.append(request.headers["cookie"])
        request.wfile.write(b"HTTP/1.0 403 No\r\nSet-Cookie: AWSALB=a/b+c==; Path=/\r\n\r\n")

    seen = []
    client = cluster.client(cluster.fake(answer))
    for _ in range(2):
        with pytest.raises(RefusedError):
            client.members()
    assert seen == [None, "AWSALB=a/b+c=="]


@pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, uvloop.new_event_loop])
@pytest.mark.parametrize("is_secure", [False, True])
def test_a_single_attempt_avoids_a_connection_that_closed_while_the_loop_stood(
    cluster, is_secure, new_loop
):
    node = cluster.tls_node() if is_secure else cluster.node()
    ca_file = cluster.folder / "ca.pem" if is_secure else None

    async def main():
        async with Gossiper(node.url, ca_file=ca_file) as client:
            await client.topic("t").set("k", "old")
            node.kill()
            node.start()
            await client.topic("t").set("k", "new", retry=False)
            node.kill()
            node.start()
            # This write has no idempotency key, so a lost connection would end it, too.
            assert await client.topic("t").remove_prefix("k") == 1
        async with Gossiper(node.url, ca_file=ca_file, retry_for=0) as client:
            await client.topic("t").set("k", "old")
            node.kill()
            node.start()
            await client.topic("t").set("k", "new")

    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(main())

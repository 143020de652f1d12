"""Event loops, threads, forks, and gevent."""

import asyncio
import gc
import logging
import subprocess
import sys
import textwrap
import threading

import pytest
from cluster import wait_until

from gossiper import Gossiper, GossiperError, UnavailableError, sync


def run(url, *parts):
    """Runs a program, and returns what it wrote to stderr."""
    program = "\n".join([f"URL = {url!r}", *map(textwrap.dedent, parts)])
    # Python 3.12 warns of every fork in a process with threads.
    command = [sys.executable, "-W", "ignore::DeprecationWarning", "-c", program]
    result = subprocess.run(command, capture_output=True, text=True, timeout=100)
    assert result.returncode == 0, result.stderr
    return result.stderr


def test_an_async_client_serves_one_loop_after_another(cluster):
    node = cluster.node()
    gossiper = Gossiper(node.url, retry_for=0, max_requests=1)
    topic = gossiper.topic("t")

    async def publish():
        await asyncio.gather(topic.publish("x"), topic.publish("x"))

    for _ in range(3):
        asyncio.run(publish())
    asyncio.run(gossiper.aclose())
    assert len(list(cluster.client(node).history("t"))) == 6
    with pytest.raises(GossiperError, match="closed"):
        asyncio.run(gossiper.members())


def test_a_subscription_ends_with_its_loop(cluster):
    node = cluster.node()
    topic = cluster.client(node).topic("t")
    topic.publish_batch(["1", "2", "3"])
    messages = Gossiper(node.url).messages("t", reader="r", auto_confirm=True)

    async def take_two():
        return [(await anext(messages)).text for _ in range(2)]

    assert asyncio.run(take_two()) == ["1", "2"]
    with pytest.raises(GossiperError, match="another event loop"):
        asyncio.run(take_two())
    assert next(topic.messages(reader="r", auto_confirm=True)).text == "2"


def test_closing_ends_a_subscription_in_another_loop(cluster):
    gossiper = Gossiper(cluster.node().url)
    connected = threading.Event()

    async def follow():
        async with gossiper.messages("t") as messages:
            connected.set()
            return [message.text async for message in messages]

    async def main():
        follower = asyncio.create_task(asyncio.to_thread(asyncio.run, follow()))
        await asyncio.to_thread(connected.wait)
        assert await gossiper.members()
        await gossiper.aclose()
        assert await follower == []

    asyncio.run(main())


def test_an_async_client_without_asyncio_says_so():
    with pytest.raises(GossiperError, match="needs asyncio"):
        Gossiper("http://127.0.0.1:1").members().send(None)


def test_the_blocking_client_works_inside_a_running_loop(cluster):
    async def main(url):
        with sync.Gossiper(url) as gossiper:
            gossiper.topic("t").set("k", "v")
            return next(gossiper.latest("t")).value

    assert asyncio.run(main(cluster.node().url)) == "v"


def test_a_log_handler_cannot_deadlock_the_client_with_itself(cluster, caplog):
    gossiper, errors = cluster.client(cluster.node()), []

    class Handler(logging.Handler):
        def emit(self, record):
            try:
                gossiper.topic("log").publish(record.getMessage())
            except GossiperError as error:
                errors.append(str(error))

    caplog.set_level("DEBUG", "gossiper.http")
    logging.getLogger("gossiper.http").addHandler(handler := Handler())
    try:
        gossiper.members()
    finally:
        logging.getLogger("gossiper.http").removeHandler(handler)
    assert "its own thread" in errors[0]


def test_a_dropped_client_ends_its_thread(cluster):
    url, before = cluster.node().url, set(threading.enumerate())
    assert sync.Gossiper(url).topic("t").get("k") is None
    gc.collect()
    wait_until(lambda: set(threading.enumerate()) <= before)


FORK = """
    import os, sys
    from gossiper import GossiperError
    from gossiper.sync import Gossiper

    with Gossiper(URL, retry_for=0, timeout=60) as gossiper:
        topic = gossiper.topic("t")
        topic.publish("parent")
        with topic.messages(reader="r", auto_confirm=True) as messages:
            assert next(messages).text == "parent"
            for _ in range(2):
                if os.fork() == 0:
                    topic.publish("child")
                    assert next(topic.history()).text == "parent"
                    try:
                        next(messages)
                    except GossiperError as error:
                        sys.exit(0 if "before a fork" in str(error) else 1)
                    sys.exit(1)
                assert os.waitpid(-1, 0)[1] == 0
                assert next(messages).text == "child"
            topic.publish("parent again")
            assert next(messages).text == "parent again"
"""
PATCH = "from gevent import monkey; monkey.patch_all()"
# gevent itself warns if `ssl` was imported before.
QUIET = "import warnings; warnings.filterwarnings('ignore', 'Monkey-patching ssl')"


@pytest.mark.parametrize("first", ["", PATCH], ids=["threads", "gevent"])
def test_a_client_works_on_both_sides_of_a_fork(cluster, first):
    (warning,) = run(cluster.node().url, first, FORK).splitlines()
    assert "subscribe after the fork" in warning


@pytest.mark.parametrize("call", ["gossiper.members()", "gossiper.topic('t').view()"])
def test_a_child_inherits_no_import_lock_from_the_threads_of_a_client(cluster, call):
    (cluster.folder / "slow.py").write_text(
        "import __main__, time; __main__.importing.set(); time.sleep(0.3)"
    )
    program = f"""
        import logging, os, signal, sys, threading
        from gossiper import _forks
        from gossiper.sync import Gossiper

        sys.path.append({str(cluster.folder)!r})
        gossiper, importing, _forks.WAIT_MAX = Gossiper(URL, timeout=60), threading.Event(), 60
        # The filter runs on the thread that sends the request.
        logging.getLogger("gossiper.http").setLevel("DEBUG")
        logging.getLogger("gossiper.http").addFilter(lambda _: not __import__("slow"))
        caller = threading.Thread(target=lambda: {call})
        caller.start()
        importing.wait()
        if os.fork() == 0:
            signal.alarm(30)
            import slow
            os._exit(0)
        assert os.wait()[1] == 0
        caller.join()
    """
    assert run(cluster.node().url, program) == ""


def test_gevent_patches_only_after_the_import_of_a_view(cluster):
    (cluster.folder / "slow.py").write_text(
        "import __main__, time; __main__.importing.put(None); time.sleep(0.5)"
    )
    program = f"""
        import logging, os, signal, sys
        from _queue import SimpleQueue
        from gevent import monkey, sleep
        from gossiper import _forks
        from gossiper.sync import Gossiper

        sys.path.append({str(cluster.folder)!r})
        importing, _forks.WAIT_MAX = SimpleQueue(), 60
        view = Gossiper(URL, timeout=60).topic("t").view()
        parent, log = os.getpid(), logging.getLogger("gossiper.http")
        log.setLevel("DEBUG")
        log.addFilter(lambda _: os.getpid() != parent and not __import__("slow"))
        # A worker of gunicorn patches while its view connects again.
        if os.fork() == 0:
            signal.alarm(30)
            importing.get()
            monkey.patch_all()
            import slow
            Gossiper(URL, timeout=60).topic("t").set("k", "v")
            while view.get("k") != "v":
                sleep(0.01)
            os._exit(0)
        assert os.wait()[1] == 0
    """
    assert run(cluster.node().url, QUIET, program) == ""


def test_an_async_client_works_on_both_sides_of_a_fork(cluster):
    program = """
        import asyncio, os, sys
        from gossiper import Gossiper

        topic = Gossiper(URL, retry_for=0, timeout=60).topic("t")
        with asyncio.Runner() as parent:
            parent.run(topic.set("k", "parent"))
            if os.fork() == 0:
                asyncio.run(topic.set("k", "child"))
                os._exit(0)
            assert os.wait()[1] == 0
            assert parent.run(topic.get("k")) == "child"
    """
    assert run(cluster.node().url, program) == ""


@pytest.mark.parametrize("first", ["", "import gossiper.sync"], ids=["patched first", "preloaded"])
def test_gevent_runs_other_greenlets_and_sees_no_event_loop(cluster, first):
    program = """
        import asyncio, gevent
        from gossiper.sync import Gossiper

        with Gossiper(URL, timeout=60) as one:
            other = Gossiper(URL.replace("127.0.0.1", "localhost"), timeout=60).topic("t")
            with one.messages("t", reader="r", auto_confirm=True) as messages:
                with gevent.Timeout(0.01, False):
                    next(messages)
                reader = gevent.spawn(lambda: {next(messages).text for _ in range(50)})
                jobs = [gevent.spawn(other.publish, str(number)) for number in range(50)]
                gevent.joinall(jobs, raise_error=True)
                assert len(reader.get()) == 50
            # Django refuses queries if there is one.
            assert asyncio._get_running_loop() is None
    """
    assert run(cluster.node().url, QUIET, first, PATCH, program) == ""


def test_gevent_can_patch_after_a_client_with_tls_was_created(cluster):
    ca_file = str(cluster.folder / "ca.pem")
    before = f"""
        from gossiper.sync import Gossiper
        gossiper = Gossiper(URL, ca_file={ca_file!r}, timeout=60, retry_for=0)
    """
    after = f"""
        assert gossiper.members()

        # `truststore` has such a subclass.
        import ssl
        context = type("Context", (ssl.SSLContext,), {{}})(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations({ca_file!r})
        assert Gossiper(URL, verify=context, timeout=60, retry_for=0).members()
    """
    assert run(cluster.tls_node().url, QUIET, before, PATCH, after) == ""


def test_500_publishes_share_a_few_connections(cluster):
    async def main(url):
        async with Gossiper(url, timeout=60) as gossiper:
            await asyncio.gather(*(gossiper.topic("t").publish("x") for _ in range(500)))

    async def counting(*args, **options):
        transport, protocol = await connect(*args, **options)
        transports.append(transport)
        open_counts.append(sum(not it.is_closing() for it in transports))
        return transport, protocol

    url, transports, open_counts = cluster.node().url, [], []
    with asyncio.Runner() as runner:
        loop = runner.get_loop()
        connect, loop.create_connection = loop.create_connection, counting
        runner.run(main(url))
    # An expired connection may still be closing while its successor opens.
    assert max(open_counts) <= 2 * 16


def test_writes_that_wait_for_other_nodes_do_not_hold_up_reads(cluster):
    async def main(url):
        async with Gossiper(url, max_requests=1) as gossiper:
            topic = gossiper.topic("t")
            write = asyncio.create_task(topic.set("k", "v", reach=2, reach_timeout=100))
            while await topic.get("k") is None:
                await asyncio.sleep(0.01)
            assert write.cancel()

    asyncio.run(main(cluster.node().url))


def test_a_queue_does_not_wait_for_a_hung_node_request_by_request():
    async def main():
        connections = []
        async with await asyncio.start_server(
            lambda _, writer: connections.append(writer), "127.0.0.1"
        ) as server:
            url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
            async with Gossiper(url, timeout=0.1, retry_for=0, max_requests=2) as gossiper:
                calls = (gossiper.topic("t").publish("x") for _ in range(100))
                errors = await asyncio.gather(*calls, return_exceptions=True)
            for connection in connections:
                connection.close()
        assert all(isinstance(it, UnavailableError) and it.idempotency_key for it in errors)
        assert len(connections) < 20

    asyncio.run(main())


def test_a_context_from_before_the_patch_of_gevent_still_verifies(cluster):
    before = """
        import ssl
        from gossiper import UnavailableError
        from gossiper.sync import Gossiper
        clients = [Gossiper(URL), Gossiper(URL, verify=ssl.create_default_context())]
    """
    after = """
        for gossiper in clients:
            try:
                raise SystemExit(f"a stranger has answered: {gossiper.members()}")
            except UnavailableError as error:
                assert "certificate verify failed" in str(error), error
    """
    assert run(cluster.tls_node().url, QUIET, before, PATCH, after) == ""


def test_clients_that_are_never_closed_print_nothing(cluster):
    program = """
        import asyncio, gc
        from gossiper import Gossiper, sync

        async def drop_a_client():
            await Gossiper(URL, timeout=60).members()
            gc.collect()

        asyncio.run(drop_a_client())
        blocking = sync.Gossiper(URL, timeout=60).topic("t")
        blocking.set("k", "v")
        view, messages = blocking.view(), blocking.messages().__enter__()
        unclosed = Gossiper(URL, timeout=60)
        asyncio.new_event_loop().run_until_complete(unclosed.members())
    """
    assert run(cluster.node().url, program) == ""


def test_a_child_that_exits_leaves_the_tls_connections_of_its_parent_alone(cluster):
    node = cluster.tls_node()
    program = f"""
        import gc, os, sys
        from gossiper.sync import Gossiper

        gossiper = Gossiper(URL, ca_file={str(cluster.folder / "ca.pem")!r}, timeout=60)
        topic = gossiper.topic("t")
        messages = topic.messages().__enter__()
        topic.set("k", "v")
        if os.fork() == 0:
            del gossiper, topic, messages
            gc.collect()
            sys.exit()
        assert os.wait()[1] == 0
        topic.set("k", "w", retry=False)
        assert [next(messages).text for _ in range(2)] == ["v", "w"]
    """
    (warning,) = run(node.url, program).splitlines()
    assert "subscribe after the fork" in warning


def test_aiohttp_is_imported_with_the_first_client():
    program = """
        import sys
        import gossiper.sync

        assert "aiohttp" not in sys.modules
        gossiper.Gossiper(URL)
        assert "aiohttp" in sys.modules
    """
    assert run("http://127.0.0.1:1", program) == ""


def test_the_first_client_can_be_created_while_the_clock_is_frozen(cluster):
    program = """
        from freezegun import freeze_time
        from gossiper.sync import Gossiper

        with freeze_time("2020-01-01"):
            topic = Gossiper(URL, timeout=60).topic("t")
            topic.set("k", "frozen")
        topic.set("k", "after")
        assert topic.get("k") == "after"
    """
    assert run(cluster.node().url, program) == ""


def test_a_fork_waits_for_a_thread_that_creates_the_first_client(cluster):
    program = """
        import os, signal, sys, threading, time
        from gossiper import _forks
        from gossiper.sync import Gossiper

        def slow_down(event, arguments):
            if event == "import" and arguments[0] == "aiohttp.connector":
                importing.set()
                time.sleep(0.3)

        importing, _forks.WAIT_MAX = threading.Event(), 60
        sys.addaudithook(slow_down)
        threading.Thread(target=Gossiper, args=[URL]).start()
        importing.wait()
        if os.fork() == 0:
            signal.alarm(30)
            Gossiper(URL, timeout=60).members()
            os._exit(0)
        assert os.wait()[1] == 0
    """
    assert run(cluster.node().url, program) == ""

"""Runs one case with one system, and prints the result as JSON.

`run.py` starts this program in new user, network, and PID namespaces.
"""

import asyncio
import json
import selectors
import sys
from pathlib import Path

from cases import CASES, warm_up
from cluster import PATIENCE, Cluster
from gossiperd import Gossiperd
from jetstream import JetStream
from network import Network

SYSTEMS: dict[str, type[Cluster]] = {"gossiperd": Gossiperd, "NATS": JetStream}


async def measure(system: str, program: str, case: str, phase: str, folder: str) -> None:
    network = Network()
    cluster = SYSTEMS[system](program, Path(folder), network)
    await asyncio.wait_for(cluster.begin(), PATIENCE)
    await warm_up(cluster)
    network.delivered = network.late = 0
    figures = await CASES[case].measure(cluster, float(phase))
    cluster.check_clients()
    print(json.dumps({"figures": figures, "late": network.late / max(network.delivered, 1)}))


def new_loop() -> asyncio.AbstractEventLoop:
    """The default, `epoll`, rounds timeouts up to milliseconds, which would delay each packet."""
    return asyncio.SelectorEventLoop(selectors.SelectSelector())


if __name__ == "__main__":
    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(measure(*sys.argv[1:]))

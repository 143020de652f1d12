"""The client says so if a node is too old. The servers here answer as such nodes did."""

import json
from http.server import BaseHTTPRequestHandler

import pytest
from cluster import Cluster

from gossiper import GossiperError, RefusedError


def old_node(cluster: Cluster, status: int, body: object, paths: list[str]) -> str:
    def answer(request: BaseHTTPRequestHandler) -> None:
        paths.append(request.path)
        request.rfile.read(int(request.headers.get("content-length", 0)))
        request.send_response(status)
        request.send_header("content-type", "application/json")
        request.end_headers()
        request.wfile.write(json.dumps(body).encode())

    return cluster.fake(answer)


def test_a_node_that_ignores_idempotency_keys_gives_no_receipt(cluster: Cluster) -> None:
    paths: list[str] = []
    topic = cluster.client(old_node(cluster, 200, {"id": "1-2-3"}, paths)).topic("t")
    with pytest.raises(GossiperError, match=r"0\.13\.0 or later.*may still take effect"):
        topic.set("k", "v")
    assert len(paths) == 1


def test_a_node_that_ignores_conditions_gets_a_request_that_it_refuses(cluster: Cluster) -> None:
    paths: list[str] = []
    url = old_node(cluster, 400, {"error": "unknown field `conditional`"}, paths)
    with pytest.raises(RefusedError, match=r"older than 0\.13\.0: upgrade"):
        cluster.client(url).topic("t").set("k", "v", if_absent=True)
    assert paths == ["/v1/topics/t/keys/k?conditional=true"]


def test_a_node_that_lacks_a_method_must_be_upgraded(cluster: Cluster) -> None:
    url = old_node(cluster, 405, {"error": "the method isn't allowed"}, [])
    with pytest.raises(RefusedError, match=r"older than 0\.13\.0: upgrade"):
        cluster.client(url).topic("t").revisions("k")

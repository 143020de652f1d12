"""The OpenAPI document describes each field, and allows the same parameters as a node does."""

import json
import random
import re
from collections.abc import Iterator
from urllib.parse import quote

import pytest
from cluster import http
from pages import ROOT

DOCUMENT = json.loads((ROOT / "crates/gossiperd-server/src/api/openapi.json").read_text())
PARAMETERS = DOCUMENT["components"]["parameters"]
UNITS = (
    "nanos nsec ns usec us µs millis msec ms seconds second secs sec s minutes minute mins min m "
    "hours hour hrs hr h days day d weeks week wks wk w months month M years year yrs yr y"
)
NAMES = ["n" * length for length in (0, 1, 1024, 1025)]


def allows(schema, text):
    lengths = range(schema.get("minLength", 0), schema.get("maxLength", len(text)) + 1)
    return len(text) in lengths and re.search(schema.get("pattern", ""), text) is not None


def variants(*examples):
    """The examples, and texts that differ from one of them in one place."""
    draw = random.Random(1)
    yield from examples
    for example in draw.choices(examples, k=150):
        at, new = draw.randrange(len(example)), draw.choice(["", *"1asS .+-"])
        yield example[:at] + new + example[at + draw.randrange(2) :]


def durations():
    texts = variants("0", "2s", "1h 30m", "1.5s", "3 days", "250ms")
    return ["", *texts, *(f"1{unit}" for unit in UNITS.split())]


def of_route(path, method, name):
    [found] = [it for it in DOCUMENT["paths"][path][method]["parameters"] if it.get("name") == name]
    return found["schema"]


@pytest.mark.parametrize(
    ("schema", "request_line", "texts"),
    [
        (PARAMETERS["timeout"]["schema"], "PUT /v1/topics/t/keys/k?timeout={}", durations()),
        (PARAMETERS["id"]["schema"], "GET /v1/messages/{}", [*variants("6a31-18F3-7")]),
        (
            of_route("/v1/topics/{topic}/revisions/{revision}", "get", "revision"),
            "GET /v1/topics/t/revisions/{}",
            [*variants("0123456789abcdef01234567")],
        ),
        (PARAMETERS["key"]["schema"], "PUT /v1/topics/t/keys/{}", NAMES[1:]),
        (PARAMETERS["reader"]["schema"], "GET /v1/events?topic=t&reader={}", NAMES),
    ],
    ids=["duration", "id", "revision", "key", "reader"],
)
def test_a_node_refuses_exactly_what_the_schema_forbids(cluster, schema, request_line, texts):
    node = cluster.node("--in-memory")
    method, path = request_line.split()
    for text in texts:
        with http.stream(method, node.url + path.format(quote(text))) as answer:
            assert (answer.status_code not in (400, 413)) == allows(schema, text), text


def test_a_node_refuses_the_idempotency_keys_that_the_schema_forbids(cluster):
    url = f"{cluster.node('--in-memory').url}/v1/topics/t/messages"
    for text in ("k" * length for length in (0, 1, 1000, 1001)):
        answer = http.post(url, headers={"Idempotency-Key": text})
        assert answer.is_success == allows(PARAMETERS["Idempotency-Key"]["schema"], text)


def test_all_durations_have_the_same_pattern():
    others = [PARAMETERS[name]["schema"] for name in ("lifetime", "resume", "heartbeat")]
    others.append(of_route("/v1/topics/{topic}/keys/{key}", "delete", "lifetime"))
    assert others == [PARAMETERS["timeout"]["schema"]] * 4


def undescribed(part: object, path: str = "") -> Iterator[str]:
    """The paths of the fields and parameters that have no description."""
    if isinstance(part, list):
        part = dict(enumerate(part))
    if not isinstance(part, dict):
        return
    is_field, is_parameter = path.split("/")[-2:-1] == ["properties"], "in" in part
    if (is_field or is_parameter) and not part.get("description"):
        yield path
    for name, inner in part.items():
        yield from undescribed(inner, f"{path}/{name}")


def test_each_field_and_parameter_has_a_description() -> None:
    nested = {"properties": {"a": {"description": "A.", "items": {"properties": {"b": {}}}}}}
    assert list(undescribed(nested)) == ["/properties/a/items/properties/b"]
    assert list(undescribed(DOCUMENT)) == []

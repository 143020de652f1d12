"""The parts that all writes share: conditions and idempotency keys."""

import secrets

from ._arguments import header
from ._errors import UnavailableError
from ._http import Response
from ._nodes import Nodes, Request


def add_condition(request: Request, headers: dict[str, str]) -> None:
    if headers:
        request.headers |= headers
        # This makes a node refuse the write if it is so old that it would ignore the header.
        request.query["conditional"] = "true"


def random_key() -> str:
    return secrets.token_hex(16)


async def send_once(
    nodes: Nodes,
    request: Request,
    key: str,
    retry: bool = True,
    retry_for: float | None = None,
) -> Response:
    """Sends a write with an idempotency key, so that all attempts count as one."""
    request.headers["Idempotency-Key"] = header("an idempotency key", key)
    try:
        return await nodes.request(request, retry=retry, retry_for=retry_for)
    except UnavailableError as error:
        error.idempotency_key = key
        raise

"""Turns a failed attempt into an error and a `Miss`. `_retries.py` decides what follows."""

import re
import ssl

from ._errors import ConflictError, GossiperError, RefusedError, UnavailableError
from ._http import ConnectError, Response
from ._retries import Cause, Miss

# The topic has used up its space. Another node would accept the write only to replicate it back.
INSUFFICIENT_STORAGE = 507
METHOD_NOT_ALLOWED, PRECONDITION_FAILED = 405, 412
OLDEST_NODE = "0.13.0"
# With these words, a node refuses the rest of a batch of which it has stored a part.
PARTLY_STORED = re.compile(r"has failed after [1-9]\d* of ")


def is_denial(error: GossiperError | None) -> bool:
    return isinstance(error, RefusedError) and error.status in (401, 403)


def is_untrusted(error: BaseException | None) -> bool:
    """Whether a node's certificate was rejected. Retrying that node won't help."""
    while error is not None and not isinstance(error, ssl.SSLCertVerificationError):
        error = error.__cause__ or error.__context__
    return error is not None


def describe(error: Exception, seconds: float) -> str:
    if isinstance(error, TimeoutError):
        return f"no answer for {seconds:g} s"
    reason = str(error) or "connection lost"
    if is_untrusted(error) and ("issuer" in reason or "signed certificate" in reason):
        return f"{reason}; for a private CA, pass ca_file"
    if "WRONG_VERSION_NUMBER" in reason or "RECORD_LAYER_FAILURE" in reason:
        return f"{reason}; if the node has no --tls-cert, write http://"
    return reason


def reason_and_code(response: Response) -> tuple[str | None, str | None]:
    """Reads a node's error. Other answers have no reason."""
    try:
        body = response.json()
        reason = str(body["error"])
    except (ValueError, LookupError, TypeError):
        return None, None
    return reason, code if isinstance(code := body.get("code"), str) else None


def error_of(url: str, response: Response, reason: str | None) -> GossiperError:
    status = response.status_code
    if 300 <= status < 400 and "location" in response.headers:
        return GossiperError(f"{url} redirects to {response.headers['location']}")
    if status < 400:
        return GossiperError(f"{url} doesn't answer like a node of version {OLDEST_NODE} or later")
    if (status >= 500 and status != INSUFFICIENT_STORAGE) or status in (408, 429):
        return UnavailableError(f"{reason or response.reason_phrase} (HTTP {status})")
    if status == PRECONDITION_FAILED and reason:
        conflict = ConflictError(reason, status)
        conflict.current_id = response.headers.get("etag", "").strip('W/"') or None
        return conflict
    if reason and (status == METHOD_NOT_ALLOWED or (status == 400 and "unknown field `" in reason)):
        reason += f"; the node may be older than {OLDEST_NODE}: upgrade it"
    return RefusedError(reason or f"{url}: {response.reason_phrase}", status)


def miss_of(
    url: str,
    error: GossiperError,
    response: Response | None,
    *,
    is_write: bool,
    fits: bool,
    is_cut_short: bool,
) -> Miss:
    """`fits` says that the response was a node's success, which the request has then rejected."""
    cause = Cause.FINAL
    if isinstance(error, UnavailableError):
        cause = Cause.UNTRUSTED if is_untrusted(error) else Cause.UNAVAILABLE
    elif response is not None and not fits:
        is_page = response.is_success or reason_and_code(response)[0] is None
        cause = Cause.PAGE if is_page else cause
    return Miss(
        url,
        cause,
        error,
        may_have_applied=is_write and _may_have_applied(error, response),
        needs_more_time=is_cut_short and response is None,
    )


def _may_have_applied(error: GossiperError, response: Response | None) -> bool:
    """Whether a node may have carried out a request that has failed with this error."""
    if response is None:
        # The error of a closed client has no cause.
        return not isinstance(error.__cause__, ConnectError | None)
    if isinstance(error, RefusedError) and PARTLY_STORED.search(error.reason):
        return True
    status = response.status_code
    return response.is_success or (status >= 500 and status != INSUFFICIENT_STORAGE)

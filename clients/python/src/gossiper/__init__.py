"""A client for gossiperd. `gossiper.sync` has the same API without `async`."""

from ._client import Gossiper, Topic
from ._errors import GossiperError, RefusedError, UnavailableError
from ._models import BatchReceipt, Change, Member, Message, Receipt
from ._subscription import Subscription

__all__ = [
    "BatchReceipt",
    "Change",
    "Gossiper",
    "GossiperError",
    "Member",
    "Message",
    "Receipt",
    "RefusedError",
    "Subscription",
    "Topic",
    "UnavailableError",
]

"""A client for gossiperd. `gossiper.sync` has the same API without `async`."""

from ._client import Gossiper
from ._errors import ConflictError, GossiperError, ReachError, RefusedError, UnavailableError
from ._hold import Hold
from ._latest import Latest
from ._models import BatchReceipt, Change, ImportPlan, Member, Message, Receipt, Revision
from ._subscription import Subscription
from ._topic import Topic
from ._view import View

__all__ = [
    "BatchReceipt",
    "Change",
    "ConflictError",
    "Gossiper",
    "GossiperError",
    "Hold",
    "ImportPlan",
    "Latest",
    "Member",
    "Message",
    "ReachError",
    "Receipt",
    "RefusedError",
    "Revision",
    "Subscription",
    "Topic",
    "UnavailableError",
    "View",
]

"""A monotonic clock that an application's tests can't freeze.

freezegun replaces `time.monotonic` in all threads with the seconds since 1970. A timer that is set
by that clock would be decades away when the test ends.
"""

import sys
import time
from functools import partial

# freezegun also replaces each global variable that is one of its functions, but finds no `partial`.
if sys.platform == "win32":
    now = partial(time.monotonic)
else:
    now = partial(time.clock_gettime, time.CLOCK_MONOTONIC)

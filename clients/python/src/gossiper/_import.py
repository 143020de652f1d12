"""Makes a topic's keys equal to those of a file."""

from . import _export
from ._batches import Write, write_all
from ._errors import UnavailableError, log
from ._listing import Listing
from ._models import ImportPlan
from ._nodes import Nodes


class Import:
    """Compares a file with a node's keys, and writes the differences.

    A node that isn't current may have missed changes. A key can then look unchanged although the
    cluster has another value, and pruning overlooks the keys that the node lacks. The import writes
    the differences anyway, so that a fix can go out during an outage. It then compares again with a
    current node, and only that comparison lets it succeed.
    """

    def __init__(
        self, nodes: Nodes, path: str, listing: Listing, content: str | bytes, prefix: str
    ) -> None:
        self._nodes, self._path, self._listing = nodes, path, listing
        self._items, self._prefix = _export.parse(content, prefix), prefix

    async def run(self, prune: bool, dry_run: bool) -> ImportPlan:
        listed = await self._listing.read(self._prefix)
        plan = _export.plan(self._items, listed.entries, prune)
        is_certain = listed.is_current or not (prune or plan.unchanged)
        if dry_run:
            if not is_certain:
                log.warning("the node isn't current (%s), so the plan may lack keys", listed.state)
            return plan
        count = await self._write(plan)
        if is_certain:
            return plan
        try:
            entries = await self._listing.when_current(self._prefix)
        except UnavailableError as error:
            raise UnavailableError(
                f"the import has changed {count} of the keys, but only a current node can tell "
                f"whether other keys differ from the file; run the import again there: {error}"
            ) from error
        rest = _export.plan(self._items, entries, prune)
        await self._write(rest)
        return _merged(plan, rest)

    async def _write(self, plan: ImportPlan) -> int:
        """Returns the number of changes."""
        unchanged = frozenset(plan.unchanged)
        writes = [Write(*it) for it in self._items if it.key not in unchanged]
        writes += map(Write, plan.removed)
        await write_all(self._nodes, self._path, writes)
        return len(writes)


def _merged(first: ImportPlan, second: ImportPlan) -> ImportPlan:
    """Lists each key once, by the first change that the import has made to it."""
    skipped = frozenset(first.unchanged)
    return ImportPlan(
        added=[*first.added, *(key for key in second.added if key in skipped)],
        changed=[*first.changed, *(key for key in second.changed if key in skipped)],
        removed=sorted({*first.removed, *second.removed}),
        unchanged=[key for key in second.unchanged if key in skipped],
    )

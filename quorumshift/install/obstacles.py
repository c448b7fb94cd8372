"""Says why a guard must not be installed from a file, although its cluster is fit."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from quorumshift.adapters.aws.guards import InstalledGuard
from quorumshift.config import Configuration


def obstacles(
    written: Configuration, own: InstalledGuard | None, guards: Iterable[InstalledGuard]
) -> Iterator[str]:
    """Yield a sentence for each. ``own``: the guard that would be updated. ``guards``: all."""
    names = written.names
    if own and own.by_guard != names.by_guard and own.store != names.store:
        yield (
            f"With this names.by_guard the guard would lose its records; set it to "
            f"{str(own.by_guard).lower()}."
        )
    for other in (one for one in guards if one.name != names.root):
        if other.covers(names.cluster, written.ecs_services):
            yield (
                f"The guard {other.name} has {other.place} already, and two would release nodes "
                f"together. Set service.name to {other.name} to update that one."
            )
        elif other.store == names.store:
            fix = "Choose another service.name" if names.by_guard else "Set names.by_guard = true"
            yield f"The guard {other.name} has a table and a log named after {names.store}. {fix}."

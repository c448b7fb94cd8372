"""Says why a guard must not be installed from a file, although its cluster is fit."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.guards import InstalledGuard
from quorumshift.config import Configuration
from quorumshift.domain.errors import Transient
from quorumshift.names import Names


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
    if own and own.by_region != names.by_region:
        yield (
            "With this names.by_region the guard's dashboard and GitHub's role would get other "
            f"names; set it to {str(own.by_region).lower()}."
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


def taken_dashboard(cloudwatch: Any, names: Names, region: str) -> str:
    """Return a sentence if a new guard's dashboard exists. If CloudWatch does not tell, the stack's
    creation will."""
    name = names.dashboard(region)
    try:
        cloudwatch.get_dashboard(DashboardName=name)
    except (ClientError, Transient):
        return ""
    fix = "Choose another service.name" if names.by_region else "Set names.by_region = true"
    return f"The account has a dashboard {name} already, and all regions share that name. {fix}."

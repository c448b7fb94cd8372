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
            "Changing names.by_guard would lose the guard's stored records. Set it back to "
            f"{str(own.by_guard).lower()}."
        )
    if own and own.by_region != names.by_region:
        yield (
            "Changing names.by_region would rename the guard's dashboard and the GitHub Actions "
            f"role. Set it back to {str(own.by_region).lower()}."
        )
    for other in (one for one in guards if one.name != names.root):
        if other.covers(names.cluster, written.ecs_services):
            yield (
                f"Guard {other.name} already protects {other.place}, and two guards could unlock "
                "different nodes at the same time. To update the existing guard, set "
                f"service.name to {other.name}."
            )
        elif other.store == names.store:
            fix = "Choose another service.name" if names.by_guard else "Set names.by_guard = true"
            yield (
                f"Guard {other.name} already uses the name {names.store} for its DynamoDB table "
                f"and log group. {fix}."
            )


def taken_dashboard(cloudwatch: Any, names: Names, region: str) -> str:
    """Return a sentence if a new guard's dashboard exists. If CloudWatch does not tell, the stack's
    creation will."""
    name = names.dashboard(region)
    try:
        cloudwatch.get_dashboard(DashboardName=name)
    except (ClientError, Transient):
        return ""
    fix = "Choose another service.name" if names.by_region else "Set names.by_region = true"
    return (
        f"A CloudWatch dashboard named {name} already exists, and dashboard names must be unique "
        f"across regions. {fix}."
    )

"""Finds the naming and ownership conflicts that prevent installing or updating a guard."""

from collections.abc import Iterable, Iterator
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.installed_services import InstalledService
from quorumshift.config import Configuration
from quorumshift.domain.errors import Transient
from quorumshift.names import Names


def find_guard_conflicts(
    configuration: Configuration,
    existing: InstalledService | None,
    guards: Iterable[InstalledService],
) -> Iterator[str]:
    """Yield a message for each conflict between the configuration and the installed ``guards``.

    ``existing`` is the guard that would be updated. A guard's ``store`` is the name from which its
    DynamoDB table and log group are named: the guard's own name (``names.root``) if ``by_guard`` is
    set, or else the ECS service's.
    """
    names = configuration.names
    if existing and existing.by_guard != names.by_guard and existing.store != names.store:
        yield (
            "Changing names.by_guard would lose the guard's stored records. Set it back to "
            f"{str(existing.by_guard).lower()}."
        )
    if existing and existing.by_region != names.by_region:
        yield (
            "Changing names.by_region would rename the guard's dashboard and the GitHub Actions "
            f"role. Set it back to {str(existing.by_region).lower()}."
        )
    for other in (guard for guard in guards if guard.name != names.root):
        if other.covers(names.cluster, configuration.ecs_services):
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


def explain_dashboard_conflict(cloudwatch: Any, names: Names, region: str) -> str:
    """Return a message if a new guard's dashboard name is taken, or an empty string.

    Errors from CloudWatch are ignored, because creating the stack would reveal a conflict anyway.
    """
    name = names.dashboard(region)
    try:
        cloudwatch.get_dashboard(DashboardName=name)
    except ClientError, Transient:
        return ""
    fix = "Choose another service.name" if names.by_region else "Set names.by_region = true"
    return (
        f"A CloudWatch dashboard named {name} already exists, and dashboard names must be unique "
        f"across regions. {fix}."
    )

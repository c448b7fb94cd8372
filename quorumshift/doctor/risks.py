"""Sorts failed checks into *blockers*, which keep the guard from working, and *risks*, which only
concern the cluster itself.

A risk shouldn't prevent installation: fixing it often takes a deployment, which should run under
the guard.
"""

from collections.abc import Collection, Iterator, Sequence

from quorumshift.doctor.checks import Check, CheckState, Group
from quorumshift.doctor.titles import title_of

_RISK_ONLY_GROUPS = ("voters", "roles", "images", "notifications", "schedule")
_RISKS_BY_GROUP = {"network": ("zones", "tasks ↔ tasks")}
"""In these groups, every check that isn't listed is a blocker."""
_BLOCKERS_BY_GROUP = {
    "service": (
        *("cluster", "service", "ARN of the service", "controller", "task definition"),
        "container",
    ),
    "deployment": ("strategy", "scheduling", "tasks", "percentages", "host ports"),
    "Raft": ("server", "guess", "membership"),
}
"""In these groups, every check that isn't listed is a risk, including any that a server kind
adds."""


def get_base_name(check: Check) -> str:
    """Return a check's name without the list of services that may follow it in parentheses."""
    return check.name.partition(" (")[0]


def is_risk(group: str, name: str) -> bool:
    """Whether the guard works although this check fails."""
    if group in _BLOCKERS_BY_GROUP:
        return name not in _BLOCKERS_BY_GROUP[group]
    return group in _RISK_ONLY_GROUPS or name in _RISKS_BY_GROUP.get(group, ())


def classify_failures(
    groups: Sequence[Group], skipped: Collection[str], *, observe_only: bool = False
) -> tuple[list[str], list[str]]:
    """Return the titles of the failed checks as (blockers, risks), except those whose name or title
    is in ``skipped``.

    An observe-only guard works however ECS deploys, so its ``deployment`` failures are only risks.
    """
    ignored = {title_of(name) for name in skipped}
    blockers: list[str] = []
    risks: list[str] = []
    for group, name in dict.fromkeys(_find_failed_checks(groups)):
        if title_of(name) in ignored:
            continue
        guard_works = is_risk(group, name) or (observe_only and group == "deployment")
        if guard_works:
            risks.append(title_of(name))
        else:
            blockers.append(title_of(name))
    return blockers, risks


def list_blue_green_blockers(groups: Sequence[Group], skipped: Collection[str]) -> list[str]:
    """Return the titles of the failed checks that stop a first blue/green installation.

    An existing cluster's own problems, including its current image, don't count, because fixing
    them often takes a deployment. Nor does the CDK's bootstrap stack, which ``install`` doesn't
    need, or any check that the operator passed to ``--skip-check`` (``skipped``).
    """
    ignored = {*map(title_of, skipped), "CDK bootstrap", title_of("image that serves")}
    titles = (
        title_of(name)
        for group, name in _find_failed_checks(groups)
        if group not in ("voters", "Raft")
    )
    return [title for title in dict.fromkeys(titles) if title not in ignored]


def _find_failed_checks(groups: Sequence[Group]) -> Iterator[tuple[str, str]]:
    """Yield (group name, check name) for each failed check."""
    for group in groups:
        yield from (
            (group.name, get_base_name(check))
            for check in group.checks
            if check.state is CheckState.FAIL
        )

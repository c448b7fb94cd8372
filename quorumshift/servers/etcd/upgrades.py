"""Checks an upgrade of etcd against its upgrade guides, before any new task starts."""

from collections.abc import Iterator

from quorumshift.domain.cluster.policy import Finding
from quorumshift.domain.ecs.task_definitions import Container
from quorumshift.domain.upgrades import MINOR, IrreversibleUpgrades
from quorumshift.servers.etcd.experimental import (
    REMOVED_IN,
    describe_replacement,
    list_experimental,
)

UPGRADES = IrreversibleUpgrades(("etcd",), MINOR, at_first_start=False, may_skip_minor=False)
"""A minor upgrade is irreversible once every member runs the new version (see "Upgrade etcd from
v3.5 to v3.6")."""


def check_upgrade(container: Container, serving: Container) -> Iterator[Finding]:
    """Check for a skipped minor version, and for variables that etcd 3.7 ignores.

    Only an official image's tag shows the version. The variables are a warning unless the tags
    show the upgrade to 3.7, so that they never block a fix to a cluster that already runs it.
    """
    old, new = (UPGRADES.parse_release([each.image]) for each in (serving, container))
    if skipped := UPGRADES.explain_skipped_minor(old, new):
        yield Finding("version", "a minor version is skipped", skipped)
    if experimental := list_experimental([*container.environment, *container.secrets]):
        replacements = "; ".join(map(describe_replacement, experimental))
        yield Finding(
            "settings",
            ", ".join(experimental),
            "etcd 3.7 ignores experimental variables. Once the cluster runs 3.6 or later, "
            + replacements,
            unsure=not (old and old < REMOVED_IN <= new),
        )

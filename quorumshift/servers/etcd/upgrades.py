"""Checks an upgrade of etcd against its upgrade guides, before any new task starts."""

from collections.abc import Iterator, Mapping
from typing import Any

from quorumshift.domain.cluster.policy import Finding
from quorumshift.domain.upgrades import MINOR, IrreversibleUpgrades
from quorumshift.servers.etcd.experimental import (
    REMOVED_IN,
    describe_replacement,
    list_experimental,
)

UPGRADES = IrreversibleUpgrades(("etcd",), MINOR, at_first_start=False, may_skip_minor=False)
"""A minor upgrade is irreversible once every member runs the new version (see "Upgrade etcd from
v3.5 to v3.6")."""


def check_upgrade(container: Mapping[str, Any], serving: Mapping[str, Any]) -> Iterator[Finding]:
    """Check for a skipped minor version, and for variables that etcd 3.7 ignores.

    Only an official image's tag shows the version. The variables are a warning unless the tags
    show the upgrade to 3.7, so that they never block a fix to a cluster that already runs it.
    """
    old, new = (UPGRADES.parse_release([each.get("image", "")]) for each in (serving, container))
    if skipped := UPGRADES.explain_skipped_minor(old, new):
        yield Finding("version", "a minor version is skipped", skipped)
    variables = [*(container.get("environment") or ()), *(container.get("secrets") or ())]
    if experimental := list_experimental(variable["name"] for variable in variables):
        replacements = "; ".join(map(describe_replacement, experimental))
        yield Finding(
            "settings",
            ", ".join(experimental),
            "etcd 3.7 ignores experimental variables. Once the cluster runs 3.6 or later, "
            + replacements,
            unsure=not (old and old < REMOVED_IN <= new),
        )

"""Finds the deployment group of a service, and reads how it deploys."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import every
from quorumshift.names import HOOKS

_HOOK = re.compile(rf"""\b({"|".join(HOOKS)})["']?\s*:\s*["']?([\w:$.-]+)""")
"""In an AppSpec, which is JSON or YAML."""


def group_of(codedeploy: Any, cluster: str, service: str) -> dict[str, Any] | None:
    """``deploymentGroupInfo`` of the one group that deploys this service, in any application;
    ``None``: there is none. Raises ``ClientError`` if it may be one that cannot be read."""
    refused = None
    applications = every(codedeploy.list_applications, "applications")
    # An account may have hundreds, so those that are named after the service come first.
    for application in sorted(applications, key=lambda name: service not in name):
        try:
            listing = codedeploy.list_deployment_groups
            for name in every(listing, "deploymentGroups", applicationName=application):
                group = codedeploy.get_deployment_group(
                    applicationName=application, deploymentGroupName=name
                )["deploymentGroupInfo"]
                if f"{cluster}/{service}" in services_of(group):
                    return dict(group)
        except ClientError as error:
            refused = error
    if refused:
        raise refused
    return None


def services_of(group: Mapping[str, Any]) -> tuple[str, ...]:
    """``cluster/service`` of each. A group may name either by its ARN."""
    return tuple(
        "/".join(str(one[key]).rpartition("/")[2] for key in ("clusterName", "serviceName"))
        for one in group.get("ecsServices") or ()
    )


def blue_green(group: Mapping[str, Any]) -> tuple[Mapping[str, Any], Mapping[str, Any]]:
    """What the group does before it moves the traffic, and with the old tasks afterwards."""
    has = group.get("blueGreenDeploymentConfiguration") or {}
    keys = ("deploymentReadyOption", "terminateBlueInstancesOnDeploymentSuccess")
    ready, ends = (has.get(key) or {} for key in keys)
    return ready, ends


def appspec_hooks(codedeploy: Any, group: Mapping[str, Any]) -> tuple[tuple[str, str], ...] | None:
    """Event and function of each hook in the group's last AppSpec; ``None``: that is in S3."""
    revision = group.get("targetRevision")
    if not revision:
        return ()
    if revision.get("revisionType") == "S3":
        return None
    if not _content(revision):  # only its digest
        revision = codedeploy.get_application_revision(
            applicationName=group["applicationName"], revision=revision
        )["revision"]
    return tuple(_HOOK.findall(re.sub(r"(?m)^\s*#.*", "", _content(revision))))


def _content(revision: Mapping[str, Any]) -> str:
    return str((revision.get("appSpecContent") or revision.get("string") or {}).get("content", ""))

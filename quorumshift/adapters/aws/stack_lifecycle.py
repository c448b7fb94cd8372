"""Performs the checks and the cleanup that CloudFormation requests as the guard's stack changes."""

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from quorumshift.adapters.aws import custom_resource
from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.ecs.protection import EcsTaskProtection
from quorumshift.adapters.aws.installation import why_not_migrated, why_unreached
from quorumshift.domain.text import one_line
from quorumshift.ports.system import Clock

_OBSERVE_SECONDS = 70
"""Longer than ``Observe`` may run."""
_MIGRATE_SECONDS = 200
"""Reading three months of a sparse log takes hundreds of calls."""


@dataclass(frozen=True, slots=True)
class StackLifecycle:
    """Handles the custom resources' events for the guarded ECS ``services``.

    ``client`` creates an AWS client from a service name and an optional read timeout. The
    properties ``Observer`` and ``Migrator`` name the Lambda function to invoke, and ``Seconds``
    limits the retries.
    """

    client: Callable[..., Client]
    clock: Clock
    cluster: str
    services: Sequence[str]

    def verify_installation(self, event: Mapping[str, Any], properties: Mapping[str, Any]) -> str:
        """Check that a new stack's ``Observe`` function can reach the cluster, and return any
        problem.

        A stack update is never checked, even if it adds this resource, so an unhealthy cluster
        can't fail it.
        """
        if event["RequestType"] != "Create":
            return ""
        if not custom_resource.is_being_created(self.client("cloudformation"), event["StackId"]):
            return ""
        lambda_client = self.client("lambda", _OBSERVE_SECONDS)
        # "running" if the guard is added to an existing service, and otherwise "new".
        expects_nodes = properties["Nodes"] == "running"
        problem = one_line(
            why_unreached(
                lambda_client,
                properties["Observer"],
                self.clock,
                int(properties["Seconds"]),
                nodes=expects_nodes,
            )
        )
        if not problem:
            return ""
        return (
            f"{problem}. Run `quorumshift doctor` to see how to fix this, then create the stack "
            "again."
        )

    def migrate_state(self, event: Mapping[str, Any], properties: Mapping[str, Any]) -> str:
        """When the resource is created, have the guard set up its state in DynamoDB. Return the
        problem, if any."""
        if event["RequestType"] != "Create":
            return ""
        lambda_client = self.client("lambda", _MIGRATE_SECONDS)
        is_new_stack = custom_resource.is_being_created(
            self.client("cloudformation"), event["StackId"]
        )
        seconds = int(properties["Seconds"])
        problem = one_line(
            why_not_migrated(
                lambda_client, properties["Migrator"], self.clock, seconds, first=is_new_stack
            )
        )
        return f"{problem}. After fixing this, install again." if problem else ""

    def check_no_locks_remain(self, event: Mapping[str, Any]) -> str:
        """Return an error message if an update to observe-only mode would leave tasks locked.

        Those locks would block deployments for days. ``install`` releases them first, but Terraform
        and the CDK don't. A stack rollback is never rejected.
        """
        if event["RequestType"] != "Update":
            return ""
        if custom_resource.is_rolling_back(self.client("cloudformation"), event["StackId"]):
            return ""
        protection = EcsTaskProtection(self.client("ecs"), self.cluster, self.clock)
        # With an infinite time limit, this lists all of our locks.
        if not any(protection.list_expiring_locks(name, math.inf) for name in self.services):
            return ""
        return (
            "Some tasks are still locked, and the guard cannot unlock them in observe-only mode. "
            "Run `quorumshift unlock --all` when no deployment is in progress, then update the "
            "stack again."
        )

    def release_locks_if_deleting(self, stack: str) -> list[str]:
        """If the whole stack is being deleted, release our locks and return the unlocked tasks."""
        if not custom_resource.is_being_deleted(self.client("cloudformation"), stack):
            return []
        protection = EcsTaskProtection(self.client("ecs"), self.cluster, self.clock)
        return protection.release_all(self.services)

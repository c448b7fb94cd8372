"""Claims the keys of the configuration that serve rolling deployments, and checks them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorumshift.config.keys import STATIC, OwnKeys

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import Origin

STRATEGY = "rolling"
"""The only ``deploymentConfig``."""
LONGEST_DEADLINE = 720
"""In minutes. A poll ends with its function, so a longer deadline would fill the history."""


def _check(configuration: Configuration, origin: Origin) -> None:
    deployment, services = configuration.deployment, configuration.cluster.services
    with_engine = 'with deployment.engine = "rolling"'
    if deployment.config != STRATEGY:
        origin.refuse("deployment.config", f"has no effect {with_engine}; remove the key")
    if deployment.deadline_minutes > LONGEST_DEADLINE:
        origin.refuse(
            "deployment.deadline_minutes", f"must be at most {LONGEST_DEADLINE} {with_engine}"
        )
    if not configuration.raft.reconcile:
        why = "only the locks between deployments make ECS wait for us"
        origin.refuse("raft.reconcile", f"must be true {with_engine}: {why}")
    for number, check in enumerate(configuration.checks, 1):
        if check.holds:
            why = "it compares two target groups; use an alarm in alarms.own"
            origin.refuse(f"checks[{number}].holds", f"cannot be used {with_engine}: {why}")
    if services and not configuration.adopt.service:
        origin.refuse("cluster.services", "needs adopt.service: the stacks create one service")
    if services and len(services) != (count := configuration.service.desired_count):
        origin.refuse(
            "cluster.services",
            f"must name one service for each node: it has {len(services)}, and "
            f"service.desired_count is {count}",
        )
    if configuration.membership == STATIC and not services:
        why = "the tasks of one service have no identity to come back under"
        origin.refuse("cluster.membership", f'"static" needs cluster.services: {why}')


KEYS = OwnKeys(
    exclusive={
        "cluster.services": "only it deploys one service for each node",
        "cluster.membership": "blue/green always changes the members",
        "deployment.node_minutes": "only it replaces one node at a time",
        "deployment.roll_back_others": "only it follows other people's deployments",
    },
    defaults={"deployment.config": STRATEGY, "deployment.termination_wait_minutes": 0},
    check=_check,
)

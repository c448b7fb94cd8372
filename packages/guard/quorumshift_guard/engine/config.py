"""Declares and validates the configuration keys for rolling deployments.

``source.refuse`` raises an error about a key. ``adopt.service`` means that the team created the ECS
services.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from quorumshift.config import adopt
from quorumshift.config.keys import STATIC, ConfigExtension, Layout, get_key_fields
from quorumshift.domain.handover.lock_record import MAX_PROTECTION_MINUTES
from quorumshift.names import Names

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource

STRATEGY = "rolling"
"""The only ``deploymentConfig``."""
MAX_DEADLINE_MINUTES = 720
"""A poll lasts one Lambda invocation, so a longer deadline would fill the execution's history."""
_MAX_NAMES_LENGTH = 1200
"""A rule's pattern lists the services' ARNs, and may have 2,048 characters (EventBridge User Guide,
"Quotas")."""
_DEFAULTS = {
    "deployment.config": STRATEGY,
    "deployment.termination_wait_minutes": 0,
    "load_balancer.internal": False,
    # ECS may refuse to renew a lock during a deployment.
    "raft.lock_minutes": MAX_PROTECTION_MINUTES,
}
_WITH_ENGINE = 'with deployment.engine = "rolling"'
_UNUSED = {
    "rolling deployments don't shift traffic": "deployment.config",
    "an old task stops as soon as it is unlocked": (
        "deployment.termination_wait_minutes raft.drain_connections raft.drain_minutes"
    ),
    'to pause after the first node, use deployment.approve = ["before-handover"]': (
        "raft.bake_before_majority"
    ),
    "the guard doesn't use a load balancer": (
        "load_balancer.* adopt.load_balancer adopt.load_balancer_dns_name "
        "adopt.load_balancer_security_group adopt.production_listener adopt.test_listener "
        "adopt.blue_target_group adopt.green_target_group adopt.public_subnets "
        "adopt.outgoing_addresses service.extra_health_port"
    ),
    "there is no test traffic; [[checks]] test each new node": (
        "trial.* service.trial_path service.websocket_path"
    ),
    "only alarms.own is monitored, not target group alarms": (
        "alarms.response_time_seconds alarms.failed_percent alarms.unhealthy_hosts "
        "alarms.period_seconds alarms.evaluation_periods"
    ),
    "CodeDeploy is not used": "names.application names.deployment_group",
}
"""Maps a reason to the space-separated keys that have no effect for that reason."""
_UNUSED_WITH_TOPIC = {
    "the guard doesn't manage your topic or its subscribers": (
        "names.topic notifications.email notifications.slack_secret"
    ),
}
_UNUSED_IF_STATIC = {
    "the member list never changes": "raft.voters raft.max_learners",
    "the launcher and bootstrap assign new member IDs": "raft.launcher raft.bootstrap_port",
}
_UNUSED_IF_OBSERVING = {
    "an observe-only guard doesn't deploy": "schedule.enabled github.register",
    "an observe-only guard never adds members": "raft.launcher raft.bootstrap_port",
}


def _validate_configuration(configuration: Configuration, source: ConfigSource) -> None:
    """Reject settings that the ``rolling`` engine can't use or would ignore."""
    _reject_unused_keys(configuration, source, _UNUSED, _WITH_ENGINE)
    _check_deployment(configuration, source)
    _check_cluster(configuration, source)
    _check_topic(configuration, source)
    adopt.check_without_balancer(configuration, source)
    if configuration.deployment.observe_only:
        if not configuration.adopt.service:
            reason = "a service created by quorumshift cannot run with an observe-only guard"
            source.refuse("deployment.observe_only", f"requires adopt.service because {reason}")
        _reject_unused_keys(
            configuration, source, _UNUSED_IF_OBSERVING, "with deployment.observe_only"
        )


def _reject_unused_keys(
    configuration: Configuration, source: ConfigSource, unused: Mapping[str, str], condition: str
) -> None:
    """Reject the first key in ``unused`` that differs from its default.

    ``unused`` maps reasons to space-separated ``table.key`` or ``table.*`` patterns. ``condition``
    says when the keys have no effect, such as "with static membership".
    """
    for reason, patterns in unused.items():
        for pattern in patterns.split():
            table, key_pattern = pattern.split(".")
            # ``given_names`` is the ``[names]`` table as written. ``configuration.names`` also has
            # the generated names, so it can't show which keys the user has set.
            values = getattr(configuration, "given_names" if table == "names" else table)
            for name, key_spec in get_key_fields(values).items():
                full_key = f"{table}.{name}"
                # This engine overrides some keys' general defaults.
                default = _DEFAULTS.get(full_key, key_spec.default)
                if key_pattern in ("*", name) and getattr(values, name) != default:
                    source.refuse(
                        full_key, f"has no effect {condition} ({reason}). Remove this key"
                    )


def _check_deployment(configuration: Configuration, source: ConfigSource) -> None:
    """Reject excessive timeouts, a disabled reconciler, and checks that need blue/green."""
    deployment = configuration.deployment
    if deployment.deadline_minutes > MAX_DEADLINE_MINUTES:
        source.refuse(
            "deployment.deadline_minutes", f"must be at most {MAX_DEADLINE_MINUTES} {_WITH_ENGINE}"
        )
    if deployment.node_minutes > deployment.deadline_minutes:
        source.refuse(
            "deployment.node_minutes",
            f"must be at most deployment.deadline_minutes ({deployment.deadline_minutes}), the "
            "timeout for the whole deployment",
        )
    if not configuration.raft.reconcile:
        reason = "ECS only waits for the guard if the voters stay locked between deployments"
        source.refuse("raft.reconcile", f"must be true {_WITH_ENGINE}: {reason}")
    for number, check in enumerate(configuration.checks, 1):
        if check.is_pre_deploy:
            reason = (
                "other deployment tools would skip this step. Run it in your CI pipeline instead"
            )
            source.refuse(f"checks[{number}].when", f"cannot be used {_WITH_ENGINE}: {reason}")
        if check.holds:  # a condition on metrics
            reason = "this check compares two target groups. Use an alarm in alarms.own instead"
            source.refuse(f"checks[{number}].holds", f"cannot be used {_WITH_ENGINE}: {reason}")


def _check_topic(configuration: Configuration, source: ConfigSource) -> None:
    """Reject settings that conflict with using an existing SNS topic."""
    if topic := configuration.notifications.topic:
        _reject_unused_keys(configuration, source, _UNUSED_WITH_TOPIC, "with notifications.topic")
    # Without overrides, ``Names`` has the name of the topic that the guard's stack creates.
    if topic == Names(configuration.service.name).topic:
        source.refuse(
            "notifications.topic",
            "is the topic that the guard created, so the next stack update would delete it. "
            "Remove this key",
        )


def _check_cluster(configuration: Configuration, source: ConfigSource) -> None:
    """Check that ``cluster.services`` and the membership mode fit the rest of the configuration.

    ``counts_votes`` is false for a declared server or Kafka, whose voters we don't track. Such a
    server is ``pooled`` if one of its services runs several nodes.
    """
    services, main_service = configuration.cluster.services, configuration.given_names.service
    if services and not configuration.adopt.service:
        source.refuse(
            "cluster.services",
            "requires adopt.service because quorumshift can only create a single service",
        )
    node_count = configuration.service.desired_count
    if services and len(services) != node_count and not configuration.pooled:
        source.refuse(
            "cluster.services",
            f"must list one service per node, but lists {len(services)} while "
            f"service.desired_count is {node_count}",
        )
    names_length = sum(len(configuration.names.cluster + service) for service in services)
    if names_length > _MAX_NAMES_LENGTH:
        source.refuse(
            "cluster.services",
            "is too long for an EventBridge rule. The names, each prefixed with names.cluster, "
            f"total {names_length:,} characters (limit: {_MAX_NAMES_LENGTH:,}). Use shorter names",
        )
    if configuration.adopt.other_roles and not services:
        source.refuse("adopt.other_roles", "requires cluster.services. Remove this key")
    if configuration.adopt.other_security_groups and not services:
        source.refuse("adopt.other_security_groups", "requires cluster.services. Remove this key")
    if configuration.cluster.other_containers and not services:
        source.refuse("cluster.other_containers", "requires cluster.services. Remove this key")
    if services and main_service and main_service not in services:
        source.refuse("names.service", "must be one of cluster.services, or be omitted")
    if configuration.membership == STATIC:
        if not (configuration.counts_votes or configuration.adopt.service):
            source.refuse(
                "raft.dialect",
                "requires adopt.service because quorumshift cannot create a service for this "
                "server",
            )
        if configuration.counts_votes and not services:
            reason = "tasks in a shared service have no stable member ID"
            source.refuse(
                "cluster.membership", f'"static" requires cluster.services because {reason}'
            )
        _reject_unused_keys(configuration, source, _UNUSED_IF_STATIC, "with static membership")


KEYS = ConfigExtension(
    exclusive={
        "cluster.services": "only the guard supports one service per node",
        "cluster.other_containers": "only the guard supports one service per node",
        "adopt.other_roles": "only the guard supports one service per node",
        "adopt.other_security_groups": "only the guard supports one service per node",
        "notifications.topic": "only the guard's notifications identify their sender",
        "names.by_guard": "this setting only applies to the guard",
        "cluster.membership": "blue/green always replaces the cluster's members",
        "cluster.may_scale_to_zero": "only the guard unlocks a cluster that is scaled to zero",
        "deployment.node_minutes": "only the guard replaces one node at a time",
        "deployment.node_bake_seconds": "only the guard replaces one node at a time",
        "deployment.observe_only": "this setting only applies to the guard",
        "deployment.roll_back_others": "only the guard tracks deployments started by other tools",
    },
    defaults=_DEFAULTS,
    check=_validate_configuration,
    layout=lambda configuration: Layout(watched_alarms=list(configuration.alarms.own)),
)

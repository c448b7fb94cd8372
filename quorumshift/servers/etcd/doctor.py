"""Checks that etcd's health checks pass without a quorum, and with a full database.

Otherwise they fail on every node at once. ECS then stops all tasks, and with them all data that
could be recovered. These checks are in the ``voters`` group, so they never block ``install``.

It also tries the applications' secret, if the service has ``raft.secure``.
"""

import json
from collections.abc import Iterator
from typing import NamedTuple

from quorumshift.adapters.aws.load_balancer import describe_target_groups
from quorumshift.config.secure import SecureNames
from quorumshift.doctor import traffic
from quorumshift.doctor.checks import Checklist, PendingStacks, because, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Aws, Facts, query
from quorumshift.doctor.raft import read_observation
from quorumshift.doctor.service import read_definition, read_service
from quorumshift.domain.outage_risks import describe_health_check_risk
from quorumshift.servers.etcd.health_checks import (
    find_failing_outages,
    suggest_command,
    suggest_path,
    suggest_setting,
)
from quorumshift.updates.outage_risks import list_health_checks

_CHECK_NAMES = {"service.health_path": "health check", "service.health_command": "health command"}
_SECRET_CHECK = "client secret"
_SECRET_KEYS = ("ca", "certificate", "key", "username", "password")


class TargetCheck(NamedTuple):
    """The request with which the target group called ``group`` checks each task."""

    group: str
    port: int
    path: str

    @property
    def url(self) -> str:
        return f":{self.port}{self.path}"


@query("elasticloadbalancing:DescribeTargetGroups", per_service=True)
def read_own_target_checks(aws: Aws) -> tuple[TargetCheck, ...]:
    """Read the health checks of the target groups that a guarded service's owner has attached."""
    service = aws[read_service].value
    if aws.expected.is_blue_green or service is None:
        return ()
    ports = {target.group: target.port for target in service.targets if target.group}
    if not ports:
        return ()
    return tuple(
        TargetCheck(group.name, group.health_port or ports[group.arn], group.health_path)
        for group in describe_target_groups(aws("elbv2"), TargetGroupArns=[*ports])
        if group.health_path  # a TCP check has none
    )


@check("voters")
def check_configured_health_checks(
    checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks
) -> None:
    """Check the health checks that ``quorumshift.toml`` sets, if they ask etcd."""
    configuration = expected.configuration
    for key, health_check in list_health_checks(configuration).items():
        outages = find_failing_outages(configuration, health_check)
        if outages is not None:
            # A command isn't printed, because it may contain a password.
            seen = expected.service.health_path if key == "service.health_path" else key
            checks.require(
                not outages,
                _CHECK_NAMES[key],
                seen,
                f"{suggest_setting(configuration, key)}. The current check "
                f"{describe_health_check_risk(outages)}",
            )


@check("voters")
def check_target_groups(
    checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks
) -> None:
    """Fail if a target group has an unsafe health check that ``quorumshift.toml`` doesn't set."""
    configuration = expected.configuration
    if reason := facts[read_own_target_checks].unknown:
        checks.skip(reason, "health check of the target groups")
    for target in _list_target_checks(expected, facts):
        outages = find_failing_outages(configuration, target.url)
        if outages and target.url not in list_health_checks(configuration).values():
            fix = f"change its health check path to {suggest_path(configuration, target.port)}"
            if expected.adopt.blue_target_group:
                fix += ". If service.health_path has the old path, change that too"
            elif expected.is_blue_green:
                fix = f"fix service.health_path if necessary, and {checks.redeploy}"
            checks.fail(
                f"health check of {target.group}",
                f"{target.path} {describe_health_check_risk(outages)}",
                fix,
            )


def _list_target_checks(expected: Expected, facts: Facts) -> Iterator[TargetCheck]:
    yield from facts[read_own_target_checks].value or ()
    for group in facts[traffic.read_targets].value or ():
        if group.protocol != "GRPC":
            port = group.health_port or expected.service.port
            yield TargetCheck(group.name, port, group.health_path)


@check("voters")
def check_health_commands(
    checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks
) -> None:
    """Fail if an essential container of the serving revision has an unsafe health check."""
    configuration = expected.configuration
    definition = facts[read_definition].value
    fix = (
        f"register and deploy a revision whose health check {suggest_command(configuration)}"
        if expected.adopt.service
        else "fix the health check in quorumshift.toml if necessary, update the stacks, and run "
        "`quorumshift deploy --apply-settings`"
    )
    for container in definition.containers if definition else ():
        outages = find_failing_outages(configuration, container.health_command)
        if outages and not container.optional:
            checks.fail(
                f"health check of {container.name}",
                f"this check {describe_health_check_risk(outages)}",
                fix,
            )


@query("lambda:InvokeFunction")  # reading the secret is optional, so no printed policy allows it
def read_client_secret_problem(aws: Aws) -> str | None:
    """Have Observe log in with the applications' secret, and return what's wrong with it."""
    configuration = aws.expected.configuration
    is_secure_etcd = configuration.raft.secure and configuration.raft.dialect == "etcd"
    if not is_secure_etcd or aws[read_observation].value is None:
        return None
    name = SecureNames(configuration).client_secret
    text = aws("secretsmanager").get_secret_value(SecretId=name).get("SecretString", "")
    try:
        secret = dict(json.loads(text))
    except ValueError, TypeError:
        return "it is not a JSON object"
    if missing := [key for key in _SECRET_KEYS if not secret.get(key)]:
        return f"it has no {', '.join(missing)}"
    return aws.observe.try_client_secret({key: str(secret[key]) for key in _SECRET_KEYS})


@check("voters")
def check_client_secret(
    checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks
) -> None:
    """Warn if a new application couldn't connect, or if anyone can. A deployment may be the fix, so
    this never fails."""
    configuration, result = expected.configuration, facts[read_client_secret_problem]
    if not configuration.raft.secure or facts[read_observation].value is None:
        return
    name = SecureNames(configuration).client_secret
    if result.value is None:
        checks.skip(result.unknown or because("no member could try the login"), _SECRET_CHECK)
    elif result.value:
        checks.warn(
            _SECRET_CHECK,
            f"{name} doesn't work: {result.value}",
            "run `quorumshift install` if the stacks are from an earlier release, and otherwise "
            "restore the secret's previous version. Ignore this if you have just rotated the login "
            "and nobody has connected yet, or if you deleted the user on purpose",
        )
    else:
        checks.ok(_SECRET_CHECK, f"etcd accepts the login in {name}")
    if not configuration.raft.client_certificates:
        checks.warn(
            "client certificates",
            "a client without a login can still send requests to etcd",
            "see `quorumshift manual credentials#require-certificates`",
        )

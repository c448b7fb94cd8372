"""Rules of ``quorumshift.toml`` for several keys together, and rules that need a reason."""

from __future__ import annotations

import ipaddress
import re
from pathlib import Path

from quorumshift.config.adopt_rules import check_adopt
from quorumshift.config.aws_limits import check_aws_limits
from quorumshift.config.check_rules import check_admin_api, check_own_checks
from quorumshift.config.configuration import Configuration
from quorumshift.config.cron import check_cron
from quorumshift.config.keys import CODEDEPLOY, ECS, TLS_OFF, VERIFY_FULL
from quorumshift.config.schema import Origin, is_time_zone
from quorumshift.config.tables.checks import analysis_minutes
from quorumshift.config.tables.deployment import OWN_ALARMS
from quorumshift.config.tables.load_balancer import REDIRECTING_PORT
from quorumshift.config.tables.service import Environment
from quorumshift.config.variables import check_secret, check_variables
from quorumshift.domain.deployment.appspec import SPOT
from quorumshift.domain.deployment.strategy import DAY_MINUTES, minutes_in_all, parse_strategy
from quorumshift.domain.handover.locks import SHORTEST_MINUTES
from quorumshift.domain.request.freeze import parse_freeze
from quorumshift.files import BadFile, NoSuchFile

_OF_CODEDEPLOY = re.compile(r"[A-Za-z0-9+=,.@_-]+")
_HANDOVER_MINUTES = 60
_SHARED_PORTS = {("raft.port", "service.port"), ("raft.bootstrap_port", "raft.recovery_port")}
"""The pairs of keys that may name the same port."""
_FARGATE_MEMORY = {
    256: (512, 1024, 2048),
    512: tuple(range(1024, 4097, 1024)),
    1024: tuple(range(2048, 8193, 1024)),
    2048: tuple(range(4096, 16385, 1024)),
    4096: tuple(range(8192, 30721, 1024)),
    8192: tuple(range(16384, 61441, 4096)),
    16384: tuple(range(32768, 122881, 8192)),
}


def check(configuration: Configuration, origin: Origin) -> None:
    """Raise ``InvalidConfiguration`` for the first rule that does not hold."""
    _check_count(configuration, origin)
    _check_vpc_range(configuration, origin)
    _check_hook_minutes(configuration, origin)
    _check_scaling(configuration, origin)
    _check_schedule(configuration, origin)
    _check_freeze(configuration, origin)
    _check_alarms(configuration, origin)
    check_own_checks(configuration.checks, origin)
    _check_size(configuration, origin)
    _check_launcher(configuration, origin)
    _check_ports(configuration, origin)
    _check_commands(configuration, origin)
    check_variables(configuration, origin)
    _check_access(configuration, origin)
    check_admin_api(configuration, origin)
    _check_spare_vote(configuration, origin)
    _check_database(configuration, origin)
    check_secret("notifications.slack_secret", configuration.notifications.slack_secret, origin)
    _check_times(configuration, origin)
    _check_engine(configuration, origin)
    _check_locks(configuration, origin)
    check_adopt(configuration, origin)
    check_listeners(configuration, origin)
    check_aws_limits(configuration, origin)


def _check_count(configuration: Configuration, origin: Origin) -> None:
    count, raft = configuration.service.desired_count, configuration.raft
    where = "service.desired_count"
    if count < 3:
        origin.refuse(where, f"must be 3, 5, 7 or 9, not {count}: fewer than 3 survive no failure")
    if count % 2 == 0:
        near = f"{count - 1} or {count + 1}"
        origin.refuse(
            where,
            f"must be 3, 5, 7 or 9, not {count}: {count} voters survive no more failures than "
            f"{count - 1}, and a network failure can cut them into two halves without a quorum; "
            f"use {near}",
        )
    if raft.minimum_voters > count:
        origin.refuse(
            "raft.minimum_voters",
            f"must be at most service.desired_count ({count}), not {raft.minimum_voters}",
        )
    if raft.tolerance > (count - 1) // 2:
        origin.refuse(
            "raft.tolerance",
            f"must be at most {(count - 1) // 2}, not {raft.tolerance}: "
            f"{count} voters do not survive more failures",
        )


def _check_spare_vote(configuration: Configuration, origin: Origin) -> None:
    """Else every deployment would move all users to green, and be rolled back only then."""
    count, raft = configuration.service.desired_count, configuration.raft
    voters, least = raft.policy.wanted_voters(count) or count, 2 * raft.tolerance + 2
    if raft.without and voters < least:
        origin.refuse(
            "raft.without",
            f"needs at least {least} voters for a tolerance of {raft.tolerance}, not {voters}: "
            "during a handover one vote does not count. Raise service.desired_count",
        )


def _check_scaling(configuration: Configuration, origin: Origin) -> None:
    scaling, count = configuration.scaling, configuration.service.desired_count
    if scaling.enabled and not scaling.minimum <= count <= scaling.maximum:
        origin.refuse(
            "scaling.minimum" if count < scaling.minimum else "scaling.maximum",
            f"must include service.desired_count ({count}), which is not within {scaling.minimum} "
            f"to {scaling.maximum}",
        )


def _check_schedule(configuration: Configuration, origin: Origin) -> None:
    expression, zone = configuration.schedule.expression, configuration.schedule.time_zone
    if expression.startswith("rate("):
        origin.refuse(
            "schedule.expression",
            "must be cron(…) with six fields: rate(…) would deploy at the moment the schedule is "
            "created",
        )
    try:
        check_cron(expression)
    except ValueError as error:
        origin.refuse("schedule.expression", str(error))
    _check_zone("schedule.time_zone", zone, origin)


def _check_freeze(configuration: Configuration, origin: Origin) -> None:
    deployment = configuration.deployment
    for text in deployment.freeze:
        try:
            parse_freeze(text)
        except ValueError as error:
            origin.refuse("deployment.freeze", str(error))
    # Earlier releases took this machine's own zone, which does no harm without a freeze.
    if deployment.freeze or deployment.freeze_time_zone != "localtime":
        _check_zone("deployment.freeze_time_zone", deployment.freeze_time_zone, origin)


def _check_alarms(configuration: Configuration, origin: Origin) -> None:
    own = configuration.alarms.own
    if len(set(own)) < len(own):
        origin.refuse("alarms.own", "names an alarm twice")
    if len(own) > OWN_ALARMS:
        said = f"must name at most {OWN_ALARMS} alarms, not {len(own)}"
        origin.refuse("alarms.own", f"{said}: CodeDeploy takes ten, and six are made for you")


def _check_zone(name: str, zone: str, origin: Origin) -> None:
    if not is_time_zone(zone):
        origin.refuse(name, f'must be a time zone such as "UTC" or "Europe/Berlin", not "{zone}"')


def _check_size(configuration: Configuration, origin: Origin) -> None:
    service = configuration.service
    if service.cpu not in _FARGATE_MEMORY:
        sizes = ", ".join(str(size) for size in _FARGATE_MEMORY)
        origin.refuse("service.cpu", f"must be one of Fargate's sizes {sizes}, not {service.cpu}")
    sizes_of_memory = _FARGATE_MEMORY[service.cpu]
    if service.memory not in sizes_of_memory:
        step = sizes_of_memory[1] - sizes_of_memory[0]
        steps = "" if service.cpu == 256 else f" in steps of {step:,}"
        origin.refuse(
            "service.memory",
            f"must be {sizes_of_memory[0]:,} to {sizes_of_memory[-1]:,} MiB{steps} "
            f"with service.cpu = {service.cpu}, not {service.memory}",
        )
    if not any(service.capacity_providers.values()):
        origin.refuse(
            "service.capacity_providers", "must give one provider a weight over 0: FARGATE = 1"
        )
    if service.on_demand_base and not service.capacity_providers.get(SPOT):
        origin.refuse(
            "service.on_demand_base",
            f"needs {SPOT} in service.capacity_providers: without it every task runs on demand",
        )


def _check_ports(configuration: Configuration, origin: Origin) -> None:
    balancer = configuration.load_balancer
    if balancer.test_listener_port == balancer.listener_port:
        origin.refuse(
            "load_balancer.test_listener_port",
            f"must differ from load_balancer.listener_port ({balancer.listener_port})",
        )
    service = configuration.service
    if not configuration.trial_path and not service.websocket_path:
        origin.refuse(
            "service.trial_path",
            f"is missing: the health check is on port {service.health[0]}, so the hooks do not "
            f"know what port {service.port} answers; give service.trial_path or "
            "service.websocket_path",
        )
    if configuration.trial.requests and not configuration.trial_path:
        origin.refuse(
            "trial.requests", "needs service.trial_path: the requests must be answered by HTTP"
        )
    taken = {configuration.service.health[0]: "service.health_port"}
    taken[configuration.service.port] = "service.port"
    for name, port in (
        ("raft.port", configuration.raft.port),
        ("raft.peer_port", configuration.raft.peer_port),
        ("raft.recovery_port", configuration.raft.recovery_port),
        ("raft.bootstrap_port", configuration.raft.bootstrap_port),
    ):
        if port and port in taken and (name, taken[port]) not in _SHARED_PORTS:
            origin.refuse(name, f"must differ from {taken[port]}, which is {port} too")
        taken[port] = name


def _check_launcher(configuration: Configuration, origin: Origin) -> None:
    raft, where = configuration.raft, "raft.launcher"
    if not raft.launcher:
        return
    if raft.dialect != "etcd":
        origin.refuse(where, f'needs raft.dialect = "etcd", not "{raft.dialect}": it starts etcd')
    if not configuration.discovery.cloud_map and not configuration.adopt.service:
        origin.refuse(
            where,
            "needs discovery.cloud_map, where the tasks find each other; "
            f'add cloud_map = "{configuration.service.name}.internal" to [discovery]',
        )
    if not raft.bootstrap_port or raft.bootstrap_port != raft.recovery_port:
        origin.refuse(
            where,
            "needs one port as both raft.bootstrap_port and raft.recovery_port, not "
            f"{raft.bootstrap_port} and {raft.recovery_port}: the launcher serves both on it",
        )
    if raft.port == configuration.service.port:
        origin.refuse(
            "raft.port",
            f"must differ from service.port, which is {raft.port} too: with raft.launcher, etcd "
            "listens on raft.port, and the launcher forwards users from service.port",
        )


def _check_commands(configuration: Configuration, origin: Origin) -> None:
    health = configuration.service.health_command
    for name, command in (
        ("service.health_command", health),
        ("rehearsal.command", configuration.rehearsal.command),
    ):
        if command and not command[0].strip():
            origin.refuse(name, "must begin with a program, not with an empty string")
    if health and health[0] in {"CMD", "CMD-SHELL"}:
        origin.refuse(
            "service.health_command",
            f'must begin with the program, not with "{health[0]}"; for a shell, write '
            '["sh", "-c", "…"]',
        )


def _check_access(configuration: Configuration, origin: Origin) -> None:
    raft = configuration.raft
    if raft.dialect != "etcd" and raft.snapshot_days:
        why = "it saves the data of etcd"
        origin.refuse("raft.snapshot_days", f'needs raft.dialect = "etcd": {why}')
    if raft.grpc and raft.dialect != "etcd":
        origin.refuse("raft.grpc", 'needs raft.dialect = "etcd": the others have no choice')
    if raft.max_learners > 1 and raft.dialect != "etcd":
        origin.refuse("raft.max_learners", 'needs raft.dialect = "etcd": it is an option of etcd')
    if raft.without and raft.dialect != "http":
        origin.refuse("raft.without", 'needs raft.dialect = "http": what the others can is known')
    if raft.dialect == "snaketron":
        for name, given in (("tls", raft.tls != TLS_OFF), ("secret", raft.secret)):
            if given:
                why = "SnakeTron's nodes do without"
                origin.refuse(f"raft.{name}", f'needs raft.dialect = "etcd" or "http": {why}')
    if raft.tls_name and raft.tls == TLS_OFF:
        origin.refuse("raft.tls_name", f'needs raft.tls = "{VERIFY_FULL}", which checks the name')
    check_secret("raft.secret", raft.secret, origin)


def _check_database(configuration: Configuration, origin: Origin) -> None:
    database, kind = configuration.database, configuration.discovery.kind
    if kind == "postgres" and configuration.raft.dialect != "snaketron":
        origin.refuse(
            "discovery.kind",
            'must be "ecs" with raft.dialect = '
            f'"{configuration.raft.dialect}", whose nodes tell their own ids; '
            'only SnakeTron has the table that "postgres" reads',
        )
    if not database.secret:
        if kind == "postgres":
            origin.refuse(
                "database.secret",
                'is missing, but discovery.kind is "postgres"; '
                'name the secret that says where the database is, or set discovery.kind = "ecs"',
            )
        if database.environment:
            origin.refuse(
                "database.environment",
                "takes its values from database.secret, which is missing",
            )
    if kind == "postgres" and not database.region:
        origin.refuse(
            "database.region",
            'is missing, but discovery.kind is "postgres"; give the region that the nodes write '
            "into the table's column region",
        )
    if database.reader_secret and kind != "postgres":
        origin.refuse(
            "database.reader_secret",
            'is for the functions, which only use a database with discovery.kind = "postgres"',
        )
    check_secret("database.secret", database.secret, origin)
    check_secret("database.reader_secret", database.reader_secret, origin)
    if database.certificates:
        _check_certificates(Path(database.certificates), origin)


def _check_certificates(file: Path, origin: Origin) -> None:
    from quorumshift.config.certificates import read_certificates  # loading OpenSSL takes time

    where = "database.ca_file"
    try:
        read_certificates(file)
    except NoSuchFile:
        origin.refuse(
            where,
            f"names {file}, which does not exist; put the certificates (PEM) of the database's "
            "authority there, or remove the key to trust the system's authorities",
        )
    except BadFile as error:
        origin.refuse(where, f"names {file}: {error.located}")


def _check_times(configuration: Configuration, origin: Origin) -> None:
    balancer = configuration.load_balancer
    if balancer.health_timeout_seconds >= balancer.health_interval_seconds:
        origin.refuse(
            "load_balancer.health_timeout_seconds",
            f"must be less than load_balancer.health_interval_seconds "
            f"({balancer.health_interval_seconds}), not {balancer.health_timeout_seconds}",
        )
    period = configuration.alarms.period_seconds
    if period % 60:  # load balancers send their metrics once a minute
        origin.refuse("alarms.period_seconds", f"must be a multiple of 60, not {period}")
    deployment = configuration.deployment
    wait, deadline = deployment.minutes_after_traffic, deployment.deadline_minutes
    moves = minutes_in_all(deployment.config)
    compares = analysis_minutes(configuration.checks)
    if (needed := moves + compares + wait) >= deadline:
        origin.refuse(
            "deployment.deadline_minutes",
            f"must be more than {needed}, not {deadline}: deployment.config takes {moves} "
            f"minutes until green has all users, and then the old tasks stay for {wait} "
            "(termination_wait_minutes and bake_minutes)"
            + (f"; the checks of metrics may take {compares} more" if compares else ""),
        )


def _check_engine(configuration: Configuration, origin: Origin) -> None:
    deployment = configuration.deployment
    if deployment.engine == CODEDEPLOY:
        if not _OF_CODEDEPLOY.fullmatch(deployment.config):
            why = f'is a strategy of ECS, and needs deployment.engine = "{ECS}"'
            origin.refuse("deployment.config", why)
        if deployment.bake_minutes:
            why = f'needs deployment.engine = "{ECS}"; use deployment.termination_wait_minutes'
            origin.refuse("deployment.bake_minutes", why)
        if deployment.moved_from_codedeploy:
            why = f'needs deployment.engine = "{ECS}"; a service never goes back to CodeDeploy'
            origin.refuse("deployment.moved_from_codedeploy", why)
    if deployment.engine != ECS:
        return
    try:
        parse_strategy(deployment.config)
    except ValueError as error:
        origin.refuse("deployment.config", str(error))
    longest = deployment.hook_minutes - _HANDOVER_MINUTES
    if deployment.termination_wait_minutes > longest:
        waits = "a day" if deployment.hook_minutes == DAY_MINUTES else "deployment.hook_minutes"
        origin.refuse(
            "deployment.termination_wait_minutes",
            f'must be up to {longest:,} with deployment.engine = "{ECS}", not '
            f"{deployment.termination_wait_minutes:,}: ECS waits {waits} for a hook, which also "
            "needs an hour for the votes",
        )


def _check_hook_minutes(configuration: Configuration, origin: Origin) -> None:
    if configuration.deployment.hook_minutes != DAY_MINUTES and not configuration.created_for_ecs:
        why = f'is only for a service that the stacks create with deployment.engine = "{ECS}"'
        origin.refuse("deployment.hook_minutes", f"{why}; leave it out")


def _check_vpc_range(configuration: Configuration, origin: Origin) -> None:
    wanted = configuration.environment.vpc_range
    if configuration.adopt.vpc and wanted != Environment().vpc_range:
        origin.refuse("environment.vpc_range", "has no effect with adopt.vpc; leave it out")
    try:
        ipaddress.IPv4Network(wanted)
    except ValueError as error:
        origin.refuse("environment.vpc_range", f"must be a range such as 10.1.0.0/16: {error}")


def _check_locks(configuration: Configuration, origin: Origin) -> None:
    minutes = configuration.raft.lock_minutes
    if minutes < SHORTEST_MINUTES:
        origin.refuse(
            "raft.lock_minutes",
            f"must be {SHORTEST_MINUTES} to 2,880, not {minutes}: a deployment waits an hour for "
            "the handover, and only the handover renews locks in that hour; if it dies, a shorter "
            "lock would end too early to protect the votes",
        )


# Rules of `[load_balancer]` for the listeners' ports and protocols.


_GRPC_METHOD = re.compile(r"/[\w.]+/\w+")


def check_listeners(configuration: Configuration, origin: Origin) -> None:
    """Raise ``InvalidConfiguration`` for the first rule that does not hold."""
    balancer = configuration.load_balancer
    if balancer.grpc:
        _check_grpc(configuration, origin)
    _check_protocol(configuration, origin)
    if not balancer.plain_http and not balancer.host:
        origin.refuse(
            "load_balancer.host",
            "is missing: the hooks connect to the test listener by the load balancer's own name, "
            "which no certificate is for, so they check the certificate for the name that users "
            "connect to; give that name",
        )
    for name in ("listener_port", "test_listener_port"):
        if getattr(balancer, name) == configuration.redirecting_port:
            origin.refuse(
                f"load_balancer.{name}",
                f"must not be {REDIRECTING_PORT} with a certificate: that port sends users from "
                "HTTP to the production listener; use 443",
            )


def _check_grpc(configuration: Configuration, origin: Origin) -> None:
    """Elastic Load Balancing User Guide, "Considerations for the gRPC protocol version"."""
    balancer, service = configuration.load_balancer, configuration.service
    if balancer.plain_http or not (balancer.certificate or configuration.adopt.test_listener):
        origin.refuse(
            "load_balancer.grpc",
            "needs load_balancer.certificate, and no plain_http: AWS forwards gRPC only from HTTPS "
            "listeners. Without a certificate, let gRPC clients connect to the tasks, with "
            "load_balancer.internal and discovery.cloud_map",
        )
    why = "cannot be used with load_balancer.grpc, which answers HTTP/1.1 with 464"
    if service.websocket_path:
        origin.refuse("service.websocket_path", f"{why}; remove the key")
    for number, check in enumerate(configuration.checks, 1):
        if check.path:
            origin.refuse(f"checks[{number}].path", f"{why}; make the call in a function")
    if not _GRPC_METHOD.fullmatch(configuration.trial_path):
        origin.refuse(
            "service.trial_path",
            "must be a method like /package.Service/Method with load_balancer.grpc, "
            f'not "{service.trial_path}"; remove the key to use the standard health check',
        )


def _check_protocol(configuration: Configuration, origin: Origin) -> None:
    balancer = configuration.load_balancer
    where = "load_balancer.certificate"
    if balancer.certificate and balancer.plain_http:
        origin.refuse(
            where, "is not used by listeners with plain_http = true; remove one of the two keys"
        )
    if configuration.adopt.test_listener:
        if balancer.certificate:
            origin.refuse(
                where,
                "is for listeners that the stack creates, but both are adopted and have their own "
                "certificates; remove the key",
            )
    elif not balancer.certificate and not balancer.plain_http:
        origin.refuse(
            where,
            "is missing: without one everybody on the way can read and change what users and "
            "service send; give the ARN of a certificate in AWS Certificate Manager, in the load "
            "balancer's region, or choose HTTP with load_balancer.plain_http = true",
        )

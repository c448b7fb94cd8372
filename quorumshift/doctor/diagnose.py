"""Runs all queries, then all checks."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from types import ModuleType
from typing import Any, TypeVar

from quorumshift import registry
from quorumshift.adapters.aws.account import Account
from quorumshift.adapters.aws.functions import ObserveFunction
from quorumshift.doctor import (
    account,
    deployment,
    images,
    keys,
    network,
    notifications,
    raft,
    roles,
    service,
    traffic,
    vpc,
)
from quorumshift.doctor.checks import (
    Check,
    Checklist,
    Group,
    GroupCheck,
    PendingStacks,
    QueryResult,
    because,
)
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Aws, Facts, Query, read_identity
from quorumshift.domain.releases import VERSION

T = TypeVar("T")

SUBJECTS = (account, keys, vpc, network, service, deployment, roles, images, notifications, raft)
GROUPS = (
    *("configuration", "account", "network", "service", "voters", "traffic", "deployment", "roles"),
    *("images", "build", "secrets", "database", "notifications", "Raft", "schedule", "limits"),
)
"""The groups of checks in report order: what others depend on comes first."""
READ_SECONDS = 6
"""The timeout of one call. There are three attempts, and AWS needs less than a second."""
_WITHOUT_ACCOUNT = ("configuration", "account")


def gather(account: Account, observe: ObserveFunction, expected: Expected) -> Facts:
    """Run all queries in parallel. An error of AWS becomes that query's answer."""
    aws = Aws(lambda name: account.client(name, READ_SECONDS), account.region, observe, expected)
    if aws[read_identity].value is not None:
        queries = _defined(Query, _modules(expected))
        asked = [(one, query) for one in aws.services for query in queries]
        aws.each(lambda _, pair: pair[0][pair[1]], asked, workers=len(queries))
    return aws.facts()


def diagnose(expected: Expected, facts: Facts) -> tuple[Group, ...]:
    """Run all checks, and return the results by group. Never raises."""
    pending = pending_stacks(expected, facts)
    names = [name for name in GROUPS if name != "traffic" or traffic in expected.engine.subjects]
    if not facts.services:
        return tuple(diagnose_group(name, expected, facts, pending) for name in names)
    each = {
        service: [diagnose_group(n, replace(expected, chosen=service), its, pending) for n in names]
        for service, its in facts.services.items()
    }
    return tuple(
        Group(name, tuple(_merged({service: each[service][at] for service in each})))
        for at, name in enumerate(names)
    )


def _merged(groups: Mapping[str, Group]) -> Iterator[Check]:
    """Yield each result of one group once, and name its services unless all have it."""
    found: dict[str, dict[Check, list[str]]] = {}
    commands: dict[Check, dict[str, None]] = {}
    for name, group in groups.items():
        for own in dict.fromkeys(group.checks):
            one = replace(own, commands=())  # a command names its service
            found.setdefault(one.name, {}).setdefault(one, []).append(name)
            commands.setdefault(one, {}).update(dict.fromkeys(own.commands))
    for results in found.values():
        for one, services in results.items():
            which = "" if len(services) == len(groups) else f" ({', '.join(services)})"
            yield replace(one, name=one.name + which, commands=tuple(commands[one]))


def diagnose_group(name: str, expected: Expected, facts: Facts, pending: PendingStacks) -> Group:
    """Run the checks of one group."""
    checks = Checklist(name, expected.redeploy)
    if facts[read_identity].value is None and name not in _WITHOUT_ACCOUNT:
        checks.skip(because("the AWS account could not be identified"), "all of it")
        return checks.group()
    for one in _defined(GroupCheck, _modules(expected)):
        if one.group == name:
            one.judge(checks, expected, facts, pending)
    if not checks.group().checks:  # only a server kind has checks of a database
        checks.not_applicable(f"the Lambda functions don't use a {name}", "connection")
    return checks.group()


def pending_stacks(expected: Expected, facts: Facts) -> PendingStacks:
    """Find the stacks of which no resource exists yet. Adopted resources belong to no stack."""
    of_deployment: list[QueryResult[Any]] = [
        *facts[deployment.read_functions].values(),
        *facts[deployment.read_machines].values(),
    ]
    if not (expected.configuration.layout.brings_hooks or expected.adopt.service):
        of_deployment += [
            facts[one] for one in (deployment.read_setup, *expected.engine.stack_resources)
        ]
    of_service: list[QueryResult[Any]] = [facts[service.read_service]]
    if expected.configuration.creates_load_balancer:
        of_service.append(facts[traffic.read_balancer])
    if not _all_absent(of_deployment):
        seen = facts[raft.read_observation].value
        outdated = bool(seen and seen.release and seen.release.version != VERSION)
        return PendingStacks("", "", upgrades=expected.installing and outdated)
    not_yet = expected.engine.not_yet
    return PendingStacks(not_yet if _all_absent(of_service) else "", not_yet)


def all_queries() -> list[Query[Any]]:
    """List the queries of all subjects, engines and server kinds."""
    modules = [one for name in registry.ENGINES for one in _of_engine(name)]
    of_kinds = (registry.server_kind(name).checks() for name in registry.SERVERS)
    return _defined(Query, (*SUBJECTS, *modules, *of_kinds))


def _modules(expected: Expected) -> tuple[ModuleType | None, ...]:
    """List the modules with checks, in report order: the engine first, the server kind last."""
    of_kind = registry.server_kind(expected.raft.dialect).checks()
    return *_of_engine(expected.configuration.deployment.engine), *SUBJECTS, of_kind


def _of_engine(name: str) -> tuple[ModuleType, ...]:
    own = registry.engine_package(name, "doctor")
    return own, *own.NEEDS.subjects


def _defined(kind: type[T], modules: Iterable[ModuleType | None]) -> list[T]:
    """List the modules' objects of this type, each once, in the order of the source."""
    members = (one for module in modules if module for one in vars(module).values())
    return list(dict.fromkeys(one for one in members if isinstance(one, kind)))


def _all_absent(facts: Iterable[QueryResult[Any]]) -> bool:
    """Whether none of these resources exists. Unknown facts do not count, because the caller may be
    allowed to read some resources and not others."""
    known = [fact for fact in facts if not fact.unknown]
    return bool(known) and all(fact.absent for fact in known)

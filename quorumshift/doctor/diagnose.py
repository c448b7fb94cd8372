"""Runs every query against AWS, and then every check against the results (the *facts*).

Queries and checks are found by scanning the shared modules in ``SUBJECTS``, and the modules of the
configured engine and server kind.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from types import ModuleType
from typing import Any

from quorumshift import registry
from quorumshift.adapters.aws.account import Account
from quorumshift.adapters.aws.functions import ObserveFunction
from quorumshift.doctor import (
    account,
    build_quota,
    clients,
    deletions,
    deployment,
    formation,
    hostname,
    images,
    keys,
    launcher,
    network,
    notifications,
    quotas,
    raft,
    raft_package,
    role_quota,
    roles,
    service,
    snapshot_access,
    traffic,
    vpc,
    warnings,
)
from quorumshift.doctor.checks import (
    Check,
    Checklist,
    Group,
    GroupCheck,
    PendingStacks,
    QueryResult,
    Resource,
    because,
)
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Aws, Facts, Query, read_identity
from quorumshift.domain.releases import VERSION

SUBJECTS = (
    *(account, quotas, keys, vpc, network, clients, service, deployment, roles, role_quota, images),
    build_quota,
    *(notifications, raft, formation, snapshot_access, launcher, raft_package),
    *(hostname, warnings, deletions),
)
GROUPS = (
    *("configuration", "account", "network", "service", "voters", "traffic", "deployment", "roles"),
    *("images", "build", "secrets", "database", "notifications", "Raft", "schedule", "limits"),
)
"""The groups of checks in report order: what others depend on comes first."""
READ_TIMEOUT_SECONDS = 6
"""The timeout of one call. There are three attempts, and AWS needs less than a second."""
_GROUPS_WITHOUT_ACCOUNT = ("configuration", "account")
"""The groups that run even if the AWS account can't be identified."""


def gather_facts(account: Account, observe: ObserveFunction, expected: Expected) -> Facts:
    """Run all queries in parallel, provided that the caller's identity can be read. An AWS error
    becomes the result of the query that caused it."""
    aws = Aws(
        lambda name: account.client(name, READ_TIMEOUT_SECONDS), account.region, observe, expected
    )
    if aws[read_identity].value is not None:
        queries = _find_instances(Query, _list_check_modules(expected))
        jobs = [(service_view, query) for service_view in aws.services for query in queries]
        aws.each(_run_query, jobs, workers=len(queries))
    return aws.facts()


def _run_query(_: Aws, job: tuple[Aws, Query[Any]]) -> object:
    """Run one query for one ECS service. Indexing the service's view runs and caches the query."""
    service_view, query = job
    return service_view[query]


def diagnose(expected: Expected, facts: Facts) -> tuple[Group, ...]:
    """Run all checks, and return the results by group. Never raises.

    If each node has its own ECS service, the checks run for each service and the results are
    merged.
    """
    pending = find_pending_stacks(expected, facts)
    # The load balancer's checks (``traffic``) run only for the engines that ask for them.
    names = [name for name in GROUPS if name != "traffic" or traffic in expected.engine.subjects]
    if not facts.services:
        return _diagnose_groups(names, expected, facts, pending)
    groups_by_service = {
        service: _diagnose_groups(names, replace(expected, chosen=service), service_facts, pending)
        for service, service_facts in facts.services.items()
    }
    merged = []
    for index, name in enumerate(names):
        results = {service: groups[index] for service, groups in groups_by_service.items()}
        merged.append(Group(name, tuple(_merge_service_results(results))))
    return tuple(merged)


def _merge_service_results(group_by_service: Mapping[str, Group]) -> Iterator[Check]:
    """Merge one group's results from several ECS services, and yield each distinct result once.

    A result that only some services have gets their names appended. Results that differ only in
    their fix commands count as equal, and keep all of the commands.
    """
    results_by_name: dict[str, dict[Check, list[str]]] = {}
    commands: dict[Check, dict[str, None]] = {}
    for service_name, group in group_by_service.items():
        for service_result in dict.fromkeys(group.checks):
            result = replace(service_result, commands=())  # a command names its service
            results_by_name.setdefault(result.name, {}).setdefault(result, []).append(service_name)
            commands.setdefault(result, {}).update(dict.fromkeys(service_result.commands))
    for results in results_by_name.values():
        for result, services in results.items():
            suffix = "" if len(services) == len(group_by_service) else f" ({', '.join(services)})"
            yield replace(result, name=result.name + suffix, commands=tuple(commands[result]))


def _diagnose_groups(
    names: Sequence[str], expected: Expected, facts: Facts, pending: PendingStacks
) -> tuple[Group, ...]:
    """Run these groups. ``deployment`` runs last, because it ends by listing the deleted resources
    that no other check has reported."""
    missing: set[Resource] = set()
    order = sorted(names, key=lambda name: name == "deployment")
    groups = {name: diagnose_group(name, expected, facts, pending, missing) for name in order}
    return tuple(groups[name] for name in names)


def diagnose_group(
    name: str,
    expected: Expected,
    facts: Facts,
    pending: PendingStacks,
    missing: set[Resource] | None = None,
) -> Group:
    """Run the checks of one group."""
    checks = Checklist(name, expected.redeploy, missing)
    if facts[read_identity].value is None and name not in _GROUPS_WITHOUT_ACCOUNT:
        checks.skip(because("the AWS account could not be identified"), "all of it")
        return checks.group()
    for group_check in _find_instances(GroupCheck, _list_check_modules(expected)):
        if group_check.group == name:
            group_check.run(checks, expected, facts, pending)
    if not checks.group().checks:  # "database" is empty unless the server kind adds checks
        checks.not_applicable(f"the Lambda functions don't use a {name}", "connection")
    return checks.group()


def find_pending_stacks(expected: Expected, facts: Facts) -> PendingStacks:
    """Find which of the deployment and service stacks have no resources yet, and whether
    ``install`` is replacing another release.

    Each stack gets the reason to skip its checks, or an empty string if it exists. Resources in
    ``[adopt]`` belong to no stack. The service stack is pending only if the deployment stack is.
    """
    deployment_resources: list[QueryResult[Any]] = [
        *facts[deployment.read_functions].values(),
        *facts[deployment.read_machines].values(),
    ]
    # The deployment setup is evidence of our stack only if nobody else could have created it.
    # With ``brings_hooks``, deployments attach the hooks to the service, and no stack does.
    if not (expected.configuration.layout.brings_hooks or expected.adopt.service):
        deployment_resources += [
            facts[query] for query in (deployment.read_setup, *expected.engine.stack_resources)
        ]
    service_resources: list[QueryResult[Any]] = [facts[service.read_service]]
    if expected.configuration.creates_load_balancer:
        service_resources.append(facts[traffic.read_balancer])
    if not _are_all_absent(deployment_resources):
        observation = facts[raft.read_observation].value
        is_other_release = bool(
            observation and observation.release and observation.release.version != VERSION
        )
        return PendingStacks(
            service="", deployment="", upgrades=expected.installing and is_other_release
        )
    pending_reason = expected.engine.not_yet
    return PendingStacks(
        service=pending_reason if _are_all_absent(service_resources) else "",
        deployment=pending_reason,
    )


def list_all_queries() -> list[Query[Any]]:
    """List the queries of all subjects, engines and server kinds."""
    engine_modules = [
        module for name in registry.list_engines() for module in _list_engine_modules(name)
    ]
    server_modules = (registry.server_kind(name).checks() for name in registry.list_servers())
    return _find_instances(Query, (*SUBJECTS, *engine_modules, *server_modules))


def _list_check_modules(expected: Expected) -> tuple[ModuleType | None, ...]:
    """List the modules with checks, in report order: the engine first, the server kind last."""
    server_module = registry.server_kind(expected.raft.dialect).checks()
    return *_list_engine_modules(expected.configuration.deployment.engine), *SUBJECTS, server_module


def _list_engine_modules(name: str) -> tuple[ModuleType, ...]:
    """Return an engine's ``doctor`` module, and the optional shared modules whose checks it
    needs."""
    engine_doctor = registry.engine_package(name, "doctor")
    return engine_doctor, *engine_doctor.NEEDS.subjects


def _find_instances[T](kind: type[T], modules: Iterable[ModuleType | None]) -> list[T]:
    """List the modules' top-level objects of type ``kind``, in source order and without
    duplicates."""
    members = (member for module in modules if module for member in vars(module).values())
    return list(dict.fromkeys(member for member in members if isinstance(member, kind)))


def _are_all_absent(facts: Iterable[QueryResult[Any]]) -> bool:
    """Whether at least one query succeeded, and none found its resource. Failed queries are
    ignored, because the caller may be allowed to read only some of the resources."""
    answered = [fact for fact in facts if not fact.unknown]
    return bool(answered) and all(fact.absent for fact in answered)

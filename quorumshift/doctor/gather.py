"""Asks AWS everything that the doctor needs, many questions at a time."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import replace
from typing import ParamSpec, TypeVar

from quorumshift.adapters.aws.account import Account
from quorumshift.adapters.aws.functions import ObserveFunction
from quorumshift.doctor.aws import account as of_account
from quorumshift.doctor.aws import (
    codedeploy,
    ecs,
    functions,
    images,
    load_balancer,
    network,
    notifications,
    permissions,
    roles,
    service_deployments,
    snapshot_bucket,
)
from quorumshift.doctor.checks import Fact, because
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.facts import Facts, Identity
from quorumshift.doctor.lookup import Clients
from quorumshift.doctor.network_facts import NetworkFacts
from quorumshift.doctor.roles import hook_callers

K = TypeVar("K")
T = TypeVar("T")
P = ParamSpec("P")

WORKERS = 12


def gather(account: Account, observe: ObserveFunction, expected: Expected) -> Facts:
    """All facts. Errors of AWS are not raised: each fact keeps its own.

    If the account is not known, nothing else is asked.
    """
    clients = Clients(account)
    identity = of_account.identity(clients)
    if identity.value is None:
        return Facts(identity=identity)
    pool = ThreadPoolExecutor(WORKERS)
    try:
        gathering = _Gathering(pool, clients, expected, identity.value)
        return gathering.last(gathering.second(gathering.first(observe), observe))
    finally:
        pool.shutdown(wait=False, cancel_futures=True)  # after an interrupt we do not wait


class _Gathering:
    """Three rounds of questions. The questions of one round do not need each other's answers."""

    def __init__(
        self, pool: ThreadPoolExecutor, clients: Clients, expected: Expected, identity: Identity
    ) -> None:
        self._pool = pool
        self._clients = clients
        self._expected = expected
        self._identity = identity

    def first(self, observe: ObserveFunction) -> Facts:
        """Ask for what the configuration names."""
        clients, expected, ask = self._clients, self._expected, self._ask
        names, described = expected.names, expected.configuration
        cluster = ask(ecs.cluster, clients, expected)
        service = ask(ecs.service, clients, expected)
        scaling = ask(ecs.fewest_tasks, clients, expected)
        scheduled = ask(ecs.scheduled, clients, expected)
        rival = ask(codedeploy.rival, clients, expected)
        active = ask(functions.under_way, observe)
        balancer = ask(load_balancer.balancer, clients, expected)
        targets = ask(load_balancer.targets, clients, expected)
        application = None if expected.by_ecs else ask(codedeploy.application, clients, expected)
        deployed_by = service_deployments if expected.by_ecs else codedeploy
        group = ask(deployed_by.group, clients, expected)
        of_functions = {name: ask(functions.function, clients, name) for name in expected.functions}
        of_checks = {
            name: ask(functions.function, clients, name) for name in described.functions_of_checks
        }
        of_machines = {
            name: ask(functions.machine, clients, self._arn("states", f"stateMachine:{name}"))
            for name in expected.machines
        }
        of_secrets = {
            name: ask(notifications.secret, clients, name)
            for name in (*expected.generated_secrets, *expected.given_secrets)
        }
        of_quotas = {
            name: ask(of_account.quota, clients, name)
            for name, weight in sorted(expected.service.capacity_providers.items())
            if weight
        }
        unreserved = ask(functions.unreserved, clients) if expected.reserved else None
        bootstrap = ask(of_account.bootstrap, clients)
        github = ask(of_account.github, clients) if described.github.repository else None
        repository = ask(images.repository, clients, expected)
        image = ask(images.image, clients, names.repository, None, expected.service.image_tag)
        project = ask(images.project, clients, expected) if described.build.repository else None
        topic = ask(notifications.topic, clients, self._arn("sns", names.topic))
        schedule = (
            ask(notifications.schedule, clients, expected) if described.schedule.enabled else None
        )
        return Facts(
            identity=Fact(self._identity),
            bootstrap=bootstrap.result(),
            github=github.result() if github else Fact(),
            cluster=cluster.result(),
            service=service.result(),
            scaling=scaling.result(),
            scheduled=scheduled.result(),
            rival=rival.result(),
            balancer=balancer.result(),
            targets=targets.result(),
            application=application.result() if application else Fact(),
            group=group.result(),
            active=active.result(),
            functions=_all(of_functions),
            own_functions=_all(of_checks),
            machines=_all(of_machines),
            repository=repository.result(),
            first_image=image.result(),
            project=project.result() if project else Fact(),
            secrets=_all(of_secrets),
            topic=topic.result(),
            schedule=schedule.result() if schedule else Fact(),
            quota=_all(of_quotas),
            unreserved=unreserved.result() if unreserved else Fact(),
        )

    def second(self, facts: Facts, observe: ObserveFunction) -> Facts:
        """Ask for what the first answers name."""
        clients, ask = self._clients, self._ask
        rules = facts.group.value.rules if facts.group.value else frozenset()
        definition = ask(ecs.definition, clients, facts.service)
        listeners = ask(load_balancer.listeners, clients, self._expected, facts.balancer, rules)
        alarms = ask(codedeploy.alarms, clients, facts.group)
        placed = ask(self._network, facts)
        seen = ask(functions.seen, observe, facts.active.value or "")
        function = facts.functions[self._expected.observe].value
        bucket = function.snapshots if function else ""
        snapshots = ask(snapshot_bucket.closed, clients, bucket) if bucket else None
        look, failed = seen.result()
        return replace(
            facts,
            definition=definition.result(),
            listeners=listeners.result(),
            alarms=alarms.result(),
            network=placed.result(),
            snapshots=snapshots.result() if snapshots else Fact(),
            seen=look,
            failed=failed,
        )

    def last(self, facts: Facts) -> Facts:
        """Ask for what the task definition names."""
        clients, ask, adopted = self._clients, self._ask, self._expected.adopt
        definition, group = facts.definition.value, facts.group.value
        callers = hook_callers(self._expected, facts)
        arns = {
            "task": definition.task_role if definition else adopted.task_role,
            "execution": definition.execution_role if definition else adopted.execution_role,
            "deployment": group.role if group else "",
            **{kind: arn for kind, (arn, _) in callers.items()},
        }
        held = {kind: ask(roles.role, clients, arn) for kind, arn in arns.items() if arn}
        asked = dict(self._permissions(facts))
        for kind, (arn, hooks) in callers.items():
            asked[kind] = (arn, (permissions.of_calling(self._identity, hooks),))
        denied = {
            kind: ask(roles.denied, clients, arn, some)
            for kind, (arn, some) in asked.items()
            if arn and some
        }
        image = ask(self._live_image, facts)
        return replace(facts, roles=_all(held), denied=_all(denied), live_image=image.result())

    def _ask(self, question: Callable[P, T], *given: P.args, **named: P.kwargs) -> Future[T]:
        return self._pool.submit(question, *given, **named)

    def _arn(self, service: str, what: str) -> str:
        return permissions.arn(self._identity, service, what)

    def _network(self, facts: Facts) -> NetworkFacts:
        adopted = self._expected.adopt
        service = facts.service.value
        placements = [one.placement for one in service.sets] if service else []
        if facts.balancer.value:
            placements.append(facts.balancer.value.placement)
        observe = facts.functions[self._expected.observe].value
        if observe and observe.placement:
            placements.append(observe.placement)
        return network.network(
            self._clients, adopted.vpc, placements, adopted.subnets, adopted.security_groups
        )

    def _permissions(self, facts: Facts) -> Mapping[str, tuple[str, tuple[roles.Permission, ...]]]:
        """Kind of role → its ARN, and the permissions that it needs."""
        definition, group = facts.definition.value, facts.group.value
        if definition is None:
            return {}
        registers = facts.functions[self._expected.registers].value
        some = permissions.of_execution(self._identity, self._expected, definition)
        found = {"execution": (definition.execution_role, some)}
        if registers is not None:
            found["register"] = (registers.role, permissions.of_registering(definition))
        if group is not None:
            every = permissions.of_deployment(self._identity, self._expected, group, definition)
            found["deployment"] = (group.role, every)
        return found

    def _live_image(self, facts: Facts) -> Fact[str]:
        if facts.definition.value is None:
            return Fact()
        image = images.live_image(
            self._identity, facts.definition.value, self._expected.service.container
        )
        if image is None:
            return Fact(unknown=because("it does not come from this region's ECR"))
        account, repository, which = image
        return images.image(self._clients, repository, account, which)


def _all(asked: Mapping[K, Future[T]]) -> dict[K, T]:
    return {key: one.result() for key, one in asked.items()}

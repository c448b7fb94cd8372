"""Checks that each service can be deployed one node at a time, and that its tasks are the
cluster."""

from __future__ import annotations

from quorumshift import registry
from quorumshift.adapters.aws.client import paginate
from quorumshift.adapters.aws.streams import Stream
from quorumshift.adapters.clock import SystemClock
from quorumshift.config.keys import STATIC
from quorumshift.config.settings import Settings, evidence_group
from quorumshift.doctor import membership
from quorumshift.doctor.checks import (
    NOT_INSTALLED,
    Checklist,
    PendingStacks,
    because,
    check,
    join_sorted,
    numbers,
)
from quorumshift.doctor.deployment import check_active, check_named_alarms, read_active
from quorumshift.doctor.expected import EngineNeeds, Expected
from quorumshift.doctor.fix_snippets import account_setting, service_update
from quorumshift.doctor.queries import Aws, Facts, query
from quorumshift.doctor.raft import check_healthy, read_observation
from quorumshift.doctor.service import read_definition, read_service
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.maintenance.plan import DUE, RECENT_SECONDS, DuePlan
from quorumshift.domain.messages.failure import RISK_OF_HOLDS
from quorumshift.domain.serialization import get_mapping
from quorumshift.guard.service_requirements import (
    CONTROLLER,
    NETWORK_MODE,
    controller_fix,
    judge,
    keeps_data,
    limits_of,
    safer_percentages,
)

_WAIT = "fargateTaskRetirementWaitPeriod"


class RollingNeeds(EngineNeeds):
    not_yet = NOT_INSTALLED
    redeploy = "run `quorumshift install` (with Terraform, regenerate and apply the module)"
    without_cdk = "`quorumshift install` and Terraform don't"

    def judge_cluster(
        self, checks: Checklist, expected: Expected, cluster: ClusterObservation
    ) -> None:
        check_healthy(checks, cluster, expected.dialect, expected.raft.policy)

    def in_place(self, expected: Expected) -> bool:
        return expected.adopt.service

    def tried_ports(self, expected: Expected) -> set[int]:
        return {expected.service.port for one in expected.configuration.checks if one.path}

    def controller_fix(self, expected: Expected, controller: str) -> str:
        return controller_fix(controller)


NEEDS = RollingNeeds()


@check("deployment")
def check_fitness(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Check the service's percentages, strategy, scheduling and disk."""
    service, definition = facts[read_service].value, facts[read_definition].value
    if service is None:
        checks.skip(because("the ECS service is missing or unreadable"), "percentages")
        return
    settings = Settings.unprovisioned(expected.configuration)
    for one in judge(settings, service.described, definition.described if definition else None):
        if one.name in (CONTROLLER, NETWORK_MODE):  # the group "service" has these
            checks.skip(because(f"the service's {one.name} is {one.seen}"), "percentages")
        elif one.unsure:
            checks.warn(one.name, one.seen, one.fix)
        elif one.name == "percentages" and one.fix:
            where = (settings.cluster, service.described["serviceName"])
            change = safer_percentages(settings, service.described)
            checks.fail(
                one.name, one.seen, one.fix, service_update(*where, change) if change else ((), ())
            )
        else:
            fix = f"{one.fix}. The guard rejects any deployment that doesn't fix this"
            checks.require(not one.fix, one.name, one.seen, fix)


@check("deployment")
def check_gates(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Check the alarms that hold between two nodes, and report the active deployment."""
    if names := expected.configuration.alarms.own:
        check_named_alarms(checks, facts, names)
    check_active(checks, facts)


@check("deployment")
def check_bad_versions(checks: Checklist, expected: Expected, _: Facts, __: PendingStacks) -> None:
    """Check that a bad version is found before it has a majority, and is rolled back."""
    keys = expected.configuration.deployment
    if not keys.roll_back_others:
        seen, fix = RISK_OF_HOLDS.rsplit(". ", 1)
        checks.warn("bad versions", seen, fix[0].lower() + fix[1:].rstrip("."))
    if not keys.node_bake_seconds:
        seen = (
            "with no bake time, a bad version could reach a majority of the voters before it "
            "starts crashing"
        )
        checks.warn("bake", seen, "remove deployment.node_bake_seconds = 0")


@check("deployment")
def check_circuit_breaker(
    checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks
) -> None:
    """Warn if ECS may roll back an upgrade that has converted a node's volume."""
    service, definition = facts[read_service].value, facts[read_definition].value
    if not (service and definition):
        return
    settings = Settings.unprovisioned(expected.configuration)
    one_way = limits_of(settings).one_way
    if not (keeps_data(definition.described) or (one_way and one_way.external_data)):
        return
    converts = settings.irreversible or (one_way and one_way.at_first_start)
    deployments = get_mapping(service.described, "deploymentConfiguration")
    triggers = (get_mapping(deployments, key) for key in ("deploymentCircuitBreaker", "alarms"))
    rolls_back = any(trigger.get("enable") and trigger.get("rollback") for trigger in triggers)
    if settings.membership == STATIC and converts and rolls_back:
        checks.warn(
            "ECS's rollback",
            "after an irreversible upgrade, an automatic ECS rollback may start the old version "
            "on data that the new version has converted",
            "set rollback to false in the service's circuit breaker and deployment alarms",
        )


@query("ecs:ListAccountSettings")
def read_retirement_wait(aws: Aws) -> str | None:
    """Read how many days AWS waits between its notice and the retirement of Fargate tasks."""
    found = paginate(
        aws("ecs").list_account_settings, "settings", name=_WAIT, effectiveSettings=True
    )
    return next((str(one["value"]) for one in found), None)


@query("logs:GetLogEvents")
def read_due(aws: Aws) -> DuePlan | None:
    """Read the reconciler's plan for the voters that AWS is going to stop, if there are any."""
    group, clock = evidence_group(aws.expected.configuration.names.store), SystemClock()
    plans = Stream(DuePlan, DUE, aws("logs"), group, clock)
    plan = next(plans.newest_first(clock.now() - RECENT_SECONDS), None)
    return plan if plan and plan.is_recent(clock.now()) else None


@check("deployment")
def check_retirement(checks: Checklist, _: Expected, facts: Facts, __: PendingStacks) -> None:
    """Check that there is time between the notice of a retirement and its date."""
    service, wait, name = facts[read_service].value, facts[read_retirement_wait], "retirement wait"
    where = (str(service.described.get("launchType")), *service.providers) if service else ()
    if service and not any(one.startswith("FARGATE") for one in where):
        checks.not_applicable("the tasks don't run on Fargate", name)
    elif wait.value is None:
        checks.skip(wait.unknown or "ECS did not report the task retirement wait period", name)
    else:
        seen = f"AWS retires tasks {wait.value} days after sending a notice"
        if wait.value == "0":
            fix = f"set the {_WAIT} account setting to 7. This doesn't restart any tasks"
            checks.fail(name, seen, fix, account_setting(_WAIT, "7"))
        else:
            checks.ok(name, seen)


@check("deployment")
def check_due(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Check that the voters which AWS is going to stop can be replaced in time."""
    keys, due, name = expected.configuration.deployment, facts[read_due], "due nodes"
    if plan := due.value:
        late = plan.is_too_late(keys.node_minutes * 60 + keys.node_bake_seconds)
        fix = (
            "AWS may stop these tasks before the guard replaces them. Clear whatever is blocking "
            "the replacement, and run `quorumshift deploy` now"
        )
        checks.require(not late, name, plan.text.rstrip("."), fix)
    elif not keys.replace_due_nodes:
        seen = "AWS may retire all the voters at once, and the guard will only notify you"
        checks.warn(name, seen, "remove deployment.replace_due_nodes = false")
    elif due.unknown:
        checks.skip(due.unknown, name)
    else:
        checks.ok(name, "the guard has received no notice that AWS plans to stop a voter")


@check("Raft")
def check_server(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Check that the tasks run a server that we can read. Before the function Observe exists, only
    the ports tell."""
    seen, definition = facts[read_observation].value, facts[read_definition].value
    kind, port = expected.raft.dialect, expected.raft.port
    fix = (
        "check raft.dialect, raft.port and the security groups, or configure a mapping for the "
        "server's admin API (docs/servers/your-own-raft.md). You can test a node with "
        "`quorumshift raft check`"
    )
    if seen is not None:
        cluster = seen.cluster
        if not any(node.raft_id for node in cluster.nodes) and any(n.ready for n in cluster.nodes):
            checks.fail("server", f"no task responded to {kind} requests on port {port}", fix)
    elif definition is not None and expected.configuration.reaches_nodes:
        mapped = {each for one in definition.containers for each in one.ports}
        uses_peer_port = any(
            registry.server_kind(kind).may_use_only_peer_port(container.environment)
            for container in definition.containers
            if expected.raft.peer_port in container.ports
        )
        if not mapped:
            checks.warn(
                "server",
                f"no container maps port {port}",
                f"if the server isn't listening on that port, {fix}",
            )
        elif port not in mapped and not uses_peer_port:
            images = join_sorted(one.image for one in definition.containers if one.ports)
            seen_there = (
                f"the port mappings for {images} ({numbers(sorted(mapped)[:10])}) don't include "
                f"{kind} port {port}"
            )
            if definition.described.get("networkMode") == "host":  # which needs no mapping
                checks.warn(
                    "server", seen_there, f"if the server isn't listening on that port, {fix}"
                )
            else:
                skip = "If the node responds, run `quorumshift install --skip-check server`"
                checks.fail("server", seen_there, f"{fix}. {skip}")


@check("Raft")
def check_membership(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Check that members which count as managed only by default are not static."""
    configuration = expected.configuration
    definition = facts[read_definition].value
    if definition is None or configuration.cluster.membership or configuration.membership == STATIC:
        return
    node = definition.running_raft(expected.raft_ports, expected.service.container)
    if node and (
        why := membership.why_static(expected.raft.dialect, node.environment, node.command)
    ):
        checks.fail("membership", why, membership.FIX)


@check("Raft")
def check_members(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Check that every voter is a task of the services. One that is unreachable may be a task that
    has just stopped, unless there are more voters than the services want tasks."""
    seen = facts[read_observation].value
    if seen is None or not seen.cluster.voters or facts[read_active].value or seen.busy:
        return
    surplus = len(seen.cluster.voters) > seen.cluster.desired
    strangers = [
        node.address
        for node in seen.cluster.voters
        if not (node.task or node.stopping) and (node.report or surplus)
    ]
    services = join_sorted(expected.configuration.ecs_services)
    checks.require(
        not strangers,
        "members",
        f"found voters running outside {services}: {join_sorted(strangers)}"
        if strangers
        else f"all voters run in {services}",
        "add the voter's ECS service to cluster.services, or remove the member. The guard can "
        "only lock tasks in the listed services",
    )

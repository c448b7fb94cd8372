"""Checks that each service can be deployed one node at a time, and that its tasks are the
cluster.

``facts[query]`` has the query's ``value``, or its error in ``unknown``. A service's or task
definition's ``described`` is its entry in the ECS API's response.
"""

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
    join_numbers,
    join_sorted,
)
from quorumshift.doctor.deployment import check_active, check_named_alarms, read_active
from quorumshift.doctor.expected import EngineNeeds, Expected
from quorumshift.doctor.fix_snippets import build_account_setting_fix, build_service_update_fix
from quorumshift.doctor.queries import Aws, Facts, query
from quorumshift.doctor.raft import check_healthy, read_observation
from quorumshift.doctor.service import read_definition, read_service
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.ecs.volumes import keeps_data
from quorumshift.domain.maintenance.plan import DUE, MAX_PLAN_AGE_SECONDS, DuePlan
from quorumshift.domain.messages.failure import RISK_OF_HOLDS
from quorumshift_guard.model.services import ServiceState
from quorumshift_guard.service_requirements import (
    CONTROLLER,
    NETWORK_MODE,
    build_guard_settings,
    build_percentage_correction,
    check_service_requirements,
    suggest_controller_fix,
)

_WAIT_SETTING = "fargateTaskRetirementWaitPeriod"


class RollingNeeds(EngineNeeds):
    not_yet = NOT_INSTALLED
    redeploy = "run `quorumshift install` (with Terraform, regenerate and apply the module)"
    without_cdk = "`quorumshift install` and Terraform don't"

    def judge_cluster(
        self, checks: Checklist, expected: Expected, cluster: ClusterObservation
    ) -> None:
        check_healthy(checks, cluster, expected.dialect, expected.raft.policy)

    def in_place(self, expected: Expected) -> bool:
        """Return whether we only guard the service, while its owner continues to deploy it."""
        return expected.adopt.service

    def tried_ports(self, expected: Expected) -> set[int]:
        """Return the service's port if a custom check sends HTTP requests to it."""
        return {
            expected.service.port
            for custom_check in expected.configuration.checks
            if custom_check.path
        }

    def controller_fix(self, expected: Expected, controller: str) -> str:
        return suggest_controller_fix(controller)


NEEDS = RollingNeeds()


@check("deployment")
def check_fitness(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Report whether the service's percentages, strategy, scheduling and disk allow replacing one
    node at a time. A finding without a ``fix`` passes."""
    service, definition = facts[read_service].value, facts[read_definition].value
    if service is None:
        checks.skip(because("the ECS service is missing or unreadable"), "percentages")
        return
    settings = Settings.unprovisioned(expected.configuration)
    for finding in check_service_requirements(settings, service.described, definition):
        if finding.name in (CONTROLLER, NETWORK_MODE):  # the "service" checks report these
            checks.skip(because(f"the service's {finding.name} is {finding.seen}"), "percentages")
        elif finding.unsure:
            checks.warn(finding.name, finding.seen, finding.fix)
        elif finding.name == "percentages" and finding.fix:
            cluster_and_service = (settings.cluster, service.name)
            correction = build_percentage_correction(settings, service.described)
            checks.fail(
                finding.name,
                finding.seen,
                finding.fix,
                build_service_update_fix(*cluster_and_service, correction)
                if correction
                else ((), ()),  # no AWS CLI command or Terraform lines to suggest
            )
        else:
            fix = f"{finding.fix}. The guard rejects any deployment that doesn't fix this"
            checks.require(not finding.fix, finding.name, finding.seen, fix)


@check("deployment")
def check_gates(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Check the alarms that can block the next node's replacement, and report any active
    deployment."""
    if names := expected.configuration.alarms.own:
        check_named_alarms(checks, facts, names)
    check_active(checks, facts)


@check("deployment")
def check_bad_versions(checks: Checklist, expected: Expected, _: Facts, __: PendingStacks) -> None:
    """Warn about settings that let a bad version reach a majority, or prevent its rollback."""
    deployment = expected.configuration.deployment
    if not deployment.roll_back_others:
        # The text's last sentence is its advice, which ``doctor`` shows as a clause.
        problem, fix = RISK_OF_HOLDS.rsplit(". ", 1)
        checks.warn("bad versions", problem, fix[0].lower() + fix[1:].rstrip("."))
    if not deployment.node_bake_seconds:
        problem = (
            "with no bake time, a bad version could reach a majority of the voters before it "
            "starts crashing"
        )
        checks.warn("bake", problem, "remove deployment.node_bake_seconds = 0")


@check("deployment")
def check_circuit_breaker(
    checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks
) -> None:
    """Report that ECS may roll back an upgrade that has converted a node's volume. This fails
    if every deployment is irreversible, because the guard would refuse them all.

    That needs data that outlives a task, on a volume or in an external database, and an upgrade
    that is declared irreversible or converts the data as soon as the new version starts.
    """
    service, definition = facts[read_service].value, facts[read_definition].value
    if not (service and definition):
        return
    settings = Settings.unprovisioned(expected.configuration)
    irreversible_upgrades = build_guard_settings(settings).irreversible_upgrades
    if not (
        keeps_data(definition.described)
        or (irreversible_upgrades and irreversible_upgrades.external_data)
    ):
        return
    may_convert_data = settings.irreversible or (
        irreversible_upgrades and irreversible_upgrades.at_first_start
    )
    rolls_back = ServiceState(service.described).rolls_back_automatically
    if settings.membership == STATIC and may_convert_data and rolls_back:
        report = checks.fail if settings.irreversible else checks.warn
        report(
            "ECS's rollback",
            "the guard refuses irreversible upgrades, because an automatic ECS rollback could "
            "start the old version on data that the new version has converted",
            "set rollback to false in the service's circuit breaker and deployment alarms",
        )


@query("ecs:ListAccountSettings")
def read_retirement_wait(aws: Aws) -> str | None:
    """Read how many days AWS waits between its notice and the retirement of Fargate tasks."""
    settings = paginate(
        aws("ecs").list_account_settings,
        "settings",
        name=_WAIT_SETTING,
        effectiveSettings=True,
    )
    return next((str(setting["value"]) for setting in settings), None)


@query("logs:GetLogEvents")
def read_due(aws: Aws) -> DuePlan | None:
    """Read the reconciler's plan for the voters that AWS is going to stop, if there are any."""
    group, clock = evidence_group(aws.expected.configuration.names.store), SystemClock()
    plans = Stream(DuePlan, DUE, aws("logs"), group, clock)
    plan = next(plans.newest_first(clock.now() - MAX_PLAN_AGE_SECONDS), None)
    return plan if plan and plan.is_recent(clock.now()) else None


@check("deployment")
def check_retirement(checks: Checklist, _: Expected, facts: Facts, __: PendingStacks) -> None:
    """Check that AWS leaves time between announcing a Fargate task's retirement and stopping it."""
    service = facts[read_service].value
    wait = facts[read_retirement_wait]
    name = "retirement wait"
    capacity_types = (service.launch_type, *service.providers) if service else ()
    if service and not any(capacity.startswith("FARGATE") for capacity in capacity_types):
        checks.not_applicable("the tasks don't run on Fargate", name)
    elif wait.value is None:
        checks.skip(wait.unknown or "ECS did not report the task retirement wait period", name)
    else:
        message = f"AWS retires tasks {wait.value} days after sending a notice"
        if wait.value == "0":
            fix = f"set the {_WAIT_SETTING} account setting to 7. This doesn't restart any tasks"
            checks.fail(name, message, fix, build_account_setting_fix(_WAIT_SETTING, "7"))
        else:
            checks.ok(name, message)


@check("deployment")
def check_due(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Check that the voters which AWS is going to stop can be replaced in time."""
    deployment = expected.configuration.deployment
    due = facts[read_due]
    name = "due nodes"
    if plan := due.value:
        is_too_late = plan.is_too_late(deployment.node_minutes * 60 + deployment.node_bake_seconds)
        fix = (
            "AWS may stop these tasks before the guard replaces them. Clear whatever is blocking "
            "the replacement, and run `quorumshift deploy` now"
        )
        checks.require(not is_too_late, name, plan.text.rstrip("."), fix)
    elif not deployment.replace_due_nodes:
        problem = "AWS may retire all the voters at once, and the guard will only notify you"
        checks.warn(name, problem, "remove deployment.replace_due_nodes = false")
    elif due.unknown:
        checks.skip(due.unknown, name)
    else:
        checks.ok(name, "the guard has received no notice that AWS plans to stop a voter")


@check("Raft")
def check_server(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Check that the tasks run the configured type of server.

    Until the ``Observe`` function is installed, only the port mappings can be checked.
    """
    observation, definition = facts[read_observation].value, facts[read_definition].value
    kind, port = expected.raft.dialect, expected.raft.port
    fix = (
        "check raft.dialect, raft.port and the security groups, or configure a mapping for the "
        "server's admin API (docs/servers/your-own-raft.md). You can test a node with "
        "`quorumshift raft check`"
    )
    if observation is not None:
        cluster = observation.cluster
        if not any(node.raft_id for node in cluster.nodes) and any(
            node.ready for node in cluster.nodes
        ):
            checks.fail("server", f"no task responded to {kind} requests on port {port}", fix)
    elif definition is not None and expected.configuration.reaches_nodes:
        mapped_ports = {number for container in definition.containers for number in container.ports}
        # Some nodes, such as a dedicated Kafka controller, don't listen on ``raft.port`` at all.
        uses_peer_port = any(
            registry.server_kind(kind).may_use_only_peer_port(container.environment)
            for container in definition.containers
            if expected.raft.peer_port in container.ports
        )
        if not mapped_ports:
            checks.warn(
                "server",
                f"no container maps port {port}",
                f"if the server isn't listening on that port, {fix}",
            )
        elif port not in mapped_ports and not uses_peer_port:
            images = join_sorted(
                container.image for container in definition.containers if container.ports
            )
            problem = (
                f"the port mappings for {images} ({join_numbers(sorted(mapped_ports)[:10])}) don't "
                f"include {kind} port {port}"
            )
            if definition.network_mode == "host":  # which needs no mapping
                checks.warn("server", problem, f"if the server isn't listening on that port, {fix}")
            else:
                skip_advice = "If the node responds, run `quorumshift install --skip-check server`"
                checks.fail("server", problem, f"{fix}. {skip_advice}")


@check("Raft")
def check_membership(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Fail if membership defaults to managed, but the container's settings show that it's
    static."""
    configuration = expected.configuration
    definition = facts[read_definition].value
    if definition is None or configuration.cluster.membership or configuration.membership == STATIC:
        return
    container = definition.find_container(expected.service.container, ports=expected.raft_ports)
    if not container:
        return
    reason = membership.why_static(expected.raft.dialect, container.environment, container.command)
    if reason:
        checks.fail("membership", reason, membership.FIX)


@check("Raft")
def check_members(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Check that every voter runs in one of the configured services, unless the cluster is
    changing.

    An unreachable voter may be a task that has just stopped, so it counts as external only if there
    are more voters than desired tasks.
    """
    observation = facts[read_observation].value
    if (
        observation is None
        or not observation.cluster.voters
        or facts[read_active].value
        or observation.busy  # a deployment is in progress
    ):
        return
    has_extra_voters = len(observation.cluster.voters) > observation.cluster.desired
    external_voters = [
        node.address
        for node in observation.cluster.voters
        if not (node.task or node.stopping) and (node.report or has_extra_voters)
    ]
    services = join_sorted(expected.configuration.ecs_services)
    checks.require(
        not external_voters,
        "members",
        f"found voters running outside {services}: {join_sorted(external_voters)}"
        if external_voters
        else f"all voters run in {services}",
        "add the voter's ECS service to cluster.services, or remove the member. The guard can "
        "only lock tasks in the listed services",
    )

"""Builds the use cases that start, poll, stop and end a deployment. See also ``hooks``."""

from collections.abc import Callable
from functools import cached_property, partial
from typing import TYPE_CHECKING, cast

from quorumshift.wiring import TABLE_SECONDS, Wiring

if TYPE_CHECKING:
    from quorumshift.adapters.aws.ecs.step_tasks import EcsStepTasks
    from quorumshift.adapters.aws.listeners import ListenerReader
    from quorumshift.adapters.aws.stepfunctions.handovers import Waits
    from quorumshift.config.checks import OwnCheck
    from quorumshift.domain.cluster.observation import ClusterObservation
    from quorumshift.domain.deployment.progress import Deployment
    from quorumshift.domain.deployment.stop_records import StopRequest
    from quorumshift.ports.deployments import DeploymentStarter
    from quorumshift.ports.raft import MemberRestart
    from quorumshift.ports.tasks import RunningServers
    from quorumshift.ports.traffic import Probe
    from quorumshift.usecases.cluster.observer import HealthWait
    from quorumshift.usecases.deployment.approvals import Approver
    from quorumshift.usecases.deployment.blue_repair import BlueRepair
    from quorumshift.usecases.deployment.client_check import LeaderTrial
    from quorumshift.usecases.deployment.command_steps import CommandSteps
    from quorumshift.usecases.deployment.custom_checks import CustomCheckRunner, MetricAnalyzer
    from quorumshift.usecases.deployment.data_search import DataSearch
    from quorumshift.usecases.deployment.default_trial import DefaultTrial
    from quorumshift.usecases.deployment.deployment_stopper import DeploymentStopper
    from quorumshift.usecases.deployment.ending import Finalizer, TrafficMeter
    from quorumshift.usecases.deployment.ownership import Ownership
    from quorumshift.usecases.deployment.poll_deployment import DeploymentMonitor
    from quorumshift.usecases.deployment.pre_deploy import PreDeploySteps
    from quorumshift.usecases.deployment.preflight import Preflight
    from quorumshift.usecases.deployment.routing_check import RoutingCheck
    from quorumshift.usecases.deployment.verify_raft import RaftVerifier

_STOP_SECONDS = 3
"""How long a stop waits for each response of the log that records who requested it."""


class DeploymentWiring:
    """What the states of the ``deploy`` state machine and the deployment commands use."""

    def __init__(self, shared: Wiring) -> None:
        self.shared = shared

    @cached_property
    def ownership(self) -> Ownership:
        from quorumshift.adapters.aws.table import DynamoTable
        from quorumshift.config.checks import list_command_timeouts
        from quorumshift.config.settings import owner_table
        from quorumshift.domain.deployment.ownership import MAX_FUNCTION_STEPS_SECONDS
        from quorumshift.usecases.deployment.ownership import Ownership

        shared = self.shared
        table = DynamoTable(
            shared.client("dynamodb", TABLE_SECONDS), owner_table(shared.settings.store)
        )
        return Ownership(
            table,
            shared.executions.is_running,
            shared.deployments,
            shared.clock,
            list_step_tasks=lambda: self._step_tasks.list_unfinished(),
            wait_seconds=MAX_FUNCTION_STEPS_SECONDS
            + sum(list_command_timeouts(shared.settings.checks)),
        )

    @cached_property
    def preflight(self) -> Preflight:
        from quorumshift.usecases.deployment.preflight import Preflight

        return Preflight(self.shared.deployments, self.shared.handovers, self.shared.clock)

    def verifier(self, observer: HealthWait, *, is_blue_green: bool) -> RaftVerifier:
        """Build the check that precedes a deployment, for ``VerifyRaft`` and ``--dry-run``."""
        from quorumshift.usecases.deployment.verify_raft import RaftVerifier

        shared = self.shared
        return RaftVerifier(
            observer=observer,
            find_active_deployment=lambda: shared.deployments.active(),
            read_alarms=lambda: shared.alarms.describe(),
            find_blue_alarms=self.find_blue_alarms,
            search_for_data=lambda: self.data_search.search_all_tasks(),
            list_other_routes=self.list_other_routes,
            is_blue_green=is_blue_green,
            declines_backups=shared.settings.declines_backups,
        )

    @property
    def data_search(self) -> DataSearch:
        """Searches the tasks for Raft data, before a deployment starts empty."""
        from quorumshift.usecases.deployment.data_search import DataSearch

        shared = self.shared
        list_servers = cast("RunningServers", shared.service).list_running_servers
        return DataSearch(
            shared.observer, list_servers, self.data_port, shared.clock, shared.policy
        )

    @property
    def data_port(self) -> MemberRestart | None:
        """The recovery port, only for asking whether a task has data."""
        from quorumshift.adapters.control_port import RecoveryPort

        port = self.shared.settings.recovery_port
        return RecoveryPort(port) if port else None

    @cached_property
    def pre_deploy_steps(self) -> PreDeploySteps:
        from quorumshift.adapters.aws.checks import LambdaCheckFunctions
        from quorumshift.usecases.deployment.pre_deploy import PreDeploySteps

        shared = self.shared
        return PreDeploySteps(
            steps=tuple(check for check in shared.settings.checks if check.is_pre_deploy),
            service=shared.settings.service,
            functions=LambdaCheckFunctions(partial(shared.client, "lambda")),
            deployments=shared.deployments,
            alarms=shared.alarms,
            preflight=self.preflight,
            ownership=self.ownership,
            clock=shared.clock,
        )

    @cached_property
    def command_steps(self) -> CommandSteps:
        from quorumshift.usecases.deployment.command_steps import CommandSteps

        steps = tuple(check for check in self.shared.settings.checks if check.is_pre_deploy)
        return CommandSteps(steps, self._step_tasks, self.ownership, self.shared.clock)

    @property
    def _step_tasks(self) -> EcsStepTasks:
        from quorumshift.adapters.aws.ecs.step_tasks import EcsStepTasks

        settings = self.shared.settings
        return EcsStepTasks(
            self.shared.client("ecs"),
            settings.cluster,
            settings.service,
            settings.family,
            settings.container,
            raft_ports=(settings.raft_port, settings.raft_peer_port),
        )

    @cached_property
    def starter(self) -> DeploymentStarter:
        return self.shared.blue_green.starter(self.shared.context)

    @cached_property
    def monitor(self) -> DeploymentMonitor:
        from quorumshift.usecases.deployment.poll_deployment import DeploymentMonitor

        shared = self.shared
        return DeploymentMonitor(
            observer=shared.observer,
            locks=shared.locks,
            deployments=shared.deployments,
            green_tasks=shared.service,
            alarms=shared.alarms,
            target_groups=shared.blue_green.target_groups(shared.context),
            evidence=shared.evidence(),
            handovers=shared.handovers,
            clock=shared.clock,
            policy=shared.policy,
            custom_checks=self.own_checks,
            has_hook_per_step=shared.blue_green.has_hook_per_step,
            leader_trial=self.leader_trial,
            analyzer=self._analyzer() if self.metric_checks else None,
            task_checks=shared.task_checks,
        )

    @cached_property
    def waits(self) -> Waits:
        from quorumshift.adapters.aws.stepfunctions.handovers import Waits

        shared = self.shared
        clients = shared.client("sqs"), shared.client("stepfunctions")
        return Waits(*clients, shared.settings.waits, shared.settings.deploy, shared.clock)

    @cached_property
    def blue_repair(self) -> BlueRepair:
        from quorumshift.usecases.deployment.blue_repair import BlueRepair

        shared = self.shared
        return BlueRepair(
            shared.observer,
            shared.handover,
            shared.deployments,
            shared.handovers,
            shared.dialect,
            shared.clock,
            shared.policy,
        )

    @cached_property
    def approver(self) -> Approver:
        from quorumshift.usecases.deployment.approvals import Approver

        shared = self.shared
        answers, then = shared.engine.hook_answers(shared.client), shared.messages.after_approval
        return Approver(shared.evidence(), answers, shared.handovers, shared.clock, then)

    def stopper(
        self,
        request: StopRequest,
        observe: Callable[[str], ClusterObservation],
        notify: Callable[[str], None],
    ) -> DeploymentStopper:
        from quorumshift.usecases.deployment.deployment_stopper import DeploymentStopper

        shared = self.shared
        impatient = shared.context._replace(
            client=lambda name, *_: shared.client(name, _STOP_SECONDS)
        )
        return (shared.engine.stopper_class() or DeploymentStopper)(
            executions=shared.executions,
            deployments=shared.deployments,
            observe=observe,
            clock=shared.clock,
            request=request,
            show_progress=notify,
            evidence=shared.engine.storage(impatient).evidence,
        )

    @cached_property
    def finalizer(self) -> Finalizer:
        from quorumshift.usecases.deployment.ending import Finalizer

        shared = self.shared
        return Finalizer(
            observer=shared.observer,
            locks=shared.locks,
            deployments=shared.deployments,
            scaling=shared.scaling,
            builds=shared.builds,
            policy=shared.policy,
        )

    @cached_property
    def _production_listener(self) -> ListenerReader:
        from quorumshift.adapters.aws.listeners import ListenerReader

        shared = self.shared
        find = partial(shared.blue_green.production_route, shared.context)
        return ListenerReader(shared.client("elbv2"), find, shared.settings.rule_groups)

    @cached_property
    def traffic_meter(self) -> TrafficMeter:
        from quorumshift.usecases.deployment.ending import TrafficMeter

        return TrafficMeter(self._production_listener, self.shared.service, self.shared.clock)

    @cached_property
    def routing_check(self) -> RoutingCheck:
        from quorumshift.adapters.aws.ecs.service import describe
        from quorumshift.usecases.deployment.routing_check import RoutingCheck

        shared = self.shared
        return RoutingCheck(
            lambda: self._production_listener.read_routings(describe(*shared.context.ecs_service)),
            lambda: shared.blue_green.read_required_test_routes(shared.context),
            shared.service,
            shared.deployments,
        )

    def find_blue_alarms(self) -> list[str]:
        """Return the alarms that ``allowDegraded`` ignores. Call it only between deployments."""
        from quorumshift.adapters.aws.alarms import find_serving_alarms

        names = [alarm.name for alarm in self.shared.alarms.describe() if not alarm.off]
        route = self.traffic_meter.route.read_target_groups()
        return find_serving_alarms(self.shared.client("cloudwatch"), names, route)

    def list_other_routes(self) -> list[str]:
        """Return the listeners and rules that a deployment would leave on the old tasks."""
        from quorumshift.adapters.aws.listeners import ListenerRoute

        settings = self.shared.settings
        reader = ListenerRoute(self.shared.client("elbv2"), settings.listener, settings.test_url)
        return reader.list_other_routes(self._production_listener.read_routings({}))

    def find_unshifted_traffic(self, deployment: str) -> str:
        """Return why an adopted listener prevents the handover, or "". Raises ``Transient``."""
        if not self.shared.settings.rule_groups:
            return ""
        from quorumshift.adapters.aws.ecs.service import describe
        from quorumshift.adapters.aws.listeners import find_green_groups
        from quorumshift.usecases.deployment.routing_check import ShiftCheck

        return ShiftCheck(
            lambda: self._production_listener.read_routings({}),
            lambda: find_green_groups(describe(*self.shared.context.ecs_service), deployment),
            self.shared.clock,
        ).find_problem()

    @cached_property
    def own_checks(self) -> CustomCheckRunner | None:
        """Runs the team's own paths and functions. ``None``: it has none."""
        settings = self.shared.settings
        asked = tuple(one for one in settings.checks if not (one.holds or one.is_pre_deploy))
        if not asked:
            return None
        from quorumshift.adapters.aws.checks import LambdaCheckFunctions
        from quorumshift.adapters.http_probe import HttpProbe
        from quorumshift.usecases.deployment.custom_checks import CustomCheckRunner

        return CustomCheckRunner(
            checks=asked,
            service=settings.service,
            family=settings.family,
            test_url=settings.test_url,
            functions=LambdaCheckFunctions(partial(self.shared.client, "lambda")),
            probe=HttpProbe(host=settings.host),
            clock=self.shared.clock,
        )

    @property
    def metric_checks(self) -> tuple[OwnCheck, ...]:
        """The team's own checks that compare metrics."""
        return tuple(check for check in self.shared.settings.checks if check.holds)

    def _analyzer(self) -> MetricAnalyzer:
        from quorumshift.adapters.aws.checks import CloudWatchMetrics
        from quorumshift.usecases.deployment.custom_checks import MetricAnalyzer

        shared = self.shared
        return MetricAnalyzer(
            checks=self.metric_checks,
            balancer=shared.settings.balancer,
            groups=shared.settings.target_groups,
            metrics=CloudWatchMetrics(shared.client("cloudwatch")),
            route=self.traffic_meter.route,
            tasks=shared.service,
            evidence=shared.evidence(),
        )

    def votes_may_move(self, deployment: Deployment) -> bool:
        """Whether the deployment passed the team's metric checks. Raises ``Transient``."""
        if not self.metric_checks:
            return True
        from quorumshift.usecases.deployment.custom_checks import votes_may_move

        return votes_may_move(deployment, self.shared.evidence())

    @cached_property
    def leader_trial(self) -> LeaderTrial | None:
        """Tests a green leader, or is ``None`` unless the team writes the server."""
        shared = self.shared
        if not shared.server_kind.is_own_code:
            return None
        from quorumshift.usecases.deployment.client_check import LeaderTrial
        from quorumshift.usecases.deployment.trial_requests import TrialRequests

        settings = shared.settings
        requests = TrialRequests(
            self.trial_probe,
            settings.test_url,
            settings.trial_path,
            settings.websocket_path,
            port=0 if settings.trial_grpc else settings.port,
        )
        return LeaderTrial(requests, shared.raft, shared.clock, self.default_trial)

    @property
    def trial_probe(self) -> Probe:
        from quorumshift.adapters.http_probe import HttpProbe

        settings = self.shared.settings
        if settings.trial_grpc:  # only then do the functions have its library
            from quorumshift.adapters.grpc import GrpcProbe

            return GrpcProbe(settings.test_url, host=settings.host)
        return HttpProbe(host=settings.host)

    @property
    def default_trial(self) -> DefaultTrial | None:
        """Tests a team's own HTTP server, unless its trial path is more than the health check."""
        from quorumshift.usecases.deployment.default_trial import DefaultTrial

        settings = self.shared.settings
        path = settings.trial_path
        has_own_path = path and settings.health_url != f":{settings.port}{path}"
        if has_own_path or settings.trial_grpc or not self.shared.server_kind.is_own_code:
            return None
        return DefaultTrial(self.trial_probe, settings.port, self.shared.evidence)

"""The composition root: builds the adapters and use cases of one service, each on first use.

``Wiring`` has what all jobs share. Each job has its own class, which ``Wiring.job`` builds::

    wiring.job(DeploymentWiring).monitor

==============  ====================================================================
``recovery``    ``quorumshift recover``
``repairs``     The reconcilers, and the replacement of single nodes
``hooks``       The checks and approvals of a deployment's lifecycle hooks
``deployment``  Starting, polling, stopping and ending a deployment
``backups``     Snapshots
``cluster``     The bootstrap, the warnings and the alerts, which several jobs use
==============  ====================================================================

A job builds only on those below it, and this module imports none of them. So a handler reaches only
the jobs that it imports. ``scripts/imports.toml`` enforces that.

The caller brings the AWS clients: a Lambda function (``tasks/wiring.py``) or a command
(``LiveService``). What depends on the engine or on the server kind is built in its package.
Every module is imported where it is used, so a function compiles only what it runs.
"""

from collections.abc import Callable, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Any, cast

from quorumshift import registry
from quorumshift.engines.base import Context

if TYPE_CHECKING:
    from quorumshift.adapters.access import Access
    from quorumshift.adapters.aws.client import Client
    from quorumshift.adapters.aws.codebuild import CodeBuilds
    from quorumshift.adapters.aws.ecr import EcrImages
    from quorumshift.adapters.aws.ecs.protection import EcsTaskProtection
    from quorumshift.adapters.aws.ecs.scaling import ServiceScaling
    from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
    from quorumshift.adapters.aws.logs import TaskLogs
    from quorumshift.adapters.aws.sns import SnsNotifier
    from quorumshift.adapters.aws.stepfunctions.executions import (
        HandoverHistories,
        StepFunctionsExecutions,
    )
    from quorumshift.adapters.aws.stepfunctions.handovers import StepFunctionsHandovers
    from quorumshift.adapters.slack import SlackNotifier
    from quorumshift.config.settings import Settings
    from quorumshift.domain.cluster.launchers import Launchers
    from quorumshift.domain.cluster.policy import Capabilities, Policy
    from quorumshift.domain.messages.outcome import Messages
    from quorumshift.domain.upgrades import IrreversibleUpgrades
    from quorumshift.engines.blue_green import BlueGreen
    from quorumshift.ports.deployments import AlarmReader, Deployments, Evidence, ExecutionSequence
    from quorumshift.ports.guard import Guard
    from quorumshift.ports.raft import RaftControl, RestoreTester, TaskChecks
    from quorumshift.ports.system import Clock, Notifier, SentMessages, Storage
    from quorumshift.ports.tasks import TaskDiscovery
    from quorumshift.servers.base import ServerKind
    from quorumshift.usecases.cluster.handover import Handover
    from quorumshift.usecases.cluster.observer import Observer
    from quorumshift.usecases.cluster.vote_locks import VoteLocks

TABLE_SECONDS = 5
"""How long to wait for DynamoDB, so that an outage doesn't use up a rollback's Lambda timeout."""


def evidence(client: Callable[[str], Client], service: str) -> Evidence:
    """Build the log of the hooks' results. Of the settings it needs only the service's name."""
    from quorumshift.adapters.aws.logs import EvidenceLog
    from quorumshift.adapters.clock import SystemClock
    from quorumshift.config.settings import evidence_group

    return EvidenceLog(client("logs"), evidence_group(service), SystemClock())


class Wiring:
    """The settings, adapters and use cases that all jobs share, each made on first use."""

    def __init__(
        self,
        settings: Settings,
        client: Callable[..., Client],
        *,
        is_command: bool = False,
        locate: Callable[[str], str] | None = None,
        deployed_listener: Callable[[], str] | None = None,
    ) -> None:
        """``client``: AWS service and, optionally, a read timeout in seconds → its client.

        Settings that come from ``quorumshift.toml`` lack the stacks' ARNs. ``locate`` then returns
        the ARN or URI of ``deploy``, ``handover`` or ``repository``, and ``deployed_listener``
        that of the production listener.
        """
        self.settings = settings
        self.client = client
        self.engine = registry.engine(settings.engine)
        self.locate = locate or (lambda resource: getattr(self.settings, resource))
        self._is_command = is_command
        self._deployed_listener = deployed_listener
        self._jobs: dict[object, Any] = {}

    def job[Job](self, job_class: Callable[[Wiring], Job]) -> Job:
        """Return this service's only instance of a job's wiring."""
        if job_class not in self._jobs:  # setdefault, because a command may have several threads
            self._jobs.setdefault(job_class, job_class(self))
        return cast("Job", self._jobs[job_class])

    @property
    def context(self) -> Context:
        return Context(
            self.settings,
            self.client,
            self.clock,
            self.evidence,
            executions=(lambda: self.executions) if self._is_command else None,
            deployed_listener=self._deployed_listener,
            ports=self,
        )

    @property
    def blue_green(self) -> BlueGreen:
        from quorumshift.engines.blue_green import require_blue_green

        return require_blue_green(self.engine)

    @cached_property
    def clock(self) -> Clock:
        from quorumshift.adapters.clock import SystemClock

        return SystemClock()

    @property
    def policy(self) -> Policy:
        return self.settings.policy

    @cached_property
    def service(self) -> TaskDiscovery:
        return self.engine.discovery(self.context)

    @property
    def server_kind(self) -> ServerKind:
        return registry.server_kind(self.settings.dialect)

    @property
    def upgrades_to_refuse(self) -> IrreversibleUpgrades | None:
        """The server upgrades that a request has to mark as irreversible. This applies only to
        blue/green, which has hooks. A guard treats them as irreversible without being told."""
        has_hooks = self.engine.hooks
        return self.server_kind.find_irreversible_upgrades(self.settings) if has_hooks else None

    @cached_property
    def raft(self) -> RaftControl:
        client = self.server_kind.client(self.settings, self.access, self.client)
        return self.engine.raft(self.context, client)

    @cached_property
    def access(self) -> Access:
        from quorumshift.adapters.access import Access, NodeCredentials
        from quorumshift.adapters.aws.secrets import NodeSecret
        from quorumshift.config.keys import VERIFY_FULL

        settings = self.settings
        secret = settings.raft_secret
        return Access(
            NodeSecret(self.client("secretsmanager"), secret) if secret else NodeCredentials,
            tls=settings.raft_tls == VERIFY_FULL,
            name=settings.raft_tls_name,
        )

    @property
    def dialect(self) -> Capabilities:
        return self.server_kind.capabilities(self.settings.raft_without)

    @cached_property
    def observer(self) -> Observer:
        from quorumshift.usecases.cluster.observer import Observer

        is_blue_green = bool(self.engine.hooks)
        return Observer(
            self.service,
            self.raft,
            self.clock,
            self.policy,
            checks_ownership=is_blue_green,
            passes_health_path=self._passes_health_path if is_blue_green else None,
        )

    def _passes_health_path(self, address: str) -> bool:
        from quorumshift.adapters.http_probe import HttpProbe

        return HttpProbe().get(f"http://{address}{self.settings.health_url}").ok

    @cached_property
    def protection(self) -> EcsTaskProtection:
        from quorumshift.adapters.aws.ecs.protection import EcsTaskProtection

        return EcsTaskProtection(self.client("ecs"), self.settings.cluster, self.clock)

    @cached_property
    def locks(self) -> VoteLocks:
        from quorumshift.usecases.cluster.vote_locks import VoteLocks

        return VoteLocks(self.observer, self.protection, self.policy)

    @cached_property
    def deployments(self) -> Deployments:
        return self.engine.deployments(self.context, self.service)

    @cached_property
    def definitions(self) -> EcsTaskDefinitions:
        from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions

        return EcsTaskDefinitions(
            self.client("ecs"),
            self.settings.family,
            self.settings.container,
            self.service.live,
            self.deployments.list_successful,
            self.server_kind.environment(self.settings.raft_waits_with),
            self.service.digest,
            self.settings.other_containers,
        )

    @cached_property
    def images(self) -> EcrImages:
        from quorumshift.adapters.aws.ecr import EcrImages

        return EcrImages(
            self.client("ecr"),
            self.locate("repository"),
            self.settings.images_allow,
            any_tag=self.engine.takes_any_tag,
        )

    @cached_property
    def builds(self) -> CodeBuilds:
        from quorumshift.adapters.aws.codebuild import CodeBuilds

        return CodeBuilds(
            self.client("codebuild"),
            self.settings.project,
            self.settings.repository,
            self.client("logs"),
        )

    @cached_property
    def notifier(self) -> Notifier:
        return self.engine.notifier(self.context) or self.topic

    @cached_property
    def topic(self) -> SnsNotifier:
        from quorumshift.adapters.aws.sns import SnsNotifier

        settings = self.settings
        return SnsNotifier(
            self.client("sns"),
            settings.topic,
            settings.service,
            settings.environment_name,
            settings.deploy,
        )

    @cached_property
    def sent(self) -> SentMessages:
        return self.storage.sent

    @cached_property
    def storage(self) -> Storage:
        return self.engine.storage(self.context)

    def sequence(self, machine: str) -> ExecutionSequence:
        """``machine``: ``deploy`` or ``handover``."""
        from quorumshift.adapters.aws.stepfunctions.sequence import StepFunctionsSequence

        return StepFunctionsSequence(self.client("stepfunctions"), self.locate(machine))

    def evidence(self) -> Evidence:
        return self.storage.evidence

    @cached_property
    def slack(self) -> SlackNotifier:
        from quorumshift.adapters.aws.secrets import WebhookSecret
        from quorumshift.adapters.slack import SlackNotifier

        secret = self.settings.slack_secret
        webhook = WebhookSecret(self.client("secretsmanager"), secret)
        return SlackNotifier(webhook, secret, self.clock)

    @cached_property
    def handovers(self) -> StepFunctionsHandovers:
        from quorumshift.adapters.aws.stepfunctions.handovers import StepFunctionsHandovers

        return StepFunctionsHandovers(self.client("stepfunctions"), self.locate("handover"))

    @cached_property
    def scaling(self) -> ServiceScaling:
        from quorumshift.adapters.aws.ecs.scaling import ServiceScaling

        settings = self.settings
        return ServiceScaling(
            self.client("application-autoscaling"), settings.cluster, settings.service
        )

    @cached_property
    def handover(self) -> Handover:
        from quorumshift.adapters.aws.ecs.service import EcsServiceSize
        from quorumshift.usecases.cluster.handover import Handover

        return Handover(
            self.observer,
            self.raft,
            self.locks,
            self.deployments,
            self.clock,
            self.policy,
            stop_task=EcsServiceSize(*self.context.ecs_service).stop,
            tester=None if self.settings.declines_backups else self.restore_tester,
            requires_checksums=self.settings.requires_checksums,
        )

    @cached_property
    def alarms(self) -> AlarmReader:
        return self.engine.alarms(self.context)

    @cached_property
    def executions(self) -> StepFunctionsExecutions:
        from quorumshift.adapters.aws.stepfunctions.executions import StepFunctionsExecutions

        return StepFunctionsExecutions(self.client("stepfunctions"), self.locate("deploy"))

    @property
    def control_access(self) -> Access | None:
        """The TLS of the launchers' control port, which only ``raft.secure`` guarantees."""
        return self.access if self.settings.raft_secure else None

    @property
    def task_checks(self) -> TaskChecks | None:
        """Asks the launchers about their tasks, or is ``None`` unless they can answer."""
        return self.server_kind.task_checks(self.settings, self.access)

    @property
    def fetch_launchers(self) -> Callable[[Sequence[str]], Launchers] | None:
        """Asks the tasks' launchers for their versions, or is ``None`` if the image has none."""
        from quorumshift.adapters.control_port import RecoveryPort

        port = self.settings.recovery_port or self.settings.bootstrap_port
        return RecoveryPort(port).fetch_launchers if port and self.settings.launcher else None

    @cached_property
    def messages(self) -> Messages:
        return self.engine.messages(self.settings)

    @cached_property
    def restore_tester(self) -> RestoreTester | None:
        """Has a node test a snapshot, or is ``None`` unless the team writes the server."""
        return self.server_kind.restore_tester(self.settings, self.access)

    # What only commands use.

    @cached_property
    def node_by_node(self) -> Guard | None:
        """``None``: the engine shifts traffic."""
        reader = self.engine.reader_class()
        return reader(self.deployments, self.executions, self.definitions) if reader else None

    @cached_property
    def handover_histories(self) -> HandoverHistories:
        from quorumshift.adapters.aws.stepfunctions.executions import HandoverHistories

        return HandoverHistories(self.client("stepfunctions"), self.locate("handover"))

    def task_logs(self, revision: str) -> TaskLogs:
        from quorumshift.adapters.aws.logs import TaskLogs

        contents = self.definitions.contents(revision)
        return TaskLogs(self.client("logs"), contents, self.definitions.container_name(contents))

"""Builds the use cases of a deployment's lifecycle hooks."""

from functools import cached_property
from typing import TYPE_CHECKING

from quorumshift.wiring import Wiring
from quorumshift.wiring.backups import BackupWiring
from quorumshift.wiring.deployment import DeploymentWiring

if TYPE_CHECKING:
    from quorumshift.engines.blue_green import HandoverPorts
    from quorumshift.usecases.deployment.approvals import ApprovalGate
    from quorumshift.usecases.deployment.hook_checks import HookChecks


class HookWiring:
    """The hooks' checks and approvals."""

    def __init__(self, shared: Wiring) -> None:
        self.shared = shared
        self._backups = shared.job(BackupWiring)
        self.deployment = shared.job(DeploymentWiring)

    @cached_property
    def checks(self) -> HookChecks:
        from quorumshift.adapters.aws.checks import CloudWatchMetrics
        from quorumshift.usecases.deployment.hook_checks import (
            HookChecks,
            LoadTestSettings,
            ServiceEndpoints,
        )
        from quorumshift.usecases.deployment.listener_switch import ListenerSwitch

        shared = self.shared
        settings = shared.settings
        probe = self.deployment.trial_probe
        route = shared.blue_green.test_route(shared.context)
        metrics = CloudWatchMetrics(shared.client("cloudwatch"))
        return HookChecks(
            observer=shared.observer,
            locks=shared.locks,
            discovery=shared.service,
            green_tasks=shared.service,
            deployments=shared.deployments,
            definitions=shared.definitions,
            images=shared.images,
            probe=probe,
            default_trial=self.deployment.default_trial,
            route=route,
            switch=ListenerSwitch(route, probe, metrics, shared.clock),
            clock=shared.clock,
            policy=shared.policy,
            upgrades=shared.upgrades_to_refuse,
            fetch_launchers=shared.fetch_launchers,
            tasks=shared.task_checks if settings.raft_secret else None,
            addresses=ServiceEndpoints(
                health_url=settings.health_url,
                test_url=settings.test_url,
                trial_path=settings.trial_path,
                websocket_path=settings.websocket_path,
                port=0 if settings.trial_grpc else settings.port,
                listener_seconds=settings.trial_listener_seconds,
            ),
            load_test=LoadTestSettings(
                settings.trial_requests, settings.trial_seconds, settings.trial_p99_ms
            ),
            custom_checks=self.deployment.own_checks,
            backup_test=self._backups.backup_test,
        )

    @cached_property
    def approval_gate(self) -> ApprovalGate:
        from quorumshift.domain.messages.console import link_to_dashboard
        from quorumshift.usecases.deployment.approvals import ApprovalGate

        shared = self.shared
        settings = shared.settings
        link = link_to_dashboard(settings.dashboard, settings.deploy, by_region=settings.by_region)
        return ApprovalGate(
            settings.service,
            settings.test_url,
            link,
            shared.evidence(),
            shared.notifier,
            shared.clock,
        )

    @property
    def handover_ports(self) -> HandoverPorts:
        from quorumshift.engines.blue_green import HandoverPorts

        shared = self.shared
        return HandoverPorts(
            shared.observer,
            shared.deployments,
            shared.handovers,
            shared.clock,
            shared.settings.termination_wait_minutes,
            self.deployment.votes_may_move,
            self.approval_gate.before_handover,
            shared.alarms,
        )

"""Builds the use cases of ``quorumshift recover``."""

from collections.abc import Callable
from functools import cached_property, partial
from typing import TYPE_CHECKING, cast

from quorumshift.domain.cluster.abilities import Ability
from quorumshift.wiring import TABLE_SECONDS, Wiring
from quorumshift.wiring.backups import BackupWiring
from quorumshift.wiring.cluster import ClusterWiring
from quorumshift.wiring.repairs import RepairWiring

if TYPE_CHECKING:
    from quorumshift.domain.snapshots.occasions import CompletedRestore
    from quorumshift.ports.raft import Fencing, MemberRestart, RestoreInspector
    from quorumshift.ports.system import Journal
    from quorumshift.usecases.recovery.overwriter import Overwriter
    from quorumshift.usecases.recovery.recover import QuorumRecovery
    from quorumshift.usecases.recovery.recovery_lock import RecoveryLock
    from quorumshift.usecases.recovery.restore_checks import RestoreChecks


class RecoveryWiring:
    """The recovery, its checks and its lock."""

    def __init__(self, shared: Wiring) -> None:
        self.shared = shared
        self._cluster = shared.job(ClusterWiring)
        self._backups = shared.job(BackupWiring)
        self._repairs = shared.job(RepairWiring)

    @cached_property
    def recovery(self) -> QuorumRecovery:
        from quorumshift.usecases.recovery.recover import (
            QuorumRecovery,
            find_running_empty_deployment,
        )

        shared = self.shared
        return QuorumRecovery(
            observer=shared.observer,
            restart=self.recovery_port,
            snapshots=self._backups.bucket if shared.settings.snapshots else None,
            reconciler=self._repairs.build_reconciler(),
            clock=shared.clock,
            policy=shared.policy,
            bootstrapper=self._cluster.bootstrapper,
            overwriter=self._overwriter,
            find_empty_deployment=partial(find_running_empty_deployment, shared.deployments)
            if shared.engine.hooks
            else None,
            checks=self._restore_checks,
            saver=self._backups.snapshots if shared.settings.snapshots else None,
            cut_offs=self._backups.cut_offs,
        )

    def recovery_lock(self, name_table: Callable[[str], str]) -> RecoveryLock:
        """Return the lock in the table that ``name_table`` names after the service."""
        from quorumshift.adapters.aws.table import DynamoTable
        from quorumshift.usecases.recovery.recovery_lock import RecoveryLock

        client = self.shared.client("dynamodb", TABLE_SECONDS)
        return RecoveryLock(
            DynamoTable(client, name_table(self.shared.settings.store)), self.shared.clock
        )

    @property
    def recovery_port(self) -> MemberRestart | None:
        """Calls the tasks' recovery port, or is ``None`` if the service has none."""
        from quorumshift.adapters.control_port import RecoveryPort

        if not (port := self.shared.settings.recovery_port):
            return None
        return RecoveryPort(
            port, self.shared.control_access, self._find_used_revision, self._backups.cut_offs
        )

    def _find_used_revision(self) -> int:
        checks = self._restore_checks if self.shared.settings.launcher else None
        return checks.find_used_revision() if checks else 0

    @property
    def _restore_checks(self) -> RestoreChecks | None:
        from quorumshift.adapters.control_port import RecoveryPort
        from quorumshift.usecases.recovery.restore_checks import RestoreChecks

        shared = self.shared
        if not (shared.settings.snapshots and shared.settings.recovery_port):
            return None
        can_inspect = Ability.INSPECT_SNAPSHOTS in shared.raft.abilities
        inspector = cast("RestoreInspector", shared.raft) if can_inspect else None
        port = RecoveryPort(shared.settings.recovery_port)
        fetch_restored = port.fetch_restored_checksums if shared.server_kind.is_own_code else None
        return RestoreChecks(
            inspector,
            self._backups.bucket,
            shared.fetch_launchers,
            fetch_restored=fetch_restored,
            tester=shared.restore_tester,
        )

    @property
    def _overwriter(self) -> Overwriter | None:
        from quorumshift.adapters.aws.ecs.service import EcsServiceSize
        from quorumshift.usecases.recovery.overwriter import (
            Overwriter,
            describe_deployment_activity,
        )

        shared, tasks = self.shared, self.recovery_port
        if not (tasks and shared.settings.snapshots and Ability.FENCE in shared.raft.abilities):
            return None
        return Overwriter(
            observer=shared.observer,
            discovery=shared.service,
            raft=cast("Fencing", shared.raft),
            tasks=tasks,
            snapshots=self._backups.bucket,
            saver=self._backups.snapshots,
            stop_task=EcsServiceSize(*shared.context.ecs_service).stop,
            why_busy=lambda: describe_deployment_activity(
                shared.sequence("deploy"), shared.deployments
            ),
            clock=shared.clock,
            policy=shared.policy,
        )

    @cached_property
    def completed_restores(self) -> Journal[CompletedRestore]:
        from quorumshift.domain.snapshots.occasions import (
            COMPLETED_RESTORES_JOURNAL,
            CompletedRestore,
        )

        return self.shared.storage.journal(CompletedRestore, COMPLETED_RESTORES_JOURNAL, most=20)

"""What the observer and the executor need besides the guard's own adapters."""

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from quorumshift.adapters.aws.codebuild import CodeBuilds
    from quorumshift.adapters.aws.ecs.protection import EcsTaskProtection
    from quorumshift.domain.cluster.policy import Capabilities
    from quorumshift.ports.deployments import AlarmReader, ExecutionSequence
    from quorumshift.ports.system import Topic
    from quorumshift.usecases.backups.snapshots import SnapshotSaver
    from quorumshift.usecases.cluster.bootstrap import Bootstrapper
    from quorumshift.usecases.cluster.handover import Handover
    from quorumshift.usecases.cluster.observer import Observer
    from quorumshift.usecases.deployment.custom_checks import CustomCheckRunner
    from quorumshift.usecases.repairs.maintenance import Maintainer
    from quorumshift.usecases.repairs.reconcile import NodeReplacer


class Ports(Protocol):
    """The adapters that all engines share. ``Wiring`` builds each on first use."""

    alarms: AlarmReader
    bootstrapper: Bootstrapper | None
    builds: CodeBuilds
    dialect: Capabilities
    handover: Handover
    maintainer: Maintainer
    observer: Observer
    own_checks: CustomCheckRunner | None
    protection: EcsTaskProtection
    replacer: NodeReplacer
    snapshots: SnapshotSaver
    topic: Topic

    def sequence(self, machine: str) -> ExecutionSequence:
        """Return the executions of a state machine."""

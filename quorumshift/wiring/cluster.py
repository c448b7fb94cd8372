"""Builds the use cases that start a cluster and report its problems, for several jobs."""

from functools import cached_property
from typing import TYPE_CHECKING

from quorumshift.wiring import Wiring

if TYPE_CHECKING:
    from quorumshift.usecases.cluster.alerts import Alerter
    from quorumshift.usecases.cluster.bootstrap import Bootstrapper
    from quorumshift.usecases.cluster.cluster_warnings import ClusterWarnings


class ClusterWiring:
    """The bootstrap, the warnings and the alerts."""

    def __init__(self, shared: Wiring) -> None:
        self.shared = shared

    @cached_property
    def bootstrapper(self) -> Bootstrapper | None:
        """Bootstraps the Raft cluster. ``None``: the service does that itself."""
        shared = self.shared
        settings = shared.settings
        if not settings.bootstrap_port:
            return None
        from quorumshift.adapters.aws.bootstrap_table import BootstrapTable
        from quorumshift.adapters.bootstrap_port import BootstrapPort
        from quorumshift.config.settings import bootstrap_table
        from quorumshift.usecases.cluster.bootstrap import Bootstrapper

        return Bootstrapper(
            service=shared.messages.service,
            observer=shared.observer,
            store=BootstrapTable(shared.client("dynamodb"), bootstrap_table(settings.store)),
            tasks=BootstrapPort(settings.bootstrap_port, shared.control_access),
            notifier=shared.notifier,
            sent=shared.sent,
            clock=shared.clock,
        )

    @property
    def warnings(self) -> ClusterWarnings:
        from quorumshift.usecases.cluster.cluster_warnings import ClusterWarnings

        shared = self.shared
        certificates = None
        if shared.access.speaks_tls:
            from quorumshift.adapters.certificates import NodeCertificates

            certificates = NodeCertificates(shared.access, shared.settings.raft_port)
        tasks = shared.task_checks if shared.settings.raft_secret else None
        is_own_code = shared.server_kind.is_own_code
        wants_checksums = is_own_code and not shared.settings.declines_backups
        return ClusterWarnings(shared.raft, certificates, tasks, wants_checksums, is_own_code)

    @cached_property
    def alerter(self) -> Alerter:
        from quorumshift.usecases.cluster.alerts import Alerter

        return Alerter(self.shared.messages.service, self.shared.notifier, self.shared.sent)

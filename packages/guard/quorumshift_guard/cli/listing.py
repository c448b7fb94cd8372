"""Reads the state of each guard, for ``quorumshift list``."""

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import Any, cast

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.installed_services import InstalledService
from quorumshift.cli.listing import WORKERS, StackReader
from quorumshift.domain.errors import ObservationFailed, Transient
from quorumshift.domain.overview import OBSERVING, GuardRow
from quorumshift.domain.releases import explain_old_stacks, is_too_old
from quorumshift.names import Names
from quorumshift_guard.deployments import RollingDeployments
from quorumshift_guard.model.journals import Journal
from quorumshift_guard.model.record import ROLLBACK_ID_SUFFIX
from quorumshift_guard.report.fleet import find_table_gap


class _GuardReader(StackReader):
    def read_phase(self) -> dict[str, Any]:
        """Return what the guard is doing, such as ``idle``, ``deploying`` or ``held``."""
        if self.wiring.settings.observe_only:
            return {"phase": OBSERVING}
        deployments = cast("RollingDeployments", self.wiring.deployments)
        if deployments.read_active_unlock():
            return {"phase": "unlocked"}
        if not (active := deployments.active()):
            return {"phase": "idle"}
        record = deployments.read_newest_record()
        # The guard has closed its record of the deployment, but the deployment is unfinished.
        if record and record.id == active and not record.is_open:
            return {"phase": "held"}
        if record and record.paused_by:
            return {"phase": "paused"}
        return {"phase": "rolling back" if active.endswith(ROLLBACK_ID_SUFFIX) else "deploying"}

    def read_open_alerts(self) -> dict[str, Any]:
        """Return the guard's unresolved alerts, or why its DynamoDB table can't be read."""
        deployments = cast("RollingDeployments", self.wiring.deployments)
        try:
            alerts = deployments.store.named(Journal.TROUBLES).newest_first()
        except Transient:
            gap = find_table_gap(deployments)
            return {"trouble": gap.sentence} if gap else {}
        return {"reported": tuple(sorted(alert.event for alert in alerts))}


def read_guard_rows(
    guards: Sequence[InstalledService], client: Callable[..., Client]
) -> tuple[GuardRow, ...]:
    """Read all guards in parallel. An error appears in its guard's row, and affects no other
    row."""

    def read_row(guard: InstalledService) -> GuardRow:
        row = GuardRow(guard.name, guard.cluster, guard.services, guard.release)
        if not guard.variables:
            return replace(
                row,
                trouble=(
                    "the guard's Lambda functions were not found; check its CloudFormation stack"
                ),
            )
        for read in (
            _GuardReader.read_phase,
            _GuardReader.read_open_alerts,
            _GuardReader.read_health,
        ):
            try:
                with readable_errors(Names(guard.name)):
                    row = replace(row, **read(_GuardReader(guard, client)))
            except ObservationFailed as error:
                row = replace(row, trouble=str(error))
        if row.trouble and is_too_old(guard.release):  # the advice for the error may not apply
            return replace(row, trouble=explain_old_stacks(guard.release))
        return row

    with ThreadPoolExecutor(WORKERS) as pool:
        return tuple(pool.map(read_row, guards))

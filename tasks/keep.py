"""The periodic reconciler: every ten minutes, it repairs what no execution is responsible for."""

from collections.abc import Callable
from typing import Any

from quorumshift.domain.cluster.state import SAME_PROBLEM_SECONDS
from quorumshift.domain.deployment.poll import build_embedded_metrics
from quorumshift.domain.errors import MissingResource
from quorumshift.domain.messages.notice import build_periodic_cleanup_notice, build_warning_notice
from quorumshift.domain.reconciler.gaps import (
    GAPS_METRIC,
    ProtectionGap,
    build_reconciler_failure_gap,
)
from quorumshift.domain.serialization import to_json
from quorumshift.logs import emit_metrics, logger
from quorumshift.usecases.repairs.periodic import PeriodicResult
from quorumshift.wiring.backups import BackupWiring
from quorumshift.wiring.cluster import ClusterWiring
from quorumshift.wiring.repairs import RepairWiring
from tasks.wiring import answers_ping, retry_budget, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Run the periodic reconciler, and return its ``PeriodicResult``. The next run retries any
    failure."""
    app = wiring()
    result = run_and_report(lambda: app.job(RepairWiring).periodic_reconciler.run(), context)
    # These come last, so that they can't delay the locks.
    retry_budget(context).call(send_warnings)
    if app.settings.daily_snapshot_days:
        log = app.job(BackupWiring).backup_log
        retry_budget(context).call(lambda: log.alert_if_missing(app.messages.service, app.notifier))
    return result


def run_and_report(
    reconcile: Callable[[], PeriodicResult],
    context: object,
    describe_error: Callable[[Exception], ProtectionGap] = lambda error: (
        build_reconciler_failure_gap(str(error))
    ),
) -> dict[str, Any]:
    """Run ``reconcile`` with retries, then log its result and notify the operator.

    This also emits the number of gaps in the quorum's protection as a metric. If ``reconcile``
    fails, ``describe_error`` turns the error into such a gap.
    """
    app = wiring()
    try:
        result = retry_budget(context).call(reconcile)
    except MissingResource:  # a new stack may create its service after the first call
        raise
    except Exception as error:
        _emit_gap_count(1)
        app.job(ClusterWiring).alerter.report_gaps([describe_error(error)], app.clock.now())
        raise
    _emit_gap_count(len(result.gaps))
    if result.messages:
        notification = build_periodic_cleanup_notice(app.messages.service, result.messages)
        app.notifier.notify(notification)
    for action in result.actions:
        logger.info(action)
    for failure in result.failed:
        logger.warning(failure)
    return dict(to_json(result))


def send_warnings() -> None:
    """Notify the operator of each of the cluster's warnings when it's due. Raises ``Transient``."""
    app = wiring()
    cluster = app.job(ClusterWiring)
    day = app.clock.now() // SAME_PROBLEM_SECONDS
    for warning in cluster.warnings.find(lambda: app.observer.observe(deployment=None)):
        notice = build_warning_notice(app.messages.service, warning)
        cause = warning.code if warning.is_sent_once else f"{warning.code}-{day:.0f}"
        cluster.alerter.notify_once(cause, notice)


def _emit_gap_count(gaps: int) -> None:
    """Log the number of gaps in the quorum's protection as a CloudWatch metric."""
    app = wiring()
    emit_metrics(build_embedded_metrics(app.settings.store, app.clock.now(), {GAPS_METRIC: gaps}))

"""The periodic reconciler of a guard. The schedule alone is enough to guard every deployment."""

from typing import Any

from quorumshift_guard.aws.alerts import build_gap_for_error
from tasks.keep import run_and_report, send_warnings
from tasks.wiring import answers_ping, retry_budget, wiring

from .wiring import reconcile


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Run the guard's scheduled reconciliation, report any problems, and return its
    ``PeriodicResult``."""
    result = run_and_report(
        lambda: reconcile(is_scheduled=True, maintains=True),
        context,
        lambda error: build_gap_for_error(error, wiring().settings),
    )
    retry_budget(context).call(send_warnings)  # last, so that it can't delay the locks
    return result

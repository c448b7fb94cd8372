"""Converts a rehearsal's result or exception to an exit code."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from quorumshift.cli.errors import ExitCode, report_exit, report_unexpected_error
from quorumshift.cli.signals import enable_interrupts
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift_rehearsal.cdk_bytecode import compile_in_background

if TYPE_CHECKING:
    from quorumshift_rehearsal.result import Result


def choose_exit_code(result: Result) -> ExitCode:
    """Return the exit code for a result. Losses take precedence, except in a scenario that failed.

    A failed deployment counts as refused if it never started. Once started, it should succeed or
    roll back, so any other outcome is ``BROKEN``.
    """
    from quorumshift.states import NOTIFY_STARTED
    from quorumshift_rehearsal.result import Outcome

    if result.losses and (result.between is None or result.outcome is Outcome.SETTLED):
        return ExitCode.LOST
    if result.between is not None:
        return ExitCode.DEPLOYED if result.outcome is Outcome.SETTLED else ExitCode.BROKEN
    if result.outcome is Outcome.DEPLOYED:
        return ExitCode.DEPLOYED
    if result.outcome is Outcome.ROLLED_BACK:
        return ExitCode.ROLLED_BACK
    return ExitCode.BROKEN if NOTIFY_STARTED in result.states else ExitCode.REFUSED


@compile_in_background()
def run_reporting_errors(action: Callable[[], int], debug: bool = False) -> int:
    """Call ``action`` and return its exit code. If it raises, print the error and return the
    matching code. With ``debug``, unexpected errors propagate instead."""
    from awsstage.core.quick import import_moto

    import_moto()  # faster than the ordinary import that the simulator would trigger
    from awsstage.core.preflight import CannotStart
    from quorumshift_rehearsal.run import Broken, Interrupted

    try:
        enable_interrupts()
        return action()
    except (InvalidConfiguration, CannotStart) as error:
        return report_exit("rehearse", error, ExitCode.USAGE)
    except KeyboardInterrupt, Interrupted:
        return report_exit(
            "rehearse",
            "interrupted; all of the rehearsal's processes were stopped",
            ExitCode.INTERRUPTED,
        )
    except Broken as error:
        if debug:
            raise
        return report_exit("rehearse", f"the rehearsal could not finish: {error}", ExitCode.BROKEN)
    except Exception as error:
        if debug:
            raise
        return report_unexpected_error("rehearse", error)

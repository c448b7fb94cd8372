"""How a rehearsal ends for whoever typed the command."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from quorumshift.cli.errors import ExitCode, report_exit, report_unexpected_error
from quorumshift.cli.signals import enable_interrupts
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift_rehearsal.cdk_bytecode import compile_in_background

if TYPE_CHECKING:
    from quorumshift_rehearsal.result import Result


def exit_code(result: Result) -> ExitCode:
    """A failure after a deployment existed is none of the ends that a deployment may have."""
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
def explained(act: Callable[[], int], debug: bool = False) -> int:
    """The exit code of ``act``; what it raises becomes a line on standard error and a code.
    ``debug``: what it was not made to raise passes."""
    from awsstage.core.quick import import_moto

    import_moto()  # before the engines do, which would be the slow way
    from awsstage.core.preflight import CannotStart
    from quorumshift_rehearsal.run import Broken, Interrupted

    try:
        enable_interrupts()
        return act()
    except (InvalidConfiguration, CannotStart) as error:
        return report_exit("rehearse", error, ExitCode.USAGE)
    except (KeyboardInterrupt, Interrupted):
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

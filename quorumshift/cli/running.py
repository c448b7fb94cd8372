"""Runs a command for a deployed service, and turns its errors into a message and an exit code."""

import argparse
import sys
from collections.abc import Callable

from quorumshift.cli.errors import ExitCode, WrongEnvironment, report_exit, report_unexpected_error
from quorumshift.cli.output import tell
from quorumshift.cli.service import OF_THE_FILE, Service, is_missing
from quorumshift.cli.signals import enable_interrupts
from quorumshift.domain.errors import InvalidConfiguration, InvalidRequest, QuorumshiftError
from quorumshift.domain.text import escape_control_characters

_NEED_NO_GUARD = (*OF_THE_FILE, "uninstall")
_ALLOWED_IF_OBSERVING = (
    *_NEED_NO_GUARD,
    *("status", "verify", "plan", "history", "report", "watch", "logs", "snapshot"),
)
"""The commands that leave the cluster alone. A new one is refused until it is listed."""


def with_service(
    command: str, run: Callable[[Service, argparse.Namespace], int]
) -> Callable[[argparse.Namespace], int]:
    """Wrap a command that needs a deployed service; see :func:`explained`."""
    return lambda options: explained(command, options, lambda service: run(service, options))


def explained(command: str, options: argparse.Namespace, act: Callable[[Service], int]) -> int:
    """Run ``act``, and turn its errors into a line on standard error and an exit code."""
    from quorumshift.adapters.aws.account import readable_errors
    from quorumshift.cli.releases import ALWAYS_ALLOWED

    def act_unless_refused(service: Service) -> int:
        why = command not in ALWAYS_ALLOWED and service.why_other_release()
        why = why or _why_refused_if_observing(service, command)
        return report_exit(command, why, ExitCode.REFUSED) if why else act(service)

    enable_interrupts()
    if options.debug:
        return act_unless_refused(Service(options))
    no_guard = ""
    try:
        service = Service(options)
        if command not in _NEED_NO_GUARD and (no_guard := service.why_no_guard()):
            # Continue anyway, because `unlock` must release the locks that a deleted guard left.
            tell(f"quorumshift {command}: {no_guard}")
        with readable_errors(service.names):
            return act_unless_refused(service)
    except WrongEnvironment as error:
        report_exit(command, error, error.exit_code)
        if error.command_line:  # not wrapped, so that it can be pasted
            print(escape_control_characters(f"  {error.command_line}"), file=sys.stderr)
        return error.exit_code
    except (InvalidConfiguration, InvalidRequest) as error:
        return report_exit(command, error, ExitCode.USAGE)
    except QuorumshiftError as error:
        if no_guard and is_missing(error):
            return ExitCode.BROKEN
        return report_exit(command, error, ExitCode.BROKEN)
    except KeyboardInterrupt:
        return report_exit(command, "interrupted", ExitCode.INTERRUPTED)
    except Exception as error:  # noqa: BLE001 # report unexpected errors without a traceback
        return report_unexpected_error(command, error)


def _why_refused_if_observing(service: Service, command: str) -> str:
    """Return why this command isn't allowed in observe-only mode, or an empty string if it is.

    ``unlock`` is allowed while any task still has a lock that an active guard left behind.
    """
    from quorumshift.domain.observe_only_text import REFUSAL

    if not service.wiring.settings.observe_only or command in _ALLOWED_IF_OBSERVING:
        return ""
    if command == "recover" and service.configuration.raft.snapshot_days:
        return ""  # it only prints the steps
    services = service.wiring.settings.ecs_services if command == "unlock" else ()
    # With an infinite time limit, this lists every lock.
    if any(service.wiring.protection.list_expiring_locks(name, float("inf")) for name in services):
        return ""
    return f"nothing was changed: {REFUSAL}"

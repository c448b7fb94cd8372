"""``quorumshift doctor``: checks whether the account is ready for a deployment."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from quorumshift.cli.errors import ExitCode
from quorumshift.cli.output import put_out
from quorumshift.cli.service import Service, add_options, explained
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.text import as_json

if TYPE_CHECKING:
    from quorumshift.doctor.checks import Group
    from quorumshift.doctor.expected import Expected
    from quorumshift.doctor.queries import Facts

FIT = 0


def add_to(verb: Any) -> None:
    """Define the command's description and options."""
    verb.description = (
        "Check the prerequisites for a deployment. Each check reports OK, FAIL with a suggested "
        "fix, or SKIP with the reason. If quorumshift's CloudFormation stacks don't exist yet, "
        "the command checks the prerequisites for creating them. The command is read-only, and "
        "never reads the value of a secret."
    )
    verb.epilog = (
        "exit codes: 0 no check failed; 1 the command failed; 2 bad usage, or a bad configuration; "
        "4 a check failed; 130 interrupted."
    )
    add_options(verb)
    verb.add_argument(
        "--all",
        action="store_true",
        help="list every check, including those that passed or don't apply",
    )
    verb.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Run the checks; return the exit code."""
    return explained("doctor", options, lambda service: _run(service, options))


def _run(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.doctor.checks import CheckState

    groups = diagnosis(service)
    put_checks(options.output, groups, brief=not options.all)
    bad = any(group.state is CheckState.FAIL for group in groups)
    return ExitCode.REFUSED if bad else FIT


def put_checks(form: str, groups: Sequence[Group], *, brief: bool = False) -> None:
    """Print the results of checks, in the requested format."""
    from quorumshift.doctor import report

    if form == "json":
        put_out(as_json(report.as_json(groups)))
    else:
        put_out(report.as_text(groups, brief=brief), report.COLOURS)


def diagnosis(service: Service) -> tuple[Group, ...]:
    """Run all checks."""
    from quorumshift.cli.deployed import read_drift
    from quorumshift.cli.installed import configuration_of
    from quorumshift.doctor.diagnose import diagnose
    from quorumshift.doctor.expected import Expected
    from quorumshift.doctor.raft import read_observation
    from quorumshift.registry import server_kind

    kind = server_kind(service.configuration.raft.dialect)
    needed = kind.environment(service.configuration.raft.waits_with)
    by_name = getattr(service.options, "guard", None)
    file = f"the stack {service.names.stack}" if by_name else str(service.options.config)
    can = kind.capabilities(service.configuration.raft.without)
    guard = service.installed
    expected = Expected(
        service.configuration,
        file,
        can,
        needed,
        installed=configuration_of(guard),
        in_own_app=bool(guard and guard.stored and guard.in_own_app),
        installing=getattr(service.options, "verb", "") == "install",
        profile=service.options.profile,
    )
    facts = _facts(service, expected)
    if facts[read_observation].value:  # the stacks exist, and their function is active
        expected = replace(expected, drift=read_drift(service))
    return diagnose(expected, facts)


def _facts(service: Service, expected: Expected) -> Facts:
    from quorumshift.doctor.checks import QueryResult
    from quorumshift.doctor.diagnose import gather
    from quorumshift.doctor.queries import Facts, read_identity

    try:
        return gather(service.account, service.observe_at_once, expected)
    except ObservationFailed as error:  # no such profile, no region: no query can run
        return Facts({read_identity: QueryResult(unknown=str(error))})

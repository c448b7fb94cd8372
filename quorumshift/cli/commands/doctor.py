"""``quorumshift doctor``: checks whether the account is ready for a deployment."""

import argparse
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from quorumshift.cli.errors import ExitCode
from quorumshift.cli.options import add_options
from quorumshift.cli.output import print_result
from quorumshift.cli.running import explained
from quorumshift.cli.service import Service
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.text import as_json

if TYPE_CHECKING:
    from quorumshift.doctor.checks import Group
    from quorumshift.doctor.expected import Expected
    from quorumshift.doctor.queries import Facts

EXIT_PASSED = 0


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "Check the prerequisites for a deployment. Each check reports OK, FAIL with a suggested "
        "fix, or SKIP with the reason. If quorumshift's CloudFormation stacks don't exist yet, "
        "the command checks the prerequisites for creating them. The command changes nothing. "
        "The only secret whose value it reads is etcd's client secret, to test the login."
    )
    command.epilog = (
        "exit codes: 0 no check failed; 1 the command failed; 2 bad usage, or a bad configuration; "
        "4 a check failed; 130 interrupted."
    )
    add_options(command)
    command.add_argument(
        "--all",
        action="store_true",
        help="list every check, including those that passed or don't apply",
    )
    command.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Run the checks, print their results, and return the exit code."""
    return explained("doctor", options, lambda service: _run_doctor(service, options))


def _run_doctor(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.doctor.checks import CheckState

    groups = run_checks(service)
    print_checks(options.output, groups, brief=not options.all)
    has_failure = any(group.state is CheckState.FAIL for group in groups)
    return ExitCode.REFUSED if has_failure else EXIT_PASSED


def print_checks(output_format: str, groups: Sequence[Group], *, brief: bool = False) -> None:
    """Print check results as JSON or text. ``brief`` text omits checks that passed or don't
    apply."""
    from quorumshift.doctor import report

    if output_format == "json":
        print_result(as_json(report.as_json(groups)))
    else:
        print_result(report.as_text(groups, brief=brief), report.COLOURS)


def run_checks(service: Service) -> tuple[Group, ...]:
    """Compare the AWS account with what the configuration expects, and return the checks by group.

    ``install`` calls this too. With ``--name``, the configuration comes from the deployment
    stack instead of a file.
    """
    from quorumshift.cli.drift import read_drift
    from quorumshift.cli.stored_configuration import find_stored_configuration
    from quorumshift.doctor.diagnose import diagnose
    from quorumshift.doctor.expected import Expected
    from quorumshift.doctor.raft import read_observation
    from quorumshift.registry import server_kind

    kind = server_kind(service.configuration.raft.dialect)
    required_environment = kind.environment(service.configuration.raft.waits_with)
    guard_name = getattr(service.options, "guard", None)
    config_origin = (
        f"the stack {service.names.stack}" if guard_name else str(service.options.config)
    )
    capabilities = kind.capabilities(service.configuration.raft.without)
    guard = service.installed
    expected = Expected(
        service.configuration,
        config_origin,
        capabilities,
        required_environment,
        installed=find_stored_configuration(guard),
        # Whether the team's own CDK app manages the guard's stack.
        in_own_app=bool(guard and guard.stored and guard.in_own_app),
        installing=getattr(service.options, "verb", "") == "install",
        profile=service.options.profile,
    )
    facts = _run_queries(service, expected)
    if facts[read_observation].value:  # the stacks exist, and their Lambda function is active
        expected = replace(expected, drift=read_drift(service.live, service.options))
    return diagnose(expected, facts)


def _run_queries(service: Service, expected: Expected) -> Facts:
    """Run the read-only queries whose results the checks need.

    If no query can run, return the error as the identity query's result, so that a check reports
    it.
    """
    from quorumshift.doctor.checks import QueryResult
    from quorumshift.doctor.diagnose import gather_facts
    from quorumshift.doctor.queries import Facts, read_identity

    try:
        return gather_facts(service.account, service.live.observe_at_once, expected)
    except ObservationFailed as error:  # such as an unknown profile or a missing region
        return Facts({read_identity: QueryResult(unknown=str(error))})

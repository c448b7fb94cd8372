"""``quorumshift policy``: prints an IAM policy for one guard, or for ``selftest``."""

import argparse
from typing import TYPE_CHECKING, Any

from quorumshift.cli.errors import ExitCode, run_reporting_errors
from quorumshift.cli.options import add_account, add_which
from quorumshift.cli.output import print_result, tell
from quorumshift.cli.running import explained
from quorumshift.cli.service import Service
from quorumshift.domain.errors import InvalidRequest, ObservationFailed
from quorumshift.domain.text import as_json
from quorumshift.report.wrapping import wrap_with_prefix

if TYPE_CHECKING:
    from quorumshift.install.lookups import DiscoveredResources

SELFTEST = "selftest"
KINDS = ("install", "on-call", "cloudformation", SELFTEST)


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "Print a ready-to-use IAM policy with this guard's resource names filled in. The install "
        "policy covers `init`, `doctor`, `install` and `uninstall`. The on-call policy covers "
        "every operational command except `recover`. The cloudformation policy is for the service "
        "role in environment.cloudformation_role. The selftest policy covers `selftest`, and "
        "doesn't need a configuration file. This command is read-only."
    )
    command.epilog = "exit codes: 0 success; 1 couldn't look up the AWS account; 2 bad usage."
    command.add_argument("kind", choices=KINDS, help="the policy to print")
    command.add_argument(
        "--part",
        type=int,
        metavar="N",
        help="split the policy into parts that fit IAM's size limit for managed policies, and "
        "print only part N",
    )
    add_which(command)
    add_account(command)
    command.set_defaults(run=_run_policy)


def _run_policy(options: argparse.Namespace) -> int:
    """Print the chosen policy, and turn errors into exit codes. Only the guard's policies need the
    service's configuration."""
    if options.kind == SELFTEST:
        return run_reporting_errors("policy", options, _print_selftest_policy)
    return explained("policy", options, lambda service: _print_guard_policy(service, options))


def _print_selftest_policy(options: argparse.Namespace) -> int:
    from quorumshift.adapters.aws.account import Account
    from quorumshift.names import Names
    from quorumshift.selftest.policy import build_selftest_policy

    account = Account(Names(SELFTEST), options.region, options.profile)
    if not account.region:
        raise InvalidRequest("no AWS region is set. Pass --region or set AWS_REGION")
    account_arn = account.arn("", "")  # has only the partition, region and account ID
    return _print_policy(build_selftest_policy(account_arn), options)


def _print_guard_policy(service: Service, options: argparse.Namespace) -> int:
    """Print the guard's policy of the chosen kind, with its resource names filled in."""
    from quorumshift.install.policies import ON_CALL, Policies

    if service.configuration.is_blue_green:
        raise InvalidRequest(
            'this command requires deployment.engine = "rolling". For blue/green, see '
            "docs/reference/permissions.md"
        )
    account_arn = service.account.arn("", "")  # has only the partition, region and account ID
    policies = Policies(
        service.configuration, account_arn, _look_up_resources(service, options.kind)
    )
    if options.kind != ON_CALL and not service.configuration.adopt.service:
        _print_note(
            "This policy covers only the guard's stack, and can't create, update or delete the ECS "
            "service and network that your configuration also describes. For those, run `install` "
            "with administrator credentials, or give environment.cloudformation_role more "
            "permissions."
        )
    return _print_policy(policies.build_document(options.kind), options)


def _print_policy(policy: dict[str, Any], options: argparse.Namespace) -> int:
    """Print the policy, or only the part chosen with ``--part``, and return the exit code.

    ``MAX_MANAGED_CHARACTERS`` and ``MAX_INLINE_CHARACTERS`` are IAM's size limits for managed and
    inline policies.
    """
    from quorumshift.install.policy_splitting import (
        MAX_INLINE_CHARACTERS,
        MAX_MANAGED_CHARACTERS,
        count_policy_characters,
        split_policy,
    )

    parts = split_policy(policy)
    if options.part is None:
        print_result(as_json(policy))
        if len(parts) > 1:
            inline_hint = ""
            if count_policy_characters(policy) <= MAX_INLINE_CHARACTERS:
                inline_hint = " You can also attach the whole policy to a role as an inline policy."
            _print_note(
                f"This policy has {count_policy_characters(policy):,} characters, "
                "and the limit for a managed policy "
                f"is {MAX_MANAGED_CHARACTERS:,}. "
                f"Print it in parts with --part 1 to --part {len(parts)}, and "
                f"attach each part.{inline_hint}"
            )
    elif 1 <= options.part <= len(parts):
        print_result(as_json(parts[options.part - 1]))
        _print_note(f"part {options.part} of {len(parts)}")
    else:
        raise InvalidRequest(
            f"--part must be between 1 and {len(parts)} for this policy, got {options.part}"
        )
    return ExitCode.OK


def _look_up_resources(service: Service, kind: str) -> DiscoveredResources:
    """Read from AWS the resource names that the policy needs and the configuration doesn't have.

    A failure only prints a note, because someone who asks for a policy may have no permissions yet.
    """
    from quorumshift.adapters.aws.account import readable_errors
    from quorumshift.install.lookups import (
        DiscoveredResources,
        read_service_resources,
        read_stack_keys,
    )
    from quorumshift.install.policies import ON_CALL

    try:
        with readable_errors(service.names):
            if kind == ON_CALL:
                return read_service_resources(service.client("ecs"), service.configuration)
            return read_stack_keys(service.client("cloudformation"), service.names.stack)
    except ObservationFailed as error:
        if kind == ON_CALL:
            resources = "the log groups and task definition families"
        else:
            resources = "the installed guard's KMS key"
        _print_note(
            f"Could not look up {resources} for this policy: {error}. Fix the error, then print "
            "the policy again."
        )
        return DiscoveredResources()


def _print_note(text: str) -> None:
    """Print wrapped text on standard error, so that standard output holds only the policy."""
    tell("\n".join(wrap_with_prefix("", text)))

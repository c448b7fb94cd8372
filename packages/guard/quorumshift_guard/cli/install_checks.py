"""Checks the account and the cluster before a guard is installed or updated."""

import shlex

from quorumshift.adapters.aws.installed_services import InstalledService, list_guards
from quorumshift.cli.commands import doctor
from quorumshift.cli.commands.install.new_service import explain_missing_recipient
from quorumshift.cli.output import tell
from quorumshift.cli.service import Service
from quorumshift.doctor.report import format_problems
from quorumshift.doctor.risks import classify_failures
from quorumshift.domain.text import and_list
from quorumshift.install.obstacles import explain_dashboard_conflict, find_guard_conflicts
from quorumshift.install.permissions import CHECK_NAME, list_denied_actions
from quorumshift.install.policies import CLOUDFORMATION, INSTALL, Policies


def find_conflicts(
    service: Service, installed_guard: InstalledService | None, *, has_stack: bool
) -> str:
    """Describe how the guard would conflict with other guards, or return an empty string.

    If the stack doesn't exist yet, also check that its CloudWatch dashboard's name is free.
    """
    guards = list_guards(service.client("cloudformation"), service.client("lambda"))
    conflicts = " ".join(find_guard_conflicts(service.configuration, installed_guard, guards))
    if conflicts or has_stack:
        return conflicts
    return explain_dashboard_conflict(
        service.client("cloudwatch"), service.names, service.account.region
    )


def run_doctor(service: Service, *, is_update: bool, is_first: bool) -> str:
    """Print ``doctor``'s failures and warnings, and return any reason to refuse. An update is
    never refused, because it may be the fix. Only the first installation needs a recipient."""
    groups = doctor.run_checks(service)
    skipped = service.options.skip_check or ()
    tell(format_problems(groups))
    observe_only = bool(service.wiring.settings.observe_only)
    blockers, risks = classify_failures(groups, skipped, observe_only=observe_only)
    if blockers and not is_update:
        skip_options = " ".join(f"--skip-check {shlex.quote(title)}" for title in blockers)
        return (
            f"Fix the failed checks that the guard depends on: {and_list(blockers)}. To override "
            f"an incorrect result, add {skip_options}"
        )
    if is_first and (refusal := explain_missing_recipient(service, groups)):
        return refusal
    if risks:
        risk_list = and_list([*dict.fromkeys(risks)])
        advice = "" if observe_only else " Fix them once the guard is installed."
        tell(
            "These failed checks put the cluster at risk, but don't block installation: "
            f"{risk_list}.{advice}"
        )
    return ""


def find_missing_permissions(service: Service) -> str:
    """Return a refusal that lists the IAM actions that the installation needs but is denied, or an
    empty string. ``CHECK_NAME`` is this check's name for ``--skip-check``."""
    if CHECK_NAME in (service.options.skip_check or ()):
        return ""
    caller = service.client("sts").get_caller_identity()["Arn"]
    # This ARN has only the partition, region and account ID.
    policies = Policies(service.configuration, service.account.arn("", ""))
    if not (denied := list_denied_actions(service.client("iam"), caller, policies)):
        return ""
    role = service.configuration.environment.cloudformation_role
    return (
        f"Missing IAM permissions for {role or 'your credentials'}: {and_list(denied)}. Run "
        f"`quorumshift policy {CLOUDFORMATION if role else INSTALL}` to print the required "
        f"policy. To override this check, add --skip-check {CHECK_NAME}"
    )

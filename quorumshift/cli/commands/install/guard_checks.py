"""Checks the account and the cluster before a guard is installed or updated."""

from __future__ import annotations

import shlex

from quorumshift.adapters.aws.guards import InstalledGuard, every_guard
from quorumshift.cli.commands import doctor
from quorumshift.cli.service import Service, tell
from quorumshift.doctor.checks import CheckState
from quorumshift.doctor.report import troubles
from quorumshift.doctor.risks import failures, name_of
from quorumshift.domain.text import and_list
from quorumshift.install.obstacles import obstacles, taken_dashboard
from quorumshift.install.permissions import NAME, denied_actions
from quorumshift.install.policies import CLOUDFORMATION, INSTALL, Policies


def find_conflicts(
    service: Service, installed_guard: InstalledGuard | None, *, has_stack: bool
) -> str:
    """Describe how the guard would conflict with other guards, or return an empty string.

    If the stack doesn't exist yet, also check that its CloudWatch dashboard's name is free.
    """
    guards = every_guard(service.client("cloudformation"), service.client("lambda"))
    conflicts = " ".join(obstacles(service.configuration, installed_guard, guards))
    if conflicts or has_stack:
        return conflicts
    return taken_dashboard(service.client("cloudwatch"), service.names, service.account.region)


def run_doctor(service: Service, *, updates: bool) -> str:
    """Print ``doctor``'s failures and warnings, and return any reason to refuse. An update is
    never refused, because it may be the fix."""
    groups = doctor.diagnosis(service)
    skipped = service.options.skip_check or ()
    checks = {name_of(check): check for group in groups for check in group.checks}
    tell(troubles(groups))
    blockers, risks = failures(groups, skipped, observes=bool(service.settings.observe_only))
    if blockers and not updates:
        skip_options = " ".join(f"--skip-check {shlex.quote(title)}" for title in blockers)
        return (
            f"Fix the failed checks that the guard depends on: {and_list(blockers)}. To override "
            f"an incorrect result, add {skip_options}"
        )
    if risks:
        risk_list = and_list([*dict.fromkeys(risks)])
        advice = "" if service.settings.observe_only else " Fix them once the guard is installed."
        tell(
            "These failed checks put the cluster at risk, but don't block installation: "
            f"{risk_list}.{advice}"
        )
    notifications = service.configuration.notifications
    subscription_check = checks.get("subscriptions")
    has_subscribers = subscription_check and subscription_check.state is CheckState.OK
    if not (notifications.email or notifications.slack_secret or has_subscribers):
        tell(
            "No one will receive the guard's notifications. Set notifications.email or "
            "slack_secret."
        )
    return ""


def find_missing_permissions(service: Service) -> str:
    """Return a refusal that lists the IAM actions that the installation needs but is denied, or an
    empty string. ``NAME`` is this check's name for ``--skip-check``."""
    if NAME in (service.options.skip_check or ()):
        return ""
    caller = service.client("sts").get_caller_identity()["Arn"]
    policies = Policies(service.configuration, service.account.arn("", ""))
    if not (denied := denied_actions(service.client("iam"), caller, policies)):
        return ""
    role = service.configuration.environment.cloudformation_role
    return (
        f"Missing IAM permissions for {role or 'your credentials'}: {and_list(denied)}. Run "
        f"`quorumshift policy {CLOUDFORMATION if role else INSTALL}` to print the required "
        f"policy. To override this check, add --skip-check {NAME}"
    )

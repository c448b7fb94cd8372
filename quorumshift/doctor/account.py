"""The configuration file, the account, and its limits."""

from __future__ import annotations

from quorumshift.doctor.checks import Checklist, Group, listed
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.facts import Facts

LEAST_BOOTSTRAP = 6
"""The version that the CDK's stack synthesizer needs (AWS CDK, ``DefaultStackSynthesizer``)."""
UNITS = 1024
"""``cpu`` counts so many units for one vCPU."""
LEAST_UNRESERVED = 100
"""Concurrent executions that nobody may reserve (AWS Lambda Developer Guide, "Configuring reserved
concurrency for a function")."""


def configuration(expected: Expected) -> Group:
    """The file was read, and its rules were checked, before the doctor began."""
    checks = Checklist("configuration")
    checks.ok("file", expected.file)
    if adopted := expected.adopt.looked_for:
        checks.ok("[adopt]", f"{listed(adopted)}: checked below")
    return checks.group()


def account(expected: Expected, facts: Facts) -> Group:
    """Who asks, and what an account needs once."""
    checks = Checklist("account")
    identity = facts.identity.value
    if identity is None:
        fix = "log in (`aws sso login`), or give --profile and --region"
        checks.ng("who am I", facts.identity.unknown, fix)
        return checks.group()
    checks.ok("who am I", f"{identity.arn} in account {identity.account}")
    checks.ok("region", identity.region)
    fix = f"npx aws-cdk bootstrap aws://{identity.account}/{identity.region}"
    missing = "this account and region are not bootstrapped"
    version = checks.value(facts.bootstrap, "CDK bootstrap", missing, fix)
    if version is not None:
        enough = version.isdigit() and int(version) >= LEAST_BOOTSTRAP
        checks.require(enough, "CDK bootstrap", f"version {version}", fix)
    if github := expected.configuration.github.repository:
        name = "GitHub's identity provider"
        fix = (
            "aws iam create-open-id-connect-provider --url "
            "https://token.actions.githubusercontent.com --client-id-list sts.amazonaws.com"
        )
        if checks.value(facts.github, name, "not registered with IAM", fix) is not None:
            checks.ok(name, f"registered; jobs of {github} may deploy")
    return checks.group()


def limits(expected: Expected, facts: Facts) -> Group:
    """During a deployment twice as many tasks run. Other services of the account are not counted,
    so an OK does not promise that there is room for them too."""
    checks = Checklist("limits")
    desired = facts.service.value.desired if facts.service.value else expected.service.desired_count
    need = 2 * desired * expected.service.cpu / UNITS
    for provider, fact in facts.quota.items():
        name = f"vCPUs of {provider}"
        if fact.value is None:
            checks.skip(fact.unknown or "Service Quotas does not know this quota here", name)
        else:
            checks.require(
                fact.value >= need,
                name,
                f"{fact.value:g} may run at once; a deployment of this service needs {need:g}",
                "request a higher quota in Service Quotas (AWS Fargate, vCPU resource count)",
            )
    _concurrency(checks, expected, facts)
    return checks.group()


def _concurrency(checks: Checklist, expected: Expected, facts: Facts) -> None:
    name, unreserved = "concurrent executions", facts.unreserved
    if not expected.reserved:
        shared = "all functions share the account's limit, and two recoveries can run at once"
        checks.skip(f"functions.reserve is false: {shared}", name)
    elif unreserved.value is None:
        checks.skip(unreserved.unknown or "Lambda does not tell the limit here", name)
    else:
        have = any(facts.functions[hook].value for hook in expected.hooks)
        left = unreserved.value - (0 if have else expected.reserved)
        checks.require(
            left >= LEAST_UNRESERVED,
            name,
            f"{unreserved.value:,} of the account's are not reserved; the functions "
            f"{'have reserved' if have else 'will reserve'} {expected.reserved}",
            f"Lambda keeps {LEAST_UNRESERVED} for all other functions: request a higher quota in "
            "Service Quotas (AWS Lambda, concurrent executions), or set functions.reserve = false",
        )

"""Checks the configuration file, the account's one-time setup, its secrets and its quotas."""

from __future__ import annotations

from collections.abc import Mapping

from quorumshift.doctor.checks import (
    NOT_CREATED,
    Checklist,
    PendingStacks,
    QueryResult,
    check,
    join_sorted,
)
from quorumshift.doctor.deployment import read_functions
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.fix_snippets import secret
from quorumshift.doctor.queries import Aws, Facts, look_up, query, query_each, read_identity
from quorumshift.doctor.service import read_service
from quorumshift.domain.request.safeguards import UPDATE_STACKS

BOOTSTRAP = "/cdk-bootstrap/hnb659fds/version"
"""The parameter with the version of the CDK's bootstrap stack (AWS CDK,
``DefaultStackSynthesizer``)."""
_GITHUB = "oidc-provider/token.actions.githubusercontent.com"
_QUOTAS = {"FARGATE": "L-3032A538", "FARGATE_SPOT": "L-36FBB829"}
"""vCPUs that may run at once (Amazon ECS Developer Guide, "AWS Fargate service quotas")."""
LEAST_BOOTSTRAP = 6
"""The version that the CDK's stack synthesizer needs (AWS CDK, ``DefaultStackSynthesizer``)."""
LEAST_UNRESERVED = 100
"""Concurrent executions that nobody may reserve (AWS Lambda Developer Guide, "Configuring reserved
concurrency for a function")."""
UNITS = 1024
"""The units of ``cpu`` in one vCPU."""


@query("ssm:GetParameter", absent=["ParameterNotFound"])
def read_bootstrap(aws: Aws) -> str:
    """Read the version of the CDK's bootstrap stack."""
    return str(aws("ssm").get_parameter(Name=BOOTSTRAP)["Parameter"]["Value"])


@query("iam:ListOpenIDConnectProviders")
def read_github(aws: Aws) -> str | None:
    """Read the ARN of GitHub's identity provider, if the configuration needs it."""
    if not aws.expected.configuration.github.repository:
        return None
    found = aws("iam").list_open_id_connect_providers()["OpenIDConnectProviderList"]
    return next((str(one["Arn"]) for one in found if one["Arn"].endswith(_GITHUB)), None)


@query_each("secretsmanager:DescribeSecret")
def read_secrets(aws: Aws) -> Mapping[str, QueryResult[bool]]:
    """Read whether each secret is usable, and not scheduled for deletion. No value is read."""
    return aws.each(is_usable, (*aws.expected.generated_secrets, *aws.expected.given_secrets))


def is_usable(aws: Aws, secret: str) -> QueryResult[bool]:
    """Read whether one secret, given by name or ARN, is usable."""
    return look_up(
        lambda: aws("secretsmanager").describe_secret(SecretId=secret).get("DeletedDate") is None,
        "ResourceNotFoundException",
    )


@query_each("servicequotas:GetServiceQuota")
def read_quota(aws: Aws) -> Mapping[str, QueryResult[float]]:
    """Read how many vCPUs may run at once on each capacity provider of the service."""
    weights = aws.expected.service.capacity_providers
    return aws.each(_quota, (name for name in sorted(weights) if weights[name]))


def _quota(aws: Aws, provider: str) -> QueryResult[float]:
    which = {"ServiceCode": "fargate", "QuotaCode": _QUOTAS[provider]}
    return look_up(
        lambda: float(aws("service-quotas").get_service_quota(**which)["Quota"]["Value"]),
        "NoSuchResourceException",
    )


@query("lambda:GetAccountSettings")
def read_unreserved(aws: Aws) -> int | None:
    """Read the account's unreserved concurrency, if the functions reserve some."""
    if not aws.expected.reserved:
        return None
    limits = aws("lambda").get_account_settings()["AccountLimit"]
    return int(limits["UnreservedConcurrentExecutions"])


@check("configuration")
def check_configuration(
    checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks
) -> None:
    """Report the configuration file, which was validated before the doctor began."""
    checks.ok("file", expected.file)
    if adopted := expected.adopt.looked_for:
        checks.ok("[adopt]", f"{join_sorted(adopted)}: checked below")
    if expected.drift is None:
        return
    if missing := expected.drift.describe_missing_safeguards():
        checks.fail("deployed stacks", missing, UPDATE_STACKS)
    elif difference := expected.drift.describe_differences():
        checks.warn("deployed stacks", difference, UPDATE_STACKS)


@check("account")
def check_account(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Check the caller's identity, the CDK's bootstrap stack and GitHub's identity provider."""
    identity = facts[read_identity].value
    if identity is None:
        fix = "log in with `aws sso login`, or pass --profile and --region"
        checks.fail("who am I", facts[read_identity].unknown, fix)
        return
    checks.ok("who am I", f"{identity.arn} in account {identity.account}")
    checks.ok("region", identity.region)
    fix = f"npx aws-cdk bootstrap aws://{identity.account}/{identity.region}"
    missing = "this account and region are not bootstrapped"
    tool = expected.engine.without_cdk
    optional = f"no CDK bootstrap stack was found. `cdk deploy` needs one, but {tool}"
    version = checks.value(facts[read_bootstrap], "CDK bootstrap", missing, fix, optional)
    if version is not None:
        enough = version.isdigit() and int(version) >= LEAST_BOOTSTRAP
        checks.require(enough, "CDK bootstrap", f"version {version}", fix)
    if github := expected.configuration.github.repository:
        name = "GitHub's identity provider"
        fix = (
            "aws iam create-open-id-connect-provider --url "
            "https://token.actions.githubusercontent.com --client-id-list sts.amazonaws.com"
        )
        if checks.value(facts[read_github], name, "not registered with IAM", fix) is not None:
            checks.ok(name, f"registered, so workflows in {github} can deploy")


@check("secrets")
def check_secrets(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check that each secret exists."""
    for name, fact in facts[read_secrets].items():
        label = name.rpartition(":secret:")[2]
        generated = name in expected.generated_secrets
        if fact.absent and not generated:
            fix = (
                "save the secret's JSON value as secret.json and create the secret, or correct "
                "its name in the configuration file"
            )
            checks.fail(label, "secret not found", fix, secret(label))
            continue
        not_yet = (
            pending.service if name in expected.before_update.generated_secrets else NOT_CREATED
        )
        usable = checks.value(fact, label, "secret not found", checks.redeploy, not_yet)
        if usable is not None:
            checks.require(
                usable,
                label,
                "the secret exists (value not read)"
                if usable
                else "the secret is scheduled for deletion",
                f"aws secretsmanager restore-secret --secret-id {name}",
            )
    if not facts[read_secrets]:
        checks.not_applicable("no secrets are configured", "secrets")


@check("limits")
def check_limits(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Check that the quotas allow twice as many tasks, as a deployment needs. Other services of the
    account are not counted, so an OK does not promise that there is room for them too."""
    service = facts[read_service].value
    desired = expected.service.desired_count
    if service and not expected.per_node:
        desired = service.desired
    need = 2 * desired * expected.service.cpu / UNITS
    on_instances = expected.in_place and service and not service.providers.keys() & _QUOTAS.keys()
    for provider, fact in () if on_instances else facts[read_quota].items():
        name = f"vCPUs of {provider}"
        if fact.value is None:
            checks.skip(
                fact.unknown or "Service Quotas has no value for this quota in this region", name
            )
        else:
            checks.advise(
                fact.value >= need,
                name,
                f"the quota is {fact.value:g} vCPUs, and deploying this service needs {need:g}",
                "request a higher quota in Service Quotas (AWS Fargate, vCPU resource count)",
                lenient=expected.in_place,
            )
    _concurrency(checks, expected, facts)


def _concurrency(checks: Checklist, expected: Expected, facts: Facts) -> None:
    name, unreserved = "concurrent executions", facts[read_unreserved]
    if not expected.reserved and expected.configuration.functions.reserve:
        checks.not_applicable("no Lambda function uses reserved concurrency", name)
    elif not expected.reserved:
        shared = (
            "the Lambda functions share the account's concurrency limit and two recoveries can "
            "run at once"
        )
        checks.skip(f"functions.reserve is false, so {shared}", name)
    elif unreserved.value is None:
        checks.skip(
            unreserved.unknown or "Lambda did not report the account's concurrency limit", name
        )
    else:
        have = any(facts[read_functions][one].value for one in expected.hooks or expected.functions)
        left = unreserved.value - (0 if have else expected.reserved)
        checks.require(
            left >= LEAST_UNRESERVED,
            name,
            f"the account has {unreserved.value:,} unreserved, and the Lambda functions "
            f"{'have reserved' if have else 'will reserve'} {expected.reserved}",
            "request a higher quota in Service Quotas (AWS Lambda, concurrent executions), or "
            f"set functions.reserve = false. Lambda requires at least {LEAST_UNRESERVED} to stay "
            "unreserved",
        )

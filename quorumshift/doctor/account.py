"""Checks the configuration file, the account's one-time setup, its secrets and its quotas.

``expected.in_place`` means that quorumshift only guards the service, which its owner deploys.
``expected.per_node`` means that each node has its own ECS service.

In a query, ``aws("ecs")`` returns a client, and ``aws[query]`` another query's result, as
``facts[query]`` does in a check. A result has a ``value``, is ``absent``, or has the reason why
it's ``unknown``. ``look_up(read, *codes)`` builds a result, treating those AWS error codes as
absent.

``pending.service`` and ``pending.deployment`` hold a reason to skip a check if that CloudFormation
stack doesn't exist yet. ``checks.require_value`` returns a result's value, or else records a FAIL
(a SKIP if the result is unknown or there is a reason to skip) and returns ``None``.
``expected.before_update`` is what the installed configuration expects.
"""

from collections.abc import Mapping
from typing import Any

from quorumshift.adapters.aws.client import ORGANIZATION_ADVICE, SERVICE_CONTROL_POLICY
from quorumshift.config.github_trust import AUDIENCE, ISSUER
from quorumshift.doctor.checks import (
    CREATED_BY_INSTALL,
    NOT_CREATED,
    Checklist,
    PendingStacks,
    QueryResult,
    check,
    join_sorted,
)
from quorumshift.doctor.deployment import read_functions
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.fix_snippets import build_secret_fix
from quorumshift.doctor.queries import Aws, Facts, look_up, query, query_each, read_identity
from quorumshift.doctor.resource_types import SECRET, describe_resource, is_scheduled_for_deletion
from quorumshift.doctor.service import read_service
from quorumshift.domain.deleted_resources import advise_on_deleted_secret
from quorumshift.domain.request.safeguards import UPDATE_STACKS

BOOTSTRAP_PARAMETER = "/cdk-bootstrap/hnb659fds/version"
"""The parameter with the version of the CDK's bootstrap stack (AWS CDK,
``DefaultStackSynthesizer``)."""
_VCPU_QUOTA_CODES = {"FARGATE": "L-3032A538", "FARGATE_SPOT": "L-36FBB829"}
"""The quota that limits each capacity provider's running vCPUs (Amazon ECS Developer Guide, "AWS
Fargate service quotas")."""
MIN_BOOTSTRAP_VERSION = 6
"""The version that the CDK's stack synthesizer needs (AWS CDK, ``DefaultStackSynthesizer``)."""
MIN_UNRESERVED_CONCURRENCY = 100
"""Concurrent executions that nobody may reserve (AWS Lambda Developer Guide, "Configuring reserved
concurrency for a function")."""
CPU_UNITS_PER_VCPU = 1024


@query("ssm:GetParameter", absent=["ParameterNotFound"])
def read_bootstrap(aws: Aws) -> str:
    """Read the version of the CDK's bootstrap stack."""
    return str(aws("ssm").get_parameter(Name=BOOTSTRAP_PARAMETER)["Parameter"]["Value"])


@query("iam:ListOpenIDConnectProviders")
def read_github(aws: Aws) -> str | None:
    """Read the ARN of GitHub's identity provider, if the configuration needs it."""
    if not aws.expected.configuration.github.repository:
        return None
    return find_github_provider(aws("iam"))


def find_github_provider(iam: Any) -> str | None:
    """Return the ARN of the account's identity provider for GitHub Actions, if it has one."""
    providers = iam.list_open_id_connect_providers()["OpenIDConnectProviderList"]
    return next(
        (
            str(provider["Arn"])
            for provider in providers
            if provider["Arn"].endswith(f"oidc-provider/{ISSUER}")
        ),
        None,
    )


@query_each("secretsmanager:DescribeSecret")
def read_secrets(aws: Aws) -> Mapping[str, QueryResult[bool]]:
    """Read whether each secret is usable, and not scheduled for deletion. No value is read.

    The stacks create the *generated* secrets, and the operator creates the *given* ones.
    """
    return aws.each(
        fetch_secret_usability, (*aws.expected.generated_secrets, *aws.expected.given_secrets)
    )


def fetch_secret_usability(aws: Aws, secret_id: str) -> QueryResult[bool]:
    """Look up a secret by name or ARN. The value is false if the secret is scheduled for
    deletion."""

    def read() -> bool | None:
        secret = describe_resource(aws, SECRET, secret_id)
        return None if secret is None else not is_scheduled_for_deletion(SECRET, secret)

    return look_up(read)


@query_each("servicequotas:GetServiceQuota")
def read_quota(aws: Aws) -> Mapping[str, QueryResult[float]]:
    """Read how many vCPUs may run at once on each capacity provider of the service."""
    weights = aws.expected.service.capacity_providers
    return aws.each(_fetch_vcpu_quota, (name for name in sorted(weights) if weights[name]))


def _fetch_vcpu_quota(aws: Aws, provider: str) -> QueryResult[float]:
    request = {"ServiceCode": "fargate", "QuotaCode": _VCPU_QUOTA_CODES[provider]}
    return look_up(
        lambda: float(aws("service-quotas").get_service_quota(**request)["Quota"]["Value"]),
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
    """Report the configuration file and the resources it adopts, and check that the deployed stacks
    match it. The file itself was validated when it was loaded."""
    checks.ok("file", expected.file)
    if adopted := expected.adopt.looked_for:
        checks.ok("[adopt]", f"{join_sorted(adopted)}: checked below")
    if expected.drift is None:  # there are no blue/green stacks to compare with
        return
    if missing := expected.drift.describe_missing_safeguards():
        checks.fail("deployed stacks", missing, UPDATE_STACKS)
    elif difference := expected.drift.describe_differences():
        checks.warn("deployed stacks", difference, UPDATE_STACKS)


@check("account")
def check_account(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check the caller's identity, the region, the CDK's bootstrap stack and GitHub's identity
    provider."""
    identity = facts[read_identity].value
    if identity is None:
        fix = "log in with `aws sso login`, or pass --profile and --region"
        checks.fail("who am I", facts[read_identity].unknown, fix)
        return
    checks.ok("who am I", f"{identity.arn} in account {identity.account}")
    # Nothing works without ECS, whereas a denial of another service only skips its checks.
    if SERVICE_CONTROL_POLICY in facts[read_service].unknown:
        checks.fail("region", facts[read_service].unknown, ORGANIZATION_ADVICE)
    else:
        checks.ok("region", identity.region)
    fix = f"npx aws-cdk bootstrap aws://{identity.account}/{identity.region}"
    missing = "this account and region are not bootstrapped"
    # Only the CDK needs its bootstrap stack, so a missing one is a SKIP. The note names the tools
    # that work without it.
    other_tools_note = expected.engine.without_cdk
    skip_reason = (
        f"no CDK bootstrap stack was found. `cdk deploy` needs one, but {other_tools_note}"
    )
    version = checks.require_value(
        facts[read_bootstrap], "CDK bootstrap", missing, fix, skip_reason
    )
    if version is not None:
        is_recent_enough = version.isdigit() and int(version) >= MIN_BOOTSTRAP_VERSION
        checks.require(is_recent_enough, "CDK bootstrap", f"version {version}", fix)
    if repository := expected.configuration.github.repository:
        name = "GitHub's identity provider"
        fix = (
            f"aws iam create-open-id-connect-provider --url https://{ISSUER} --client-id-list "
            f"{AUDIENCE}"
        )
        is_new = pending.deployment or expected.why_new(lambda config: config.github.repository)
        missing, deferred = "not registered with IAM", CREATED_BY_INSTALL if is_new else ""
        if checks.require_value(facts[read_github], name, missing, fix, deferred) is not None:
            checks.ok(name, f"registered, so workflows in {repository} can deploy")


@check("secrets")
def check_secrets(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check that each secret exists and isn't scheduled for deletion.

    The operator must create the secrets that the stacks don't generate. A generated secret may be
    missing until the stack is created or updated.
    """
    for name, fact in facts[read_secrets].items():
        label = name.rpartition(":secret:")[2]
        is_generated = name in expected.generated_secrets
        if fact.absent and not is_generated:
            fix = (
                "save the secret's JSON value as secret.json and create the secret, or correct "
                "its name in the configuration file"
            )
            checks.fail(label, "secret not found", fix, build_secret_fix(label))
            continue
        pending_reason = (
            pending.service if name in expected.before_update.generated_secrets else NOT_CREATED
        )
        fix = checks.advise_if_missing(advise_on_deleted_secret(name))
        usable = checks.require_value(
            fact, label, "secret not found", fix, pending_reason, (SECRET, name)
        )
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
    """Check the Fargate vCPU quotas and Lambda's concurrency limit.

    A deployment needs room for twice the usual number of tasks. The account's other services aren't
    counted, so an OK doesn't guarantee enough room for them too.
    """
    service = facts[read_service].value
    desired = expected.service.desired_count
    # Prefer the live count, unless this service runs only one of the nodes.
    if service and not expected.per_node:
        desired = service.desired
    needed_vcpus = 2 * desired * expected.service.cpu / CPU_UNITS_PER_VCPU
    runs_on_ec2 = (
        expected.in_place and service and not service.providers.keys() & _VCPU_QUOTA_CODES.keys()
    )
    quotas = {} if runs_on_ec2 else facts[read_quota]
    for provider, fact in quotas.items():
        name = f"vCPUs of {provider}"
        if fact.value is None:
            checks.skip(
                fact.unknown or "Service Quotas has no value for this quota in this region", name
            )
        else:
            checks.require_or_warn(
                fact.value >= needed_vcpus,
                name,
                f"the quota is {fact.value:g} vCPUs, and deploying this service needs "
                f"{needed_vcpus:g}",
                "request a higher quota in Service Quotas (AWS Fargate, vCPU resource count)",
                lenient=expected.in_place,
            )
    _check_concurrency(checks, expected, facts)


def _check_concurrency(checks: Checklist, expected: Expected, facts: Facts) -> None:
    """Check that the account keeps Lambda's minimum of unreserved concurrency once our functions
    have reserved theirs. If the functions exist, their share is already deducted.

    ``expected.reserved`` is the total concurrency that our functions reserve.
    """
    name = "concurrent executions"
    unreserved = facts[read_unreserved]
    if not expected.reserved and expected.configuration.functions.reserve:
        checks.not_applicable("no Lambda function uses reserved concurrency", name)
    elif not expected.reserved:
        consequence = (
            "the Lambda functions share the account's concurrency limit and two recoveries can "
            "run at once"
        )
        checks.skip(f"functions.reserve is false, so {consequence}", name)
    elif unreserved.value is None:
        checks.skip(
            unreserved.unknown or "Lambda did not report the account's concurrency limit", name
        )
    else:
        already_reserved = any(
            facts[read_functions][function].value
            for function in expected.hooks or expected.functions
        )
        remaining = unreserved.value - (0 if already_reserved else expected.reserved)
        checks.require(
            remaining >= MIN_UNRESERVED_CONCURRENCY,
            name,
            f"the account has {unreserved.value:,} unreserved, and the Lambda functions "
            f"{'have reserved' if already_reserved else 'will reserve'} {expected.reserved}",
            "request a higher quota in Service Quotas (AWS Lambda, concurrent executions), or "
            "set functions.reserve = false. "
            f"Lambda requires at least {MIN_UNRESERVED_CONCURRENCY} to stay "
            "unreserved",
        )

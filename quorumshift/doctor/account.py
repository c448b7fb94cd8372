"""Checks the configuration file, the account's one-time setup and its secrets.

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
MIN_BOOTSTRAP_VERSION = 6
"""The version that the CDK's stack synthesizer needs (AWS CDK, ``DefaultStackSynthesizer``)."""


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


@query("iam:GetOpenIDConnectProvider")
def read_audiences(aws: Aws) -> tuple[str, ...] | None:
    """Read the audiences that GitHub's identity provider accepts, if it exists."""
    if (arn := aws[read_github].value) is None:
        return None
    provider = aws("iam").get_open_id_connect_provider(OpenIDConnectProviderArn=arn)
    return tuple(provider["ClientIDList"])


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
        if arn := checks.require_value(facts[read_github], name, missing, fix, deferred):
            _check_audience(checks, name, arn, facts[read_audiences], repository)


def _check_audience(
    checks: Checklist, name: str, arn: str, audiences: QueryResult[tuple[str, ...]], repository: str
) -> None:
    """Check that an existing identity provider accepts the tokens that the workflow requests."""
    if audiences.value is None:
        checks.skip(audiences.unknown or "IAM did not report its audiences", name)
    elif AUDIENCE in audiences.value:
        checks.ok(name, f"registered, so workflows in {repository} can deploy")
    else:
        checks.fail(
            name,
            f"it doesn't accept the audience {AUDIENCE}, so the workflow can't sign in",
            "aws iam add-client-id-to-open-id-connect-provider --open-id-connect-provider-arn "
            f"{arn} --client-id {AUDIENCE}",
        )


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

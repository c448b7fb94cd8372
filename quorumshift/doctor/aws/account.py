"""Who asks, and what an account has once: bootstrap stack, identity provider, quotas."""

from __future__ import annotations

from quorumshift.doctor.checks import Fact
from quorumshift.doctor.facts import Identity
from quorumshift.doctor.lookup import Clients, look_up

BOOTSTRAP = "/cdk-bootstrap/hnb659fds/version"
"""The parameter with the version of the CDK's bootstrap stack (AWS CDK,
``DefaultStackSynthesizer``)."""
_GITHUB = "oidc-provider/token.actions.githubusercontent.com"
_QUOTAS = {"FARGATE": "L-3032A538", "FARGATE_SPOT": "L-36FBB829"}
"""vCPUs that may run at once (Amazon ECS Developer Guide, "AWS Fargate service quotas")."""


def identity(clients: Clients) -> Fact[Identity]:
    """The account, the caller and the region."""

    def ask() -> Identity:
        found = clients("sts").get_caller_identity()
        return Identity(str(found["Account"]), str(found["Arn"]), clients.account.region)

    return look_up(ask)


def bootstrap(clients: Clients) -> Fact[str]:
    """The version of the CDK's bootstrap stack."""

    def ask() -> str:
        return str(clients("ssm").get_parameter(Name=BOOTSTRAP)["Parameter"]["Value"])

    return look_up(ask, "ParameterNotFound")


def github(clients: Clients) -> Fact[str]:
    """The ARN of GitHub's identity provider."""

    def ask() -> str | None:
        found = clients("iam").list_open_id_connect_providers()["OpenIDConnectProviderList"]
        arns = (str(one["Arn"]) for one in found)
        return next((arn for arn in arns if arn.endswith(_GITHUB)), None)

    return look_up(ask)


def quota(clients: Clients, provider: str) -> Fact[float]:
    """vCPUs that may run at once."""

    def ask() -> float:
        found = clients("service-quotas").get_service_quota(
            ServiceCode="fargate", QuotaCode=_QUOTAS[provider]
        )
        return float(found["Quota"]["Value"])

    return look_up(ask, "NoSuchResourceException")

"""Makes STS's AssumeRoleWithWebIdentity check the provider, the audience and the trust policy.

The errors are from the STS API Reference. A token's signature and expiry aren't checked.
"""

import base64
import json
from typing import Any

from awsstage.core.patching import patch_moto
from awsstage.core.permissions import listed
from awsstage.core.unsupported import Refused
from awsstage.core.world import ACCOUNT
from awsstage.iam.simulator import applies_to, are_conditions_met

GITHUB = "token.actions.githubusercontent.com"
_ACTION = "sts:AssumeRoleWithWebIdentity"
_CLAIMS = ("aud", "sub")
_GITHUB_CLAIMS = (
    *("actor", "actor_id", "enterprise_id", "environment", "job_workflow_ref", "ref"),
    *("repository", "repository_id", "repository_owner_id", "workflow"),
)
"""The other claims that are condition keys (IAM User Guide, "Available keys for AWS OIDC
federation")."""


class _InvalidToken(Refused):
    code = "InvalidIdentityToken"


class _AccessDenied(Refused):
    code = "AccessDenied"


def make_github_token(
    repository: str, ref: str, *, environment: str = "", has_ids: bool = True, **overrides: str
) -> str:
    """Return the OIDC token of a GitHub Actions job (GitHub's "OpenID Connect reference").

    ``repository`` is ``owner/name``, and ``ref`` is a full ref such as ``refs/heads/main``. The
    subject ``has_ids`` if the repository was created since July 2026. ``overrides`` are claims.
    """
    owner, name = repository.split("/")
    claims = {
        "iss": f"https://{GITHUB}",
        "aud": "sts.amazonaws.com",
        "event_name": "pull_request" if ref.startswith("refs/pull/") else "push",
        "ref": ref,
        "repository": repository,
        "repository_id": "456",
        "repository_owner": owner,
        "repository_owner_id": "123",
    } | overrides
    context = "pull_request" if claims["event_name"].startswith("pull_request") else f"ref:{ref}"
    if environment:
        claims["environment"] = environment
        context = f"environment:{environment.replace(':', '%3A')}"
    if has_ids:
        repository = f"{owner}@{claims['repository_owner_id']}/{name}@{claims['repository_id']}"
    parts = [{"alg": "RS256", "typ": "JWT"}, {"sub": f"repo:{repository}:{context}", **claims}, ""]
    encoded = (base64.urlsafe_b64encode(json.dumps(part).encode()) for part in parts)
    return ".".join(part.decode().rstrip("=") for part in encoded)


def install() -> None:
    """Add the checks to moto, which accepts any token for any role."""
    from moto.sts.responses import TokenResponse

    def assume_role(self: Any) -> Any:
        _check_token(self._get_param("WebIdentityToken"), self._get_param("RoleArn"))
        return original(self)

    original = patch_moto(TokenResponse, "assume_role_with_web_identity", assume_role, "self")


def _check_token(token: str, role_arn: str) -> None:
    from moto.iam.models import iam_backends

    try:
        claims = json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
        issuer = claims["iss"].removeprefix("https://")
    except IndexError, KeyError, ValueError:
        raise _InvalidToken("The ID Token is not a valid JWT") from None
    iam = iam_backends[ACCOUNT]["aws"]
    provider = iam.open_id_providers.get(f"arn:aws:iam::{ACCOUNT}:oidc-provider/{issuer}")
    if provider is None:
        message = f"No OpenIDConnect provider found in your account for {claims['iss']}"
        raise _InvalidToken(message)
    if claims.get("aud") not in provider.client_id_list:
        raise _InvalidToken("Incorrect token audience")
    keys = _CLAIMS + (_GITHUB_CLAIMS if issuer == GITHUB else ())
    context = {f"{issuer}:{key}": [claims[key]] for key in keys if key in claims}
    roles = [role for role in list(iam.roles.values()) if role.arn == role_arn]
    policy: Any = roles[0].assume_role_policy_document if roles else {"Statement": []}
    policy = json.loads(policy) if isinstance(policy, str) else policy
    effects = {
        statement["Effect"]
        for statement in listed(policy["Statement"])
        if provider.arn in listed(statement["Principal"].get("Federated", []))
        and applies_to(statement, _ACTION, role_arn)
        and are_conditions_met(statement, context)
    }
    if effects != {"Allow"}:
        raise _AccessDenied(f"Not authorized to perform {_ACTION}")

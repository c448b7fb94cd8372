"""Decides which GitHub Actions jobs can assume the deployment role.

The claims are in GitHub's "OpenID Connect reference". Their condition keys are in the IAM User
Guide, "Available keys for AWS OIDC federation".
"""

import re

from quorumshift.config.deployment import GitHub

ISSUER = "token.actions.githubusercontent.com"
AUDIENCE = "sts.amazonaws.com"
"""The audience of the tokens that aws-actions/configure-aws-credentials requests."""


def build_trust_conditions(github: GitHub, branch: str) -> dict[str, dict[str, object]]:
    """Return the trust policy's conditions, which admit only the jobs on one branch."""
    ref = f"refs/heads/{branch}"
    # A job's environment replaces the branch in its subject. GitHub escapes only colons.
    environment = github.environment.replace(":", "%3A")
    context = f"environment:{environment}" if environment else f"ref:{ref}"
    # The subject of a repository that was created or renamed since July 2026 has both IDs.
    name = re.sub(r"@\d+", "", github.repository)
    with_ids = "/".join(p if "@" in p else f"{p}@*" for p in github.repository.split("/"))
    names = [name, with_ids] if name == github.repository else [with_ids]
    return {
        "StringEquals": {
            f"{ISSUER}:aud": AUDIENCE,
            # A wildcard also matches colons, so another repository of the same owner could match
            # the subject by customizing its own.
            f"{ISSUER}:repository": name,
            f"{ISSUER}:ref": ref,
        },
        "StringLike": {f"{ISSUER}:sub": [f"repo:{one}:{context}" for one in names]},
    }

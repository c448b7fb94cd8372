"""Signs in to the deployment role with GitHub's tokens, in the simulated AWS."""

import contextlib
import json
import uuid

import pytest
from botocore.exceptions import ClientError

from awsstage.iam.web_identity import make_github_token
from quorumshift.config.deployment import GitHub
from quorumshift.config.github_trust import AUDIENCE, ISSUER, build_trust_conditions

RELEASE = "refs/heads/release"
NEW_FILE = GitHub("acme/orders", environment="")


@pytest.fixture
def sign_in(world):
    """Return a function that returns the error code of a sign-in, or an empty string."""
    iam, sts = world.client("iam"), world.client("sts")
    with contextlib.suppress(iam.exceptions.EntityAlreadyExistsException):
        iam.create_open_id_connect_provider(Url=f"https://{ISSUER}", ClientIDList=[AUDIENCE])
    provider = f"arn:aws:iam::{sts.get_caller_identity()['Account']}:oidc-provider/{ISSUER}"

    def sign_in(github, repository, ref, **claims):
        statement = {
            "Effect": "Allow",
            "Action": "sts:AssumeRoleWithWebIdentity",
            "Principal": {"Federated": provider},
            "Condition": build_trust_conditions(github, "release"),
        }
        policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
        role = iam.create_role(RoleName=uuid.uuid4().hex, AssumeRolePolicyDocument=policy)["Role"]
        token = make_github_token(repository, ref, **claims)
        try:
            sts.assume_role_with_web_identity(
                RoleArn=role["Arn"], RoleSessionName="job", WebIdentityToken=token
            )
        except ClientError as error:
            return error.response["Error"]["Code"]
        return ""

    yield sign_in
    iam.delete_open_id_connect_provider(OpenIDConnectProviderArn=provider)


@pytest.mark.parametrize("has_ids", [True, False])
@pytest.mark.parametrize("environment", ["", "production", "Production EU:1/west"])
def test_only_the_release_branch_of_the_repository_can_sign_in(sign_in, has_ids, environment):
    github = GitHub("acme/orders", environment)
    job = {"has_ids": has_ids, "environment": environment}
    assert sign_in(github, "acme/orders", RELEASE, **job) == ""
    for repository, ref in (
        ("acme/orders", "refs/heads/experiment"),
        ("acme/orders", "refs/heads/Release"),
        ("acme/orders", "refs/heads/release/2"),
        ("acme/orders", "refs/tags/release"),
        ("acme/orders", "refs/pull/1/merge"),
        ("acme/orders-fork", RELEASE),
        ("acme/other", RELEASE),
        ("acme-inc/orders", RELEASE),
        ("not-acme/orders", RELEASE),
    ):
        assert sign_in(github, repository, ref, **job) == "AccessDenied", (repository, ref)


def test_a_pull_request_that_runs_on_the_release_branch_cannot_sign_in(sign_in):
    event = {"event_name": "pull_request_target"}
    assert sign_in(NEW_FILE, "acme/orders", RELEASE, **event) == "AccessDenied"


def test_a_file_without_the_key_still_requires_the_production_environment(sign_in):
    github = GitHub("acme/orders")
    assert sign_in(github, "acme/orders", RELEASE, environment="production") == ""
    assert sign_in(github, "acme/orders", RELEASE) == "AccessDenied"


def test_a_custom_subject_cannot_use_the_wildcards(sign_in):
    subject = f"repo:acme@123/other@9:workflow:x/orders@1:ref:{RELEASE}"
    assert sign_in(NEW_FILE, "acme/other", RELEASE, sub=subject) == "AccessDenied"


def test_ids_in_the_file_exclude_a_later_repository_with_the_same_name(sign_in):
    github = GitHub("acme@123/orders@456", environment="")
    assert sign_in(github, "acme/orders", RELEASE) == ""
    assert sign_in(github, "acme/orders", RELEASE, repository_id="789") == "AccessDenied"
    assert sign_in(github, "acme/orders", RELEASE, has_ids=False) == "AccessDenied"


@pytest.mark.parametrize("claim", [{"aud": "https://github.com/acme"}, {"iss": "https://other"}])
def test_a_token_needs_a_provider_that_lists_its_audience(sign_in, claim):
    assert sign_in(NEW_FILE, "acme/orders", RELEASE, **claim) == "InvalidIdentityToken"

"""Tests the trust policy and permissions of the IAM role for GitHub Actions."""

from typing import Any

import pytest

from quorumshift.config import load
from quorumshift.config.deployment import GitHub
from quorumshift.config.github_trust import build_trust_conditions
from quorumshift.domain.errors import InvalidConfiguration
from tests.infra.template import Template, merge_stacks
from tests.synthesized import ETCD, GITHUB_REGISTERS, OPEN_TO_GITHUB, synthesized


@pytest.fixture(scope="session")
def opened() -> Template:
    """The sample service's template, with a GitHub repository that is allowed to deploy."""
    return Template(merge_stacks(synthesized(ETCD, OPEN_TO_GITHUB)))


def get_github_role(template: Template) -> tuple[str, dict[str, Any]]:
    """Return the role's logical ID and properties."""
    (github_role,) = (
        (name, properties)
        for name, properties in template.of("AWS::IAM::Role").items()
        if properties.get("RoleName") == "sample-github"
    )
    return github_role


def test_without_a_repository_there_is_no_role_for_github(template: Template) -> None:
    assert "GitHubRole" not in template.outputs
    for properties in template.of("AWS::IAM::Role").values():
        (statement,) = properties["AssumeRolePolicyDocument"]["Statement"]
        assert statement["Action"] == "sts:AssumeRole"  # GitHub would use AssumeRoleWithWebIdentity


@pytest.mark.extended
def test_only_one_environment_of_one_repository_is_trusted(opened: Template) -> None:
    """``OPEN_TO_GITHUB`` configures the repository and the environment."""
    _, properties = get_github_role(opened)
    (statement,) = properties["AssumeRolePolicyDocument"]["Statement"]
    assert statement["Action"] == "sts:AssumeRoleWithWebIdentity"
    assert opened.text(statement["Principal"]["Federated"]) == (
        "arn:aws:iam::123456789012:oidc-provider/token.actions.githubusercontent.com"
    )
    github = GitHub("owner/name", "staging")
    assert statement["Condition"] == build_trust_conditions(github, "release")


@pytest.mark.extended
def test_github_role_may_only_start_deployments_and_read_executions(opened: Template) -> None:
    name, _ = get_github_role(opened)
    states = "arn:aws:states:us-east-1:123456789012"
    assert opened.granted(name) == {
        "states:StartExecution": [f"{states}:stateMachine:sample-deploy"],
        "states:ListExecutions": [f"{states}:stateMachine:sample-deploy"],
        "states:DescribeExecution": [f"{states}:execution:sample-deploy:*"],
        "states:GetExecutionHistory": [
            f"{states}:execution:sample-deploy:*",
            f"{states}:execution:sample-handover:*",
        ],
    }


@pytest.mark.extended
def test_github_register_setting_lets_the_role_register_revisions_and_pass_roles(
    opened: Template,
) -> None:
    registers = Template(merge_stacks(synthesized(ETCD, GITHUB_REGISTERS)))
    usual, wider = (one.granted(get_github_role(one)[0]) for one in (opened, registers))
    assert {*wider} - {*usual} == {"ecs:RegisterTaskDefinition", "ecs:TagResource", "iam:PassRole"}
    assert "*" not in str(wider["iam:PassRole"])


@pytest.mark.extended
def test_github_role_session_lasts_the_six_hours_that_a_job_may_run(opened: Template) -> None:
    assert get_github_role(opened)[1]["MaxSessionDuration"] == 6 * 3600
    assert opened.outputs["GitHubRole"]


@pytest.mark.parametrize(
    "overrides",
    [
        {"github.repository": "owner/*"},
        {"github.repository": "owner/name:ref"},
        {"github.repository": "owner"},
        {"github.environment": "*"},
        {"github.environment": "${aws:username}"},
        {"github.environment": "two\nlines"},
        {"github.environment": "x" * 256},
        {"github.environment": "本番"},
    ],
)
def test_wildcard_or_malformed_github_repository_or_environment_is_rejected(
    overrides: dict[str, Any],
) -> None:
    with pytest.raises(InvalidConfiguration):
        load(ETCD, overrides)
    # A repository with numeric IDs is valid, and gets the default environment.
    assert load(ETCD, {"github.repository": "owner@1/name@2"}).github.environment == "production"

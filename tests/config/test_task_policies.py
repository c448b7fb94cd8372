"""Tests which values ``service.policies`` accepts."""

import json

import pytest

from quorumshift.config import load
from quorumshift.config.reading import as_stored, from_stored
from quorumshift.config.task_policies import parse_statements
from quorumshift.domain.errors import InvalidConfiguration
from tests.synthesized import MANAGED_POLICY, READ_RECEIPTS, ROLLING, SMALLEST


def build_document(**changes):
    return json.dumps({"Version": "2012-10-17", "Statement": READ_RECEIPTS | changes}, indent=2)


def test_arns_and_documents_are_accepted_and_stored():
    policies = (MANAGED_POLICY, build_document(Sid="Read"))
    configuration = load(SMALLEST, {"service.policies": list(policies)})
    assert from_stored(as_stored(configuration), "stack").service.policies == policies
    assert [parse_statements(policy) for policy in policies] == [[], [READ_RECEIPTS]]


@pytest.mark.parametrize(
    ("policy", "problem"),
    [
        ("AmazonS3ReadOnlyAccess", "neither the ARN of an IAM policy nor valid JSON"),
        ("arn:aws:s3:::receipts", "neither the ARN of an IAM policy nor valid JSON"),
        (READ_RECEIPTS, "a policy document as a JSON string"),
        (json.dumps(READ_RECEIPTS), "without statements"),
        ('{"Statement": []}', "without statements"),
        (build_document(Principal="*"), "a statement with Principal"),
        (build_document(Effect="allow"), '"Allow" or "Deny"'),
        (build_document(Action=["GetObject"]), "actions such as"),
        (build_document(Resource="receipts"), 'Resource, not "receipts"'),
        (build_document(Resource=[]), "Resource, not"),
        (build_document(NotAction="s3:PutObject"), "both Action and NotAction"),
        (build_document(Condition="true"), "Condition"),
    ],
)
def test_an_invalid_policy_is_refused(policy, problem):
    with pytest.raises(InvalidConfiguration, match=f"service.policies.*{problem}"):
        load(SMALLEST, {"service.policies": [policy]})


@pytest.mark.guard
def test_an_adopted_service_cannot_have_policies():
    with pytest.raises(InvalidConfiguration, match="you manage the task role's permissions"):
        load(ROLLING, {"service.policies": [MANAGED_POLICY]})


def test_an_action_may_have_both_of_iams_wildcards():
    (statement,) = parse_statements(build_document(Action="s3:?et*"))
    assert statement["Action"] == "s3:?et*"

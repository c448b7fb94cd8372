"""Tests reading the nodes' credentials (certificates, a user, or both) from Secrets Manager."""

import json
import traceback
from typing import Any

import boto3
import pytest
from moto import mock_aws

from quorumshift.adapters.access import NodeCredentials
from quorumshift.adapters.aws.secrets import NodeSecret
from quorumshift.domain.errors import MissingResource
from tests.adapters.aws.api import Api

KEY_PAIR = {"certificate": "PEM", "key": "hunter2"}
USER = {"username": "root", "password": "hunter2"}


def read_credentials(secret: Any) -> NodeCredentials:
    api = Api("secretsmanager", get_secret_value={"SecretString": json.dumps(secret)})
    return NodeSecret(api, "etcd")()


@pytest.mark.parametrize(
    "written", [{"ca": "PEM"}, KEY_PAIR, USER, {"ca": "PEM", **KEY_PAIR, **USER}]
)
def test_ca_key_pair_and_user_are_each_optional_and_secrets_are_not_printed(
    written: dict[str, str],
) -> None:
    credentials = read_credentials({**written, "comment": "ours"})
    assert credentials == NodeCredentials(**written)
    assert "hunter2" not in f"{credentials} {credentials!r}"


@pytest.mark.parametrize(
    ("written", "said"),
    [
        (
            {},
            "has none of the expected keys; add .* ca, certificate, key, username, password, token",
        ),
        ({"user": "hunter2"}, "has none of the expected keys"),
        ({"certificate": "hunter2"}, "has certificate but no key; add key, or remove both"),
        ({"ca": "PEM", "password": "hunter2"}, "has password but no username"),
        ({"ca": ["hunter2"]}, "has a non-string value for ca"),
        ("hunter2", "is not a JSON object; store a JSON object with one or more of the keys ca"),
    ],
)
def test_invalid_secret_error_explains_the_problem_without_leaking_values(
    written: Any, said: str
) -> None:
    with pytest.raises(MissingResource, match=f"the node credentials secret etcd {said}") as caught:
        read_credentials(written)
    assert "hunter2" not in "".join(traceback.format_exception(caught.value))


@pytest.mark.parametrize("before", [USER, {"user": "unusable"}, None])
def test_previous_secret_version_is_included_if_it_is_valid(before):
    with mock_aws():
        client = boto3.client("secretsmanager", region_name="us-east-1")
        client.create_secret(Name="etcd", SecretString=json.dumps(before or KEY_PAIR))
        if before:
            client.put_secret_value(SecretId="etcd", SecretString=json.dumps(KEY_PAIR))
        credentials = NodeSecret(client, "etcd")()
    previous = NodeCredentials(**USER) if before == USER else None
    assert credentials == NodeCredentials(**KEY_PAIR, previous=previous)
    assert "hunter2" not in repr(credentials)

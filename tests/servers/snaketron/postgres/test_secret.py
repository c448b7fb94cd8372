"""Tests that the database secret is validated, read again on every call, and never revealed in
errors."""

import json
import traceback
from collections.abc import Iterator
from typing import Any

import pytest
from moto import mock_aws

from quorumshift.adapters.aws.client import Client
from quorumshift.domain.errors import MissingResource, Transient
from quorumshift.servers.snaketron.postgres import Credentials, DatabaseSecret
from tests.adapters.aws.api import Api, make_client_error
from tests.adapters.aws.loopback import get_shared_session

pytestmark = pytest.mark.extended

NAME = "snaketron/database"
RDS_SECRET = {
    "engine": "postgres",
    "host": "db.example.com",
    "port": 5432,
    "username": "snaketron",
    "password": "hunter2",
    "dbname": "snaketron",
}
EXPECTED_CREDENTIALS = Credentials("db.example.com", 5432, "snaketron", "hunter2", "snaketron")


@pytest.fixture
def secrets() -> Iterator[Any]:
    with mock_aws():
        yield Client(
            lambda: get_shared_session().create_client("secretsmanager", region_name="us-east-1")
        )


@pytest.mark.parametrize("port", [5432, "5432"])
def test_secret_in_rds_format_is_read_by_name_or_arn(secrets: Any, port: int | str) -> None:
    made = secrets.create_secret(Name=NAME, SecretString=json.dumps({**RDS_SECRET, "port": port}))
    assert DatabaseSecret(secrets, NAME)() == EXPECTED_CREDENTIALS
    assert DatabaseSecret(secrets, made["ARN"])() == EXPECTED_CREDENTIALS


def test_next_read_returns_a_rotated_password(secrets: Any) -> None:
    secrets.create_secret(Name=NAME, SecretString=json.dumps(RDS_SECRET))
    secret = DatabaseSecret(secrets, NAME)
    before = secret()
    rotated = json.dumps({**RDS_SECRET, "password": "hunter3"})
    secrets.put_secret_value(SecretId=NAME, SecretString=rotated)
    after = secret()
    assert (before.password, after.password) == ("hunter2", "hunter3")
    assert before != after


def test_str_and_repr_of_credentials_omit_the_password() -> None:
    assert "hunter2" not in f"{EXPECTED_CREDENTIALS} {EXPECTED_CREDENTIALS!r}"


def omit_keys(*keys: str) -> dict[str, Any]:
    return {key: value for key, value in RDS_SECRET.items() if key not in keys}


@pytest.mark.parametrize(
    ("written", "said"),
    [
        (
            omit_keys("port"),
            r"is missing port; .* JSON object with the keys host, port, username, pass",
        ),
        (omit_keys("username", "password"), r"is missing username, password; "),
        (
            omit_keys("host", "port", "dbname"),
            r"is missing host, port, dbname; .*RDS-managed secrets",
        ),
        ({**RDS_SECRET, "host": ""}, "is missing host; "),
        ({**RDS_SECRET, "dbname": None}, "is missing dbname; "),
        ({**RDS_SECRET, "port": "hunter2"}, "has a port that is not a number from 1 to 65535"),
        ({**RDS_SECRET, "port": 0}, "has a port that is not a number"),
        ({**RDS_SECRET, "port": 70000}, "has a port that is not a number"),
        ({**RDS_SECRET, "port": "５４３２"}, "has a port that is not a number"),
        ({**RDS_SECRET, "port": True}, "has a port that is not a number"),
        ({**RDS_SECRET, "password": {"of": "hunter2"}}, "has a non-string value for password"),
        (["hunter2"], "is not a JSON object"),
        ("hunter2", "is not a JSON object"),
    ],
)
def test_invalid_secret_is_explained_without_revealing_its_values(
    secrets: Any, written: Any, said: str
) -> None:
    secrets.create_secret(Name=NAME, SecretString=json.dumps(written))
    with pytest.raises(MissingResource, match=said) as caught:
        DatabaseSecret(secrets, NAME)()
    assert f"the database secret {NAME} " in str(caught.value)
    assert "hunter2" not in "".join(traceback.format_exception(caught.value))


@pytest.mark.parametrize("content", [{"SecretString": "password=hunter2"}, {"SecretBinary": b"x"}])
def test_non_json_secret_is_rejected_without_revealing_its_content(
    secrets: Any, content: dict[str, Any]
) -> None:
    secrets.create_secret(Name=NAME, **content)
    with pytest.raises(
        MissingResource, match="is not a JSON object; store a JSON object with"
    ) as caught:
        DatabaseSecret(secrets, NAME)()
    assert caught.value.__context__ is None or "hunter2" not in repr(vars(caught.value.__context__))
    assert "hunter2" not in "".join(traceback.format_exception(caught.value))


def test_missing_secret_error_mentions_the_configuration_key(secrets: Any) -> None:
    with pytest.raises(
        MissingResource,
        match=rf"{NAME} cannot be read \(ResourceNotFoundException: .*database\.sec",
    ):
        DatabaseSecret(secrets, NAME)()


def test_access_denied_error_suggests_checking_the_lambda_functions_permissions() -> None:
    api = Api("secretsmanager", get_secret_value=make_client_error("AccessDeniedException"))
    with pytest.raises(
        MissingResource, match=r"AccessDeniedException.*functions have permission to read it"
    ):
        DatabaseSecret(api, NAME)()
    assert api.asked("get_secret_value") == [{"SecretId": NAME}]


def test_secrets_manager_internal_error_is_transient() -> None:
    api = Api(
        "secretsmanager", get_secret_value=make_client_error("InternalServiceError", status=500)
    )
    with pytest.raises(Transient):
        DatabaseSecret(Client(lambda: api), NAME)()

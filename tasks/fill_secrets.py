"""Handles the CloudFormation custom resource that fills the secrets of ``raft.secure``."""

import contextlib
import json
from collections.abc import Callable, Iterator
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws import custom_resource
from quorumshift.adapters.aws.client import aws_error_code
from tasks.wiring import answers_ping, client, retry_budget

_FIRST_VERSION = "00000000-0000-4000-8000-000000000001"
_CERTIFIED_VERSION = "00000000-0000-4000-8000-000000000002"
"""Secrets Manager refuses a second value for a version ID. So if Lambda runs this function twice at
once, only one run stores its value."""


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Give each secret a value unless it has one, and likewise a client certificate, which the
    secrets of 0.11.0 lack. CloudFormation never sees the values.

    It gets a response even after an error, because it would otherwise keep waiting.
    """
    failure = ""
    try:
        if event["RequestType"] != "Delete":
            retry_budget(context).call(lambda: _fill_secrets(event["ResourceProperties"]))
    except Exception as error:  # noqa: BLE001 # it becomes the reason in the stack's events
        failure = f"Cannot create the cluster's certificate authority and passwords: {error}"
    custom_resource.send_response(event, failure)
    return {}


def _fill_secrets(properties: dict[str, str]) -> None:
    from quorumshift.adapters import new_secrets

    admin_arn, client_arn = properties["AdminSecret"], properties["ClientSecret"]
    certifies = "Certificates" in properties
    admin = _read_or_fill(
        admin_arn, lambda: new_secrets.build_admin_secret(has_certificate=certifies)
    )
    application = _read_or_fill(
        client_arn, lambda: new_secrets.build_client_secret(properties["Endpoint"], admin)
    )
    for arn, secret in ((admin_arn, admin), (client_arn, application)):
        if certifies and "username" in secret and "certificate" not in secret:
            _store(arn, new_secrets.add_certificate(secret, admin), _CERTIFIED_VERSION)


def _read_or_fill(arn: str, build: Callable[[], dict[str, str]]) -> dict[str, str]:
    with _ignore("ResourceNotFoundException"):  # the secret has no value yet
        return _read(arn)
    value = build()
    return value if _store(arn, value, _FIRST_VERSION) else _read(arn)


def _read(arn: str) -> dict[str, str]:
    return dict(json.loads(client("secretsmanager").get_secret_value(SecretId=arn)["SecretString"]))


def _store(arn: str, value: dict[str, str], version: str) -> bool:
    """Return ``False`` if the secret already has this version."""
    with _ignore("ResourceExistsException"):
        client("secretsmanager").put_secret_value(
            SecretId=arn, SecretString=json.dumps(value), ClientRequestToken=version
        )
        return True
    return False


@contextlib.contextmanager
def _ignore(code: str) -> Iterator[None]:
    try:
        yield
    except ClientError as error:
        if aws_error_code(error) != code:
            raise

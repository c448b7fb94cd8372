"""Handles the CloudFormation custom resource that fills the secrets of ``raft.secure``."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Iterator
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws import custom_resource
from quorumshift.adapters.aws.client import aws_error_code
from tasks.wiring import answers_ping, client, retry_budget

_FIRST_VERSION = "00000000-0000-4000-8000-000000000001"
"""Secrets Manager refuses a second value for a version ID. So if Lambda runs this function twice at
once, only one run stores its value."""


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Give each secret a value unless it has one. CloudFormation never sees the values.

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
    from quorumshift.adapters.new_secrets import build_admin_secret, build_client_secret

    admin = _read_or_fill(properties["AdminSecret"], build_admin_secret)
    _read_or_fill(
        properties["ClientSecret"],
        lambda: build_client_secret(properties["Endpoint"], json.loads(admin)["ca"]),
    )


def _read_or_fill(arn: str, build: Callable[[], dict[str, str]]) -> str:
    secrets = client("secretsmanager")
    with _ignore("ResourceNotFoundException"):  # the secret has no value yet
        return str(secrets.get_secret_value(SecretId=arn)["SecretString"])
    with _ignore("ResourceExistsException"):
        value = json.dumps(build())
        secrets.put_secret_value(
            SecretId=arn, SecretString=value, ClientRequestToken=_FIRST_VERSION
        )
        return value
    return str(secrets.get_secret_value(SecretId=arn)["SecretString"])


@contextlib.contextmanager
def _ignore(code: str) -> Iterator[None]:
    try:
        yield
    except ClientError as error:
        if aws_error_code(error) != code:
            raise

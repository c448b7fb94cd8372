"""Reads secrets from Secrets Manager. Errors never quote them."""

import contextlib
import json
from dataclasses import replace
from typing import Any, NoReturn
from urllib.parse import urlsplit

from botocore.exceptions import ClientError

from quorumshift.adapters.access import SECRET_CONTENT, NodeCredentials, read_credentials
from quorumshift.adapters.aws.client import aws_error_code, aws_error_message
from quorumshift.domain.errors import MissingResource


class JsonSecret:
    """A secret that holds a JSON object. Raises ``MissingResource`` if it cannot be used."""

    def __init__(
        self, secretsmanager: Any, name: str, *, whose: str, key: str, content: str
    ) -> None:
        """``name`` is the secret's name or ARN. The keyword arguments are for error messages.

        ``whose``: a label, such as ``the database's secret``.
        ``key``: the setting in ``quorumshift.toml`` that refers to the secret.
        ``content``: what the secret should contain.
        """
        self._secretsmanager = secretsmanager
        self._called = f"{whose} {name}"
        self._name = name
        self._key = key
        self.content = content

    def read(self, **version: str) -> dict[str, Any]:
        """Read the secret's current value, or the version that ``VersionStage=…`` selects."""
        try:
            response = self._secretsmanager.get_secret_value(SecretId=self._name, **version)
        except ClientError as error:
            self.refuse(
                f"cannot be read ({aws_error_code(error)}: {aws_error_message(error)})",
                f"check that the secret in {self._key} exists and that the Lambda functions have "
                "permission to read it",
            )
        try:
            values = json.loads(response.get("SecretString") or "")
        except ValueError:
            values = None  # the error would quote the secret
        if not isinstance(values, dict):
            self.refuse("is not a JSON object", f"store a JSON object with {self.content}")
        return values

    def text(self, values: dict[str, Any], key: str) -> str:
        """Return one value of the secret, which must be a string."""
        value = values[key]
        if not isinstance(value, str):
            self.refuse(f"has a non-string value for {key}", "put the value in quotes")
        return value

    def refuse(self, problem: str, advice: str) -> NoReturn:
        """Raise ``MissingResource`` with the secret's problem and its remedy."""
        raise MissingResource(f"{self._called} {problem}; {advice}") from None


class NodeSecret:
    """Reads the nodes' ``NodeCredentials`` from a JSON secret (its name or ARN), anew at each
    call."""

    def __init__(self, secretsmanager: Any, name: str) -> None:
        self._secret = JsonSecret(
            secretsmanager,
            name,
            whose="the node credentials secret",
            key="raft.secret",
            content=SECRET_CONTENT,
        )

    def __call__(self) -> NodeCredentials:
        """Read the current credentials, and the previous version if it differs. Raises
        ``MissingResource``."""
        secret = self._secret
        current = read_credentials(secret.read(), secret.refuse)
        with contextlib.suppress(MissingResource):  # there is none, or it cannot be used
            previous = read_credentials(secret.read(VersionStage="AWSPREVIOUS"), secret.refuse)
            return current if previous == current else replace(current, previous=previous)
        return current


class WebhookSecret:
    """Reads a Slack webhook's URL, the whole text of a secret (its name or ARN), anew at each
    call."""

    def __init__(self, secretsmanager: Any, name: str) -> None:
        self._secretsmanager = secretsmanager
        self._name = name

    def __call__(self) -> str:
        """The URL. Raises ``MissingResource`` if it cannot be read or is not a URL; the error never
        quotes it."""
        try:
            response = self._secretsmanager.get_secret_value(SecretId=self._name)
        except ClientError as error:
            self._refuse(f"cannot be read ({aws_error_code(error)}: {aws_error_message(error)})")
        text = str(response.get("SecretString") or "").strip()
        if not _is_https_url(text):
            self._refuse("does not contain an https:// URL")
        return text

    def _refuse(self, problem: str) -> NoReturn:
        raise MissingResource(
            f"the Slack webhook secret {self._name} (notifications.slack_secret) {problem}. The "
            "secret must contain only the incoming webhook URL, as plain text, and the Slack "
            "Lambda function needs permission to read it"
        ) from None


def _is_https_url(text: str) -> bool:
    try:
        parts = urlsplit(text)
        port = parts.port
    except ValueError:
        return False
    plain = text.isascii() and text.isprintable() and " " not in text
    return plain and parts.scheme == "https" and bool(parts.hostname) and port != 0

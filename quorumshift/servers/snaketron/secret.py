"""How to connect to the service's database. Secrets Manager has it in RDS's form: a JSON object
with host, port, username, password and dbname."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from quorumshift.adapters.aws.secrets import JsonSecret

_KEYS = ("host", "port", "username", "password", "dbname")


@dataclass(frozen=True, slots=True)
class Credentials:
    """Each field is the secret's key of that name. The password is not part of the ``repr``."""

    host: str
    port: int
    username: str
    password: str = field(repr=False)
    dbname: str


class DatabaseSecret:
    """``name``: of the secret, or its ARN. Each call reads the secret again, so that a new password
    is used at once."""

    def __init__(self, secretsmanager: Any, name: str) -> None:
        self._secret = JsonSecret(
            secretsmanager,
            name,
            whose="the database's secret",
            key="database.secret",
            content=", ".join(_KEYS),
        )

    def __call__(self) -> Credentials:
        """What the secret says now. Raises ``MissingResource`` if it cannot be read or lacks a key;
        the error never quotes the secret."""
        secret = self._secret
        values = secret.read()
        missing = [key for key in _KEYS if values.get(key) in (None, "")]
        if missing:
            managed = "host" in missing and "password" not in missing
            secret.refuse(
                f"lacks {', '.join(missing)}",
                f"write a JSON object with {secret.content} into it"
                + ("; a secret that RDS manages by itself has no host" if managed else ""),
            )
        return Credentials(
            host=secret.text(values, "host"),
            port=self._port(values),
            username=secret.text(values, "username"),
            password=secret.text(values, "password"),
            dbname=secret.text(values, "dbname"),
        )

    def _port(self, values: dict[str, Any]) -> int:
        given = str(values["port"])
        if not (given.isascii() and given.isdigit() and 0 < int(given) < 65536):
            self._secret.refuse("has a port that is not a number from 1 to 65535", "RDS uses 5432")
        return int(given)

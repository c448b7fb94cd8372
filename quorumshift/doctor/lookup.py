"""One question to AWS. If it fails, the error becomes the answer, and the other questions go on."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import TypeVar

from botocore.exceptions import BotoCoreError, ClientError
from botocore.parsers import ResponseParserError

from quorumshift.adapters.aws.account import Account, one_line
from quorumshift.adapters.aws.client import Client, code, message, missing_action
from quorumshift.doctor.checks import Fact
from quorumshift.domain.errors import QuorumshiftError, Transient

T = TypeVar("T")

READ_SECONDS = 6
"""How long we wait for one answer. There are three tries, and AWS needs less than a second."""


class Clients:
    """The clients of one account, each made once. A botocore session may not make two clients at
    the same time, but several threads may use one client (boto3's guide, "Multithreading")."""

    def __init__(self, account: Account) -> None:
        self.account = account
        self._lock = threading.Lock()
        self._made: dict[str, Client] = {}

    def __call__(self, service: str) -> Client:
        """The client of one AWS service. Raises ``ObservationFailed``."""
        with self._lock:
            if service not in self._made:
                self._made[service] = self.account.client(service, READ_SECONDS)
            return self._made[service]


def look_up(ask: Callable[[], T | None], *absent: str) -> Fact[T]:
    """The result of ``ask``. ``absent``: AWS's error codes that mean that the thing does not exist.
    Any other error means that nobody can tell."""
    try:
        return Fact(ask())
    except ClientError as error:
        return _refused(error, absent)
    # ResponseParserError: a proxy answered instead of AWS; ValueError: the endpoint is not usable
    except (QuorumshiftError, BotoCoreError, ResponseParserError, ValueError) as error:
        cause = error.__cause__
        if isinstance(error, Transient) or not isinstance(cause, ClientError):
            return Fact(unknown=one_line(error))
        return _refused(cause, absent)


def _refused(error: ClientError, absent: tuple[str, ...]) -> Fact[T]:
    return Fact() if code(error) in absent else Fact(unknown=refusal(error))


def refusal(error: ClientError) -> str:
    """Why AWS refused; if a permission is missing, its action."""
    said = message(error)
    if what := missing_action(error):
        return f"not allowed: the permission {what} is missing"
    first, *_ = said.split(". ")
    return one_line(f"{error.operation_name}: {code(error)}: {first}")

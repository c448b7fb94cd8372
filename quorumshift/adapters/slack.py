"""Sends messages to people through an incoming webhook of Slack.

The webhook's URL is a secret, because everybody who has it can write to the channel. So it is never
in an error, a log or the environment.
"""

from __future__ import annotations

import http.client
import json
import re
import ssl
from collections.abc import Callable
from dataclasses import dataclass
from urllib.parse import urlsplit

from quorumshift.domain.errors import MessageRefused, Transient
from quorumshift.domain.messages.slack import as_slack
from quorumshift.ports.system import Clock

TIMEOUT = 5.0
"""Seconds for a connection, and for each part of a reply."""
RETRY_SECONDS = 30.0
"""Tries begin within this time. After it the caller has to try again."""
_LONGEST_PAUSE = 15.0
_PASSING = (429, 500, 502, 503, 504)
_WORD = re.compile(r"[a-z_]{1,60}")
"""Slack's form of an error: ``no_service``, ``invalid_payload``. No other text is repeated."""


@dataclass(frozen=True, slots=True)
class _SlackResponse:
    """What Slack answered.

    ``status``: of HTTP; 0 if there was no response.
    ``said``: Slack's word, or why there was no response.
    ``pause``: the seconds that Slack asks us to wait.
    """

    status: int
    said: str
    pause: float | None = None

    def __str__(self) -> str:
        return f"{self.status} {self.said}" if self.status else self.said


class SlackNotifier:
    """Implements ``ports.Notifier``. ``webhook``: reads the URL (``https://…``) from its secret.
    ``secret``: the secret's name, for errors."""

    def __init__(self, webhook: Callable[[], str], secret: str, clock: Clock) -> None:
        self._webhook = webhook
        self._secret = secret
        self._clock = clock
        self._url = ""

    def publish(self, subject: str, message: str) -> None:
        """Send one message. If Slack refuses it, the webhook's URL is read again, because it may
        have been replaced.

        Raises ``Transient`` if Slack did not accept the message in time, ``MessageRefused`` if it
        never will, and ``MissingResource`` without a webhook.
        """
        body = json.dumps(as_slack(subject, message)).encode()
        self._url = self._url or self._webhook()
        try:
            self._post(body)
        except MessageRefused:
            before, self._url = self._url, self._webhook()
            if before == self._url:
                raise
            self._post(body)

    def _post(self, body: bytes) -> None:
        deadline = self._clock.now() + RETRY_SECONDS
        pause = 1.0
        while True:
            response = self._send(body)
            if 200 <= response.status < 300:
                return
            if response.status and response.status not in _PASSING:
                raise MessageRefused(
                    f"Slack refused a message: {response}. If its channel or app was deleted, "
                    f"create another webhook and put its URL into the secret {self._secret}; the "
                    "next message uses it"
                )
            wait = pause if response.pause is None else response.pause
            if wait > _LONGEST_PAUSE or self._clock.now() + wait > deadline:
                raise Transient(
                    f"Slack did not accept a message: {response}. Lambda tries twice more. If "
                    f"Slack never answers, check the URL in the secret {self._secret}"
                )
            self._clock.sleep(wait)
            pause *= 2

    def _send(self, body: bytes) -> _SlackResponse:
        """Redirects are not followed and no proxy is used, because others would learn the URL."""
        where = urlsplit(self._url)
        path = f"{where.path or '/'}{'?' if where.query else ''}{where.query}"
        connection = http.client.HTTPSConnection(
            where.hostname or "",
            where.port,
            timeout=TIMEOUT,
            context=ssl.create_default_context(),
        )
        try:
            connection.request("POST", path, body, {"Content-Type": "application/json"})
            reply = connection.getresponse()
            said = reply.read(100).decode(errors="replace").strip()
        except (OSError, http.client.HTTPException) as error:
            return _SlackResponse(0, _reason(error))
        finally:
            connection.close()
        asked = reply.getheader("Retry-After") or ""
        return _SlackResponse(
            reply.status,
            said if _WORD.fullmatch(said) else http.client.responses.get(reply.status, ""),
            float(asked) if asked.isascii() and asked.isdigit() else None,
        )


def _reason(error: Exception) -> str:
    """Only the operating system's text: a library's text may contain the URL."""
    if isinstance(error, TimeoutError):
        return f"no answer within {TIMEOUT:g} s"
    words = getattr(error, "strerror", None)
    return f"{type(error).__name__}: {words}" if words else type(error).__name__

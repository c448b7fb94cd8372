"""Sends notifications through an incoming webhook of Slack.

The webhook's URL is a secret, because everybody who has it can write to the channel. So it is never
in an error, a log or the environment.
"""

import re
import ssl
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from http.client import responses

from quorumshift.adapters import http
from quorumshift.adapters.connection import CallFailed, Security
from quorumshift.domain.errors import MessageRefused, Transient
from quorumshift.domain.messages.slack import build_slack_payload
from quorumshift.ports.system import Clock

TIMEOUT = 5.0
"""Seconds for one request."""
RETRY_SECONDS = 30.0
"""No retry begins after this time. Then the caller has to try again."""
_MAX_PAUSE_SECONDS = 15.0
_RETRYABLE = (429, 500, 502, 503, 504)
_ERROR_CODE = re.compile(r"[a-z_]{1,60}")
"""Matches Slack's error codes, such as ``no_service``. No other response text is quoted."""


@dataclass(frozen=True, slots=True)
class _SlackResponse:
    """The outcome of one request to Slack.

    ``status``: the HTTP status, or 0 if there was no response.
    ``text``: Slack's error code, the HTTP status phrase, or why there was no response.
    ``pause``: the seconds that Slack asks us to wait.
    """

    status: int
    text: str
    pause: float | None = None

    def __str__(self) -> str:
        return f"{self.status} {self.text}" if self.status else self.text


class SlackNotifier:
    """Posts messages to Slack. ``webhook``: reads the URL (``https://…``) from its secret.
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
        body = build_slack_payload(subject, message)
        self._url = self._url or self._webhook()
        try:
            self._post_with_retries(body)
        except MessageRefused:
            old_url, self._url = self._url, self._webhook()
            if old_url == self._url:
                raise
            self._post_with_retries(body)

    def _post_with_retries(self, body: Mapping[str, object]) -> None:
        deadline = self._clock.now() + RETRY_SECONDS
        pause = 1.0
        while True:
            response = self._send(body)
            if response.status in http.SUCCESS:
                return
            if response.status and response.status not in _RETRYABLE:
                raise MessageRefused(
                    f"Slack rejected a message: {response}. If the channel or app was deleted, "
                    f"create a new webhook and store its URL in the secret {self._secret}. The "
                    "change takes effect with the next message"
                )
            wait = pause if response.pause is None else response.pause
            if wait > _MAX_PAUSE_SECONDS or self._clock.now() + wait > deadline:
                raise Transient(
                    f"could not post a message to Slack: {response}. Lambda retries twice. If this "
                    f"persists, check the webhook URL in the secret {self._secret}"
                )
            self._clock.sleep(wait)
            pause *= 2

    def _send(self, body: Mapping[str, object]) -> _SlackResponse:
        """Post the message, without redirects or a proxy, so that nobody else learns the URL."""
        security = Security(ssl.create_default_context())
        try:
            with http.request(*http.split_url(self._url), body, TIMEOUT, security) as reply:
                text = reply.read(100).decode(errors="replace").strip()
        except CallFailed as error:
            return _SlackResponse(0, _describe_error(error.cause))
        retry_after = reply.getheader("Retry-After") or ""
        return _SlackResponse(
            reply.status,
            text if _ERROR_CODE.fullmatch(text) else responses.get(reply.status, ""),
            float(retry_after) if retry_after.isascii() and retry_after.isdigit() else None,
        )


def _describe_error(error: Exception | None) -> str:
    """Quote only the operating system's text: a library's text may contain the URL."""
    if isinstance(error, TimeoutError):
        return f"no response within {TIMEOUT:g} s"
    os_message = getattr(error, "strerror", None)
    return f"{type(error).__name__}: {os_message}" if os_message else type(error).__name__

"""The function ``Slack`` against a server that takes webhooks, over TLS."""

from __future__ import annotations

import json
import traceback
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from quorumshift.adapters import slack as adapter
from quorumshift.domain.errors import MessageRefused, MissingResource, QuorumshiftError, Transient
from quorumshift_rehearsal.database.authority import ca_file
from tasks import slack
from tasks.wiring import wiring
from tests.adapters.aws.api import refusal
from tests.crash.scripted import Stepped
from tests.tasks.webhook import Answer, Webhooks, webhooks

HOOK, NEW = "/services/T0/B0/hunter2", "/services/T0/B1/hunter3"
SECRET, READ = "sample/slack", "secretsmanager.get_secret_value"


@pytest.fixture
def server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Webhooks]:
    monkeypatch.setenv("SSL_CERT_FILE", str(ca_file()))
    with webhooks(tmp_path) as there:
        there.answers[HOOK] = [Answer()]
        yield there


@pytest.fixture
def secret(world: Stepped, server: Webhooks) -> list[str]:
    """The values of the secret, the newest last."""
    world.configure(slack_secret=SECRET)
    holds = [server.url(HOOK)]
    world.answer(READ, lambda **_: {"SecretString": holds[-1] + "\n"})
    return holds


def post(subject: str | None = "sample: deployed", message: str = "It serves.") -> dict[str, Any]:
    said = {"Type": "Notification", "Subject": subject, "Message": message}
    return slack.handler({"Records": [{"EventSource": "aws:sns", "Sns": said}]}, None)


def fails(kind: type[QuorumshiftError], match: str) -> str:
    """The message of the error ``kind``. Neither it nor its traceback contains a part of the
    URL."""
    with pytest.raises(kind, match=match) as failed:
        post()
    whole = "".join(traceback.format_exception(failed.value))
    assert "hunter" not in whole
    assert "/services/" not in whole
    assert SECRET in str(failed.value)
    return str(failed.value)


def test_a_message_is_posted_and_the_secret_is_read_once(
    world: Stepped, server: Webhooks, secret: list[str]
) -> None:
    assert post() == {"posted": 1}
    post("sample: started", "It begins.")
    assert [(path, sent["text"]) for path, sent in server.got] == [
        (HOOK, "sample: deployed"),
        (HOOK, "sample: started"),
    ]
    assert world.asked("get_secret_value") == [{"SecretId": SECRET}]


@pytest.mark.parametrize(
    ("busy", "seconds"),
    [
        (Answer(429, "rate_limited", {"Retry-After": "7"}), 7),
        (Answer(500, "rollup_error"), 1),
        (Answer(503, "<html>"), 1),
    ],
)
def test_a_retry_waits_as_long_as_slack_asks(
    world: Stepped, server: Webhooks, secret: list[str], busy: Answer, seconds: float
) -> None:
    server.answers[HOOK] = [busy, Answer()]
    before = world.hub.now
    post()
    assert len(server.got) == 2
    assert world.hub.now - before == pytest.approx(seconds)


def test_if_slack_takes_too_long_lambda_tries_again(
    world: Stepped, server: Webhooks, secret: list[str]
) -> None:
    server.answers[HOOK] = [Answer(500, "rollup_error")]
    before = world.hub.now
    fails(Transient, "500 rollup_error")
    assert world.hub.now - before <= adapter.RETRY_SECONDS
    server.got.clear()
    server.answers[HOOK] = [Answer(429, "rate_limited", {"Retry-After": "3600"})]
    fails(Transient, "429 rate_limited")
    assert len(server.got) == 1, "an hour is not waited for"


def test_a_deleted_webhook_is_read_again_and_then_reported(
    world: Stepped, server: Webhooks, secret: list[str]
) -> None:
    server.answers[HOOK] = [Answer(404, "no_service")]
    fails(MessageRefused, "404 no_service")
    assert len(server.got) == 1
    assert len(world.asked("get_secret_value")) == 2


def test_a_webhook_that_was_replaced_is_picked_up(server: Webhooks, secret: list[str]) -> None:
    post()
    server.answers = {HOOK: [Answer(410, "channel_is_archived")], NEW: [Answer()]}
    secret.append(server.url(NEW))
    post()
    post()
    assert [path for path, _ in server.got] == [HOOK, HOOK, NEW, NEW]


def test_redirects_are_not_followed(server: Webhooks, secret: list[str]) -> None:
    server.answers = {HOOK: [Answer(302, "", {"Location": server.url(NEW)})], NEW: [Answer()]}
    fails(MessageRefused, "302 Found")
    assert [path for path, _ in server.got] == [HOOK]


def test_only_known_answers_of_slack_are_quoted(server: Webhooks, secret: list[str]) -> None:
    server.answers[HOOK] = [Answer(403, f"no {server.url(HOOK)}")]
    fails(MessageRefused, "403 Forbidden")


def test_a_server_that_hangs_is_given_up(
    server: Webhooks, secret: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(adapter, "TIMEOUT", 0.2)
    monkeypatch.setattr(adapter, "RETRY_SECONDS", 1.0)
    server.answers[HOOK] = [Answer(seconds=60)]
    fails(Transient, r"no response within 0\.2 s")


def test_an_unreachable_or_untrusted_server_is_reported(
    server: Webhooks, secret: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(adapter, "RETRY_SECONDS", 0.0)
    monkeypatch.delenv("SSL_CERT_FILE")
    fails(Transient, "CERTIFICATE_VERIFY_FAILED")
    secret.append(f"https://127.0.0.1:1{HOOK}")
    wiring.cache_clear()
    fails(Transient, "Connection refused")
    assert not server.got


@pytest.mark.parametrize(
    "holds",
    [
        "",
        "http://127.0.0.1/services/hunter2",
        json.dumps({"url": "https://127.0.0.1/services/hunter2"}),
        "https://127.0.0.1:x/services/hunter2",
        "https:///services/hunter2",
        "https://127.0.0.1/services/hunter2 and more",
    ],
)
def test_a_wrong_secret_is_reported_with_what_belongs_there(secret: list[str], holds: str) -> None:
    secret.append(holds)
    fails(MissingResource, "https://")


def test_an_unreadable_secret_is_reported(world: Stepped, secret: list[str]) -> None:
    world.answer(READ, refusal("ResourceNotFoundException"))
    fails(MissingResource, "ResourceNotFoundException")


def test_without_a_subject_the_first_line_is_the_title(server: Webhooks, secret: list[str]) -> None:
    post(None)
    assert [sent["text"] for _, sent in server.got] == ["It serves."]

"""Tests that the ``Slack`` function forwards SNS notifications, using a fake TLS webhook server.

``server.answers`` lists each path's responses in order. ``Answer()`` is a success.
"""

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
from tests.adapters.aws.api import make_client_error
from tests.crash.scripted import Stepped
from tests.tasks.webhook import Answer, Webhooks, serve_webhooks

WEBHOOK, NEW_WEBHOOK = "/services/T0/B0/hunter2", "/services/T0/BLUE_1/hunter3"
SECRET, READ_SECRET = "sample/slack", "secretsmanager.get_secret_value"


@pytest.fixture
def server(world: Stepped, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Webhooks]:
    """``world`` restores the environment that it found, so it must be set up first."""
    monkeypatch.setenv("SSL_CERT_FILE", str(ca_file()))
    with serve_webhooks(tmp_path) as fake_slack:
        fake_slack.answers[WEBHOOK] = [Answer()]
        yield fake_slack


@pytest.fixture
def secret_versions(world: Stepped, server: Webhooks) -> list[str]:
    """The values of the secret, the newest last."""
    world.configure(slack_secret=SECRET)
    versions = [server.url(WEBHOOK)]
    world.answer(READ_SECRET, lambda **_: {"SecretString": versions[-1] + "\n"})
    return versions


def post_notification(
    subject: str | None = "sample: deployed", message: str = "It serves."
) -> dict[str, Any]:
    notification = {"Type": "Notification", "Subject": subject, "Message": message}
    return slack.handler({"Records": [{"EventSource": "aws:sns", "Sns": notification}]}, None)


def assert_post_fails(error_type: type[QuorumshiftError], match: str) -> str:
    """Check that posting raises an error that names the secret, but doesn't reveal the URL."""
    with pytest.raises(error_type, match=match) as failed:
        post_notification()
    full_traceback = "".join(traceback.format_exception(failed.value))
    assert "hunter" not in full_traceback
    assert "/services/" not in full_traceback
    assert SECRET in str(failed.value)
    return str(failed.value)


def test_two_notifications_are_posted_with_one_read_of_the_secret(
    world: Stepped, server: Webhooks, secret_versions: list[str]
) -> None:
    assert post_notification() == {"posted": 1}
    post_notification("sample: started", "It begins.")
    assert [(path, sent["text"]) for path, sent in server.received] == [
        (WEBHOOK, "sample: deployed"),
        (WEBHOOK, "sample: started"),
    ]
    assert world.list_calls("get_secret_value") == [{"SecretId": SECRET}]


@pytest.mark.parametrize(
    ("first_response", "seconds"),
    [
        (Answer(429, "rate_limited", {"Retry-After": "7"}), 7),
        (Answer(500, "rollup_error"), 1),
        (Answer(503, "<html>"), 1),
    ],
)
def test_a_retry_waits_for_the_retry_after_header_or_else_one_second(
    world: Stepped,
    server: Webhooks,
    secret_versions: list[str],
    first_response: Answer,
    seconds: float,
) -> None:
    server.answers[WEBHOOK] = [first_response, Answer()]
    before = world.now
    post_notification()
    assert len(server.received) == 2
    assert world.now - before == pytest.approx(seconds)


def test_a_long_slack_outage_raises_a_transient_error_so_that_lambda_retries(
    world: Stepped, server: Webhooks, secret_versions: list[str]
) -> None:
    server.answers[WEBHOOK] = [Answer(500, "rollup_error")]
    before = world.now
    assert_post_fails(Transient, "500 rollup_error")
    assert world.now - before <= adapter.RETRY_SECONDS
    server.received.clear()
    server.answers[WEBHOOK] = [Answer(429, "rate_limited", {"Retry-After": "3600"})]
    assert_post_fails(Transient, "429 rate_limited")
    assert len(server.received) == 1, "an hour is not waited for"


def test_a_deleted_webhook_fails_after_the_secret_is_checked_for_a_new_url(
    world: Stepped, server: Webhooks, secret_versions: list[str]
) -> None:
    server.answers[WEBHOOK] = [Answer(404, "no_service")]
    assert_post_fails(MessageRefused, "404 no_service")
    assert len(server.received) == 1
    assert len(world.list_calls("get_secret_value")) == 2


def test_a_new_url_in_the_secret_is_used_once_the_old_webhook_stops_working(
    server: Webhooks, secret_versions: list[str]
) -> None:
    post_notification()
    server.answers = {WEBHOOK: [Answer(410, "channel_is_archived")], NEW_WEBHOOK: [Answer()]}
    secret_versions.append(server.url(NEW_WEBHOOK))
    post_notification()
    post_notification()
    assert [path for path, _ in server.received] == [WEBHOOK, WEBHOOK, NEW_WEBHOOK, NEW_WEBHOOK]


def test_redirects_are_not_followed(server: Webhooks, secret_versions: list[str]) -> None:
    server.answers = {
        WEBHOOK: [Answer(302, "", {"Location": server.url(NEW_WEBHOOK)})],
        NEW_WEBHOOK: [Answer()],
    }
    assert_post_fails(MessageRefused, "302 Found")
    assert [path for path, _ in server.received] == [WEBHOOK]


def test_an_unknown_response_body_is_left_out_of_the_error_because_it_may_contain_the_url(
    server: Webhooks, secret_versions: list[str]
) -> None:
    server.answers[WEBHOOK] = [Answer(403, f"no {server.url(WEBHOOK)}")]
    assert_post_fails(MessageRefused, "403 Forbidden")


def test_a_post_to_a_hanging_server_times_out(
    server: Webhooks, secret_versions: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(adapter, "TIMEOUT", 0.2)
    monkeypatch.setattr(adapter, "RETRY_SECONDS", 1.0)
    server.answers[WEBHOOK] = [Answer(seconds=60)]
    assert_post_fails(Transient, r"no response within 0\.2 s")


def test_an_unreachable_or_untrusted_server_is_reported(
    server: Webhooks, secret_versions: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(adapter, "RETRY_SECONDS", 0.0)
    monkeypatch.delenv("SSL_CERT_FILE")
    assert_post_fails(Transient, "CERTIFICATE_VERIFY_FAILED")
    secret_versions.append(f"https://127.0.0.1:1{WEBHOOK}")
    wiring.cache_clear()
    assert_post_fails(Transient, "Connection refused")
    assert not server.received


@pytest.mark.parametrize(
    "value",
    [
        "",
        "http://127.0.0.1/services/hunter2",
        json.dumps({"url": "https://127.0.0.1/services/hunter2"}),
        "https://127.0.0.1:x/services/hunter2",
        "https:///services/hunter2",
        "https://127.0.0.1/services/hunter2 and more",
    ],
)
def test_a_malformed_webhook_secret_fails_with_an_error_that_asks_for_an_https_url(
    secret_versions: list[str], value: str
) -> None:
    secret_versions.append(value)
    assert_post_fails(MissingResource, "https://")


def test_an_unreadable_secret_is_reported(world: Stepped, secret_versions: list[str]) -> None:
    world.answer(READ_SECRET, make_client_error("ResourceNotFoundException"))
    assert_post_fails(MissingResource, "ResourceNotFoundException")


def test_a_notification_without_a_subject_uses_its_first_line_as_the_title(
    server: Webhooks, secret_versions: list[str]
) -> None:
    post_notification(subject=None, message="It serves.")
    assert [sent["text"] for _, sent in server.received] == ["It serves."]

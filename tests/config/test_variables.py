"""Tests that secrets are rejected in the plain-text variables of ``[service.environment]``."""

from typing import Any

import pytest

from quorumshift.config import load
from quorumshift.config.service import looks_secret
from tests.config.files import MINIMAL_TOML, load_expecting_error


@pytest.mark.parametrize("value", ["postgres://snake:hush@db/game", "redis://:hush@cache:6379"])
def test_a_url_with_a_password_is_rejected_without_printing_the_password(
    write: Any, value: str
) -> None:
    text = f'{MINIMAL_TOML}[service.environment]\nDATABASE_URL = "{value}"\n'
    message = load_expecting_error(write(text))
    assert "service.environment.DATABASE_URL contains a URL with a password" in message
    assert "hush" not in message


@pytest.mark.parametrize("name", ["DB_PASSWD", "DB_PWD", "JWT_SECRET", "AWS_ACCESS_KEY_ID"])
def test_secrets_are_refused_among_plain_variables(write: Any, name: str) -> None:
    path = write(MINIMAL_TOML + f'[service.environment]\n{name} = "hunter2"\n')
    message = load_expecting_error(path)
    assert f"service.environment.{name}" in message
    assert "[service.secrets], [adopt.secrets] or [database.environment]" in message
    assert "hunter2" not in message


def test_a_variable_is_plain_or_secret_not_both(write: Any) -> None:
    path = write(MINIMAL_TOML + 'environment = { A = "" }\nsecrets = { A = "a-secret" }\n')
    assert "also set in [service.secrets]" in load_expecting_error(path)


def test_not_secret_allows_a_variable_whose_name_looks_like_a_secret(write) -> None:
    text = MINIMAL_TOML + 'not_secret = ["PAGE_TOKEN"]\nenvironment = { PAGE_TOKEN = "next" }\n'
    assert load(write(text)).service.environment == {"PAGE_TOKEN": "next"}


@pytest.mark.parametrize(
    ("name", "value", "secret"),
    [
        ("db_pass", "", True),
        ("TOKEN", "", True),
        ("ETCD_INITIAL_CLUSTER_TOKEN", "orders-prod", False),
        ("REQUIRE_TOKEN", "True", False),
        ("DB_PASSWORD", "november", True),  # only starts like the boolean "no"
        ("DB_SECRET", "arn:aws:secretsmanager:eu-west-1:123456789012:secret:db-a1b2c3", False),
        ("GOOGLE_APPLICATION_CREDENTIALS", "/etc/google.json", False),
        ("API_KEY", "/9j+4AAQ/Sk", True),  # base64, not a file path
        ("BYPASS", "", False),
        ("TOKEN_SECONDS", "60", False),
        ("DB", "postgres://ada:word@db/orders", True),
        ("HOME_URL", "https://db:5432/a@b:c", False),
        ("DB", "postgres://ada@db:5432/orders", False),
    ],
)
def test_secrets_are_detected_by_the_last_word_of_the_name_or_a_password_in_a_url(
    name: str, value: str, secret: bool
) -> None:
    """Booleans, ARNs, file paths and etcd's cluster token are exceptions."""
    assert looks_secret(name, value) is secret

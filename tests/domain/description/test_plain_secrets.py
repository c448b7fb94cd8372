"""Which plain variables look like secrets."""

from __future__ import annotations

import pytest

from quorumshift.config.variables import looks_secret


@pytest.mark.parametrize(
    ("name", "value", "secret"),
    [
        ("db_pass", "", True),
        ("TOKEN", "", True),
        ("ETCD_INITIAL_CLUSTER_TOKEN", "orders-prod", False),
        ("REQUIRE_TOKEN", "True", False),
        ("DB_PASSWORD", "november", True),
        ("DB_SECRET", "arn:aws:secretsmanager:eu-west-1:123456789012:secret:db-a1b2c3", False),
        ("GOOGLE_APPLICATION_CREDENTIALS", "/etc/google.json", False),
        ("API_KEY", "/9j+4AAQ/Sk", True),
        ("BYPASS", "", False),
        ("TOKEN_SECONDS", "60", False),
        ("DB", "postgres://ada:word@db/orders", True),
        ("DB", "postgres://ada@db:5432/orders", False),
    ],
)
def test_the_last_word_of_a_name_or_a_password_in_a_url_tells(
    name: str, value: str, secret: bool
) -> None:
    assert looks_secret(name, value) is secret

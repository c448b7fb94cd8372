"""Which plain variables look like secrets."""

from __future__ import annotations

import pytest

from quorumshift.domain.description.plain_secrets import looks_secret


@pytest.mark.parametrize(
    ("name", "value", "secret"),
    [
        ("db_pass", "", True),
        ("TOKEN", "", True),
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

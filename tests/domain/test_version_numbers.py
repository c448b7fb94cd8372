"""Tests parsing and comparing version numbers."""

import pytest

from quorumshift.domain.releases import is_too_old
from quorumshift.domain.version_numbers import parse_version


@pytest.mark.parametrize(
    ("text", "version"),
    [
        ("0.10.0", (0, 10, 0)),
        ("v1.21.4+ent", (1, 21, 4)),
        ("2.10-alpine", (2, 10)),
        ("3", ()),
        ("1.2.3.4", ()),
        ("latest", ()),
        pytest.param(f"1.{'9' * 5000}", (), id="too many digits"),
    ],
)
def test_a_version_has_two_or_three_numbers(text, version):
    assert parse_version(text) == version


@pytest.mark.parametrize(
    ("version", "is_old"), [("0.9.0", True), ("0.10.0", False), ("1.0.0", False), ("", False)]
)
def test_only_a_known_earlier_version_is_too_old(version, is_old):
    assert is_too_old(version, "0.10.0") is is_old

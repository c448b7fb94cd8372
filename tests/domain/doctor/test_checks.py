"""A fact has a value, is absent, or is not known."""

from __future__ import annotations

import pytest

from quorumshift.doctor.checks import Checklist, listed
from quorumshift.doctor.diagnose import Fact
from tests.domain.doctor.pages import DENIED


def test_a_fact_without_a_value_says_why() -> None:
    for fact, why in ((Fact(), "there is no such thing"), (DENIED, DENIED.unknown)):
        with pytest.raises(ValueError, match=f"^{why}$"):
            _ = fact.there


def test_what_is_absent_is_wrong_unless_it_need_not_exist_yet() -> None:
    checks = Checklist("group")
    assert checks.value(Fact(7), "early", "gone", "make it", "later") == 7
    checks.value(Fact(), "not due", "gone", "make it", "later")
    checks.value(Fact(), "due", "gone", "make it")
    assert [(one.name, one.state, one.seen, one.fix) for one in checks.group().checks] == [
        ("not due", "skip", "later", ""),
        ("due", "ng", "gone", "make it"),
    ]


def test_a_list_is_sorted_and_names_each_once() -> None:
    assert listed("hgfedcbaa") == "a, b, c, d, e, f, g, h"

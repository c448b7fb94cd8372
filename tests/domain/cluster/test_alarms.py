"""Tests how a server's own alarms are classified and explained, starting from etcd's responses."""

import pytest

from quorumshift.domain.cluster.degraded import explain_rejected_writes
from tests.domain.cluster.alarmed import CORRUPT, NOSPACE, observe_with_errors


def test_a_cluster_without_an_alarm_needs_no_explanation():
    assert explain_rejected_writes(observe_with_errors()) == ""


@pytest.mark.parametrize("errors", [(NOSPACE,), (NOSPACE, "memberID:8  alarm:NOSPACE")])
def test_a_full_database_is_explained_with_the_manual_section(errors):
    text = explain_rejected_writes(observe_with_errors(*errors))
    assert "`quorumshift manual recovery#the-database-is-full`" in text


@pytest.mark.parametrize(
    "errors",
    [(CORRUPT,), (CORRUPT, NOSPACE), ("alarm:NOSPACE_SOON",), ("no alarm NOSPACE was raised",)],
)
def test_any_other_alarm_is_not_explained_as_a_full_database(errors):
    text = explain_rejected_writes(observe_with_errors(*errors))
    assert "rejecting some writes" in text
    assert "the-database-is-full" not in text

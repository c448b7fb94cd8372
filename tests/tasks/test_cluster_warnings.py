"""Tests the warning about a database that is filling up, with the real handlers of both modes."""

import pytest

from quorumshift.domain.cluster.warnings import DatabaseUsage, warn_of_low_space
from tests.crash.database_usage import GIB
from tests.crash.database_usage import percents as percents


@pytest.mark.parametrize("world", ["codedeploy"], indirect=True)
def test_the_fullest_database_is_reported_once_a_day_and_as_it_grows(world, percents):
    def count_alerts(percent, after=600):
        percents[1] = percent
        world.sleep(after)
        world.call("Keep")
        return sum("of its quota" in text for text in world.messages)

    assert [count_alerts(percent) for percent in (79, 80, 89, 90, 95, 99)] == [0, 1, 1, 2, 3, 3]
    assert count_alerts(99, after=86_400) == 4


def test_a_quota_is_never_raised_beyond_what_etcd_recommends():
    def advise(size, quota):
        return warn_of_low_space([DatabaseUsage("10.0.0.1", size, quota)], "")[0].fix

    assert f'"{8 * GIB}"' in advise(5 * GIB, 6 * GIB)
    assert advise(7 * GIB, 8 * GIB).startswith("delete data")


def test_a_database_that_is_already_full_gets_the_advice_for_that():
    (warning,) = warn_of_low_space([DatabaseUsage("10.0.0.1", GIB, GIB)], "disarm the alarm")
    assert (warning.code, warning.fix) == ("database-full", "disarm the alarm")

"""Tests that services in different subnets get the same edit hash for the same change of settings.

Services with the same edit hash share a bake.
"""

from dataclasses import replace

import pytest

from tests.guard.situations import service, with_deployment


def network(subnet, *groups):
    settings = {"subnets": [subnet], "securityGroups": list(groups)}
    return {"networkConfiguration": {"awsvpcConfiguration": settings}}


def before(setup):
    return with_deployment(service("good0"), "good0", **setup)


def edit_hash(stored, setup):
    after = with_deployment(service("good0 good1 > good1"), "good1", **setup)
    return after.edit_hash(stored, after.version)


IN_A, IN_B = before(network("a", "sg-1")), before(network("b", "sg-1"))


@pytest.mark.parametrize(
    ("for_b", "is_same"),
    [
        (network("b", "sg-1", "sg-2"), True),
        (network("b", "sg-1", "sg-3"), False),
        (network("c", "sg-1", "sg-2"), False),
        ({**network("b", "sg-1", "sg-2"), "platformVersion": "1.4.0"}, False),
    ],
)
def test_only_the_changed_settings_identify_an_edit(for_b, is_same):
    in_a = edit_hash(IN_A.version, network("a", "sg-1", "sg-2"))
    assert in_a
    assert (edit_hash(IN_B.version, for_b) == in_a) is is_same


def test_removing_a_setting_is_an_edit():
    old = before({**network("a", "sg-1"), "volumeConfigurations": [{"name": "data"}]})
    assert edit_hash(old.version, network("a", "sg-1"))


def test_a_version_stored_by_an_earlier_release_is_compared_whole_until_it_is_read_again():
    in_a, in_b = (replace(one.version, setup_hashes="") for one in (IN_A, IN_B))
    assert edit_hash(in_a, network("a", "sg-2")) != edit_hash(in_b, network("b", "sg-2"))
    assert IN_A.refresh_fingerprints(in_a) == IN_A.version
    assert IN_A.refresh_fingerprints(in_b) == in_b

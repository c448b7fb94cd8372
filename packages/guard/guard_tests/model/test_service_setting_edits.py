"""Tests that services in different subnets get the same edit hash for the same change of settings.

Services with the same edit hash share a bake.
"""

from dataclasses import replace

import pytest

from guard_tests.situations import service, with_deployment


def build_network_settings(subnet, *groups):
    settings = {"subnets": [subnet], "securityGroups": list(groups)}
    return {"networkConfiguration": {"awsvpcConfiguration": settings}}


def build_old_service(setup):
    return with_deployment(service("good0"), "good0", **setup)


def hash_edit(stored, setup):
    after = with_deployment(service("good0 good1 > good1"), "good1", **setup)
    return after.edit_hash(stored, after.version)


IN_A, IN_B = (
    build_old_service(build_network_settings("a", "sg-1")),
    build_old_service(build_network_settings("b", "sg-1")),
)


@pytest.mark.parametrize(
    ("for_b", "is_same"),
    [
        (build_network_settings("b", "sg-1", "sg-2"), True),
        (build_network_settings("b", "sg-1", "sg-3"), False),
        (build_network_settings("c", "sg-1", "sg-2"), False),
        ({**build_network_settings("b", "sg-1", "sg-2"), "platformVersion": "1.4.0"}, False),
    ],
)
def test_only_the_changed_settings_identify_an_edit(for_b, is_same):
    in_a = hash_edit(IN_A.version, build_network_settings("a", "sg-1", "sg-2"))
    assert in_a
    assert (hash_edit(IN_B.version, for_b) == in_a) is is_same


def test_removing_a_setting_is_an_edit():
    old = build_old_service(
        {**build_network_settings("a", "sg-1"), "volumeConfigurations": [{"name": "data"}]}
    )
    assert hash_edit(old.version, build_network_settings("a", "sg-1"))


def test_a_version_stored_by_an_earlier_release_is_compared_whole_until_it_is_read_again():
    in_a, in_b = (replace(one.version, setup_hashes="") for one in (IN_A, IN_B))
    assert hash_edit(in_a, build_network_settings("a", "sg-2")) != hash_edit(
        in_b, build_network_settings("b", "sg-2")
    )
    assert IN_A.refresh_fingerprints(in_a) == IN_A.version
    assert IN_A.refresh_fingerprints(in_b) == in_b

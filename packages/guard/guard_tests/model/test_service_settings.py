"""Tests how an ECS service's settings (its *setup*) are stored, compared and rolled back.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.

``good``, ``new`` and ``tuned`` are the revisions ``arn/app:1``, ``arn/app:2`` and ``arn/app:8``.
"""

import json
from dataclasses import replace

import pytest

from guard_tests.decisions.change.sample_states import build_guard_state
from guard_tests.situations import build_record, service, version, with_deployment
from quorumshift_guard.model import service_settings
from quorumshift_guard.model.state import EarlierVersion, GuardState

OLD, NEW = {"platformVersion": "1.3.0"}, {"platformVersion": "1.4.0"}
CONNECT = "serviceConnectConfiguration"
BEFORE = with_deployment(service("good0"), "good0", **OLD)
AFTER = with_deployment(service("good0 good1 > good1"), "good1", **NEW)


def test_a_setup_is_stored_in_order_and_without_its_empty_parts():
    described = {**OLD, "loadBalancers": [{"b": [2, 1], "a": 2}, {"a": 1}]}
    primary = {**NEW, "id": "good1", CONNECT: {"enabled": False}, "networkConfiguration": {}}
    stored = '{"loadBalancers":[{"a":1},{"a":2,"b":[1,2]}],"platformVersion":"1.4.0"}'
    assert service_settings.extract_setup(described, primary) == stored


@pytest.mark.parametrize(
    ("now", "wanted", "parameters"),
    [
        (NEW, NEW, {}),
        (NEW, OLD, OLD),
        ({}, OLD, OLD),
        (NEW, {}, {}),  # no value removes it
        ({"loadBalancers": [{"a": 1}]}, {}, {"loadBalancers": []}),
        ({CONNECT: {"enabled": True}}, {}, {CONNECT: {"enabled": False}}),
    ],
)
def test_rollback_parameters_include_each_changed_service_setting(now, wanted, parameters):
    assert (
        service_settings.build_update_parameters(json.dumps(now), json.dumps(wanted)) == parameters
    )


@pytest.mark.parametrize(
    ("fields", "differs"),
    [({}, True), ({"setup_fingerprint": ""}, False), ({"deployment": "good1"}, False)],
)
def test_another_setup_is_another_version(fields, differs):
    before = replace(BEFORE.version, **fields)
    assert before.differs(AFTER.version) is AFTER.version.differs(before) is differs
    assert AFTER.find_edited_settings(before) == ({"setup"} if differs else set())


def test_the_edits_of_a_revision_are_known_if_both_were_read():
    new = {"arn/app:2": frozenset({("cpu", "2"), ("memory", "1")})}
    old = {"arn/app:1": frozenset({("user", "app"), ("memory", "1")})}
    found = [
        replace(service("new1"), revisions=read).find_edited_settings(version("good0"))
        for read in (new, old | new)
    ]
    assert found == [{"image"}, {"image", "cpu", "user"}]


USED = {"s0": BEFORE.version}


@pytest.mark.parametrize(
    ("fields", "parameters"),
    [
        ({"good": USED}, OLD),
        ({"earlier": (EarlierVersion(USED),)}, OLD),
        ({"record": build_record(versions=USED)}, OLD),
        ({"record": build_record(withdrawn=USED)}, OLD),
        ({}, {}),
    ],
)
def test_a_setup_is_kept_while_a_stored_version_has_it(fields, parameters):
    known = replace(
        build_guard_state(), setups=GuardState().with_good_versions([BEFORE]).setups, **fields
    )
    assert (
        known.with_good_versions([AFTER]).build_setup_parameters(
            AFTER, BEFORE.version.setup_fingerprint
        )
        == parameters
    )


@pytest.mark.parametrize(
    ("names", "reverts_revision", "omitted"),
    [
        ("deploymentConfiguration", True, []),
        ("platformVersion", True, ["platformVersion"]),
        ("platformVersion", False, []),
        ("platformVersion loadBalancers", False, ["platformVersion", "loadBalancers"]),
        (
            "platformVersion loadBalancers",
            True,
            ["platformVersion", "loadBalancers", "platformVersion loadBalancers"],
        ),
    ],
)
def test_a_rejected_rollback_is_retried_with_fewer_settings(names, reverts_revision, omitted):
    retries = service_settings.list_retry_omissions(
        names.split(), reverts_revision=reverts_revision
    )
    assert [" ".join(retry) for retry in retries] == omitted


def hash_edit(old, new):
    revisions = {"arn/app:1": frozenset(old.items()), "arn/app:8": frozenset(new.items())}
    edited = replace(service("tuned1"), revisions=revisions)
    return edited.edit_hash(version("good0"), edited.version)


def test_an_edit_is_identified_by_its_new_values():
    added = hash_edit({"name": "a"}, {"name": "a", "heap": "2g"})
    changed = hash_edit({"name": "a", "heap": "1g"}, {"name": "a", "heap": "2g"})
    assert added == hash_edit({"name": "b"}, {"name": "b", "heap": "2g"})
    assert changed != hash_edit({"name": "a", "heap": "1g"}, {"name": "a", "heap": "8g"})
    assert hash_edit({"name": "a", "heap": "2g"}, {"name": "a"}) not in ("", added, changed)
    assert hash_edit({}, {"name": "a", "heap": "2g"}) not in ("", added)  # an unreadable revision
    assert hash_edit({"name": "a"}, {"name": "a"}) == ""

"""Tests the guard-only ``follow`` and ``restart`` requests, and how a request is classified.

A *follower* is an execution that tracks a deployment that ECS has already started.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.

``translation.given`` is the request that the shared validation receives. ``whenBusy: skip`` ends an
execution without failing if another deployment is running.
"""

from dataclasses import replace

import pytest

from guard_tests.contexts import ARN, build_execution_data, parametrize_by_id
from guard_tests.situations import build_record, build_transition_context
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.rules import Rule
from quorumshift_guard.decisions import requests
from quorumshift_guard.model.actions import Overrule
from quorumshift_guard.model.events import Requested
from quorumshift_guard.model.record import derive_record_id
from quorumshift_guard.model.state import GuardState, Watch

DUE = {"task": "retiring"}


def translate_request(request, *, automatic=False):
    """Translate a request for the services s0 and s1, of which an operator may only restart s0."""
    return requests.translate(request, ("s0", "s1"), ("s0",), automatic=automatic)


def build_initial_data(translation):
    return translation.complete({"request": {}, "snapshot": True})


@parametrize_by_id("given", {"an image": {"image": "app:2"}, "no object": ["follow", "restart"]})
def test_other_requests_are_left_to_the_shared_validation(given):
    assert translate_request(given).given == given
    assert build_initial_data(translate_request(given)) == {
        "request": {},
        "snapshot": True,
        "nodeByNode": True,
    }


def test_a_follower_is_not_refused_in_a_freeze_and_skips_if_another_was_faster():
    translation = translate_request({"follow": True}, automatic=True)
    assert translation.given == {"overrideFreeze": "follow"}
    request = {"overrideFreeze": "", "follow": True, "whenBusy": "skip"}
    assert build_initial_data(translation) == {
        "request": request,
        "snapshot": True,
        "follow": True,
        "nodeByNode": True,
    }


def test_an_operator_who_resumes_may_override_a_freeze():
    given = {"follow": True, "overrideFreeze": "a fix"}
    assert build_initial_data(translate_request(given))["request"] == given


def test_a_restart_waits_for_no_alarm_approval_freeze_or_snapshot():
    about = {"description": "it hangs", "initiator": "Kim"}
    translation = translate_request({"restart": "s0", **about})
    assert translation.given == {"overrideFreeze": "restart", "approval": False, **about}
    request = {"overrideFreeze": "", "ignoreAlarms": True, "restart": "s0"}
    assert build_initial_data(translation) == {"request": request, "due": {}, "nodeByNode": True}


@parametrize_by_id("more", {"with the bake": {}, "without": {"skipBake": True}})
def test_maintenance_may_restart_any_service(more):
    data = build_initial_data(translate_request({"restart": "s1", "due": DUE, **more}))
    assert (data["due"], data["request"].get("skipBake")) == (DUE, more.get("skipBake"))


@parametrize_by_id(
    "given, key",
    {
        "follow is false": ({"follow": False}, "follow"),
        "follow an image": ({"follow": True, "image": "a"}, "follow"),
        "follow a source": ({"follow": True, "source": {}}, "follow"),
        "follow a revision": ({"follow": True, "taskDefinition": "a"}, "follow"),
        "follow and wait": ({"follow": True, "whenBusy": "wait"}, "follow"),
        "not restartable": ({"restart": "s1"}, "restart"),
        "restart without a bake": ({"restart": "s0", "skipBake": True}, "restart"),
        "due is a list": ({"restart": "s0", "due": ["task"]}, "due"),
        "an unknown cause": ({"restart": "s0", "due": {"task": "bored"}}, "due"),
    },
)
def test_an_invalid_request_is_refused_with_its_key(given, key):
    with pytest.raises(InvalidRequest, match=f"^{key}: "):
        translate_request(given)


@parametrize_by_id(
    "asked, is_repair",
    {
        "an image": ({"image": "app:2"}, False),
        "a restart": ({"restart": "s0"}, True),
        "the previous version": ({"taskDefinition": "previous"}, True),
        "one that has served": ({"asServed": True}, True),
    },
)
def test_a_restart_and_a_rollback_need_no_healthy_cluster(asked, is_repair):
    assert requests.is_repair_by_request(build_execution_data(request=asked)) is is_repair


def test_any_request_is_a_fix_after_a_late_failure():
    assert requests.awaits_fix(GuardState(watch=Watch("r-1", 2000, failure="s1 hangs")), ())
    assert not requests.awaits_fix(GuardState(), ())


def test_requested_event_includes_the_execution_data_and_firing_alarms():
    revision = {"from": "old", "to": "new", "unfit": "twins"}
    data = build_execution_data(
        "follow-1", {"irreversible": True}, follow=True, revision=revision, due=DUE
    )
    assert requests.build_requested_event(data, {"5xx": 50.0}) == Requested(
        ARN,
        replace(data.request, follow=True),
        "new",
        automatic=True,
        irreversible=True,
        unguardable_reason="twins",
        due=DUE,
        firing_alarms=("5xx",),
        firing_since={"5xx": 50.0},
    )


@parametrize_by_id(
    "keys, why",
    {
        "saved": ({"saved": {"location": "s3://a"}}, ""),
        "failed": ({"saved": {"error": "full"}}, "full"),
        "not tried": ({}, "no snapshot was saved"),
    },
)
def test_requested_event_reports_why_the_snapshot_is_missing(keys, why):
    assert (
        requests.build_requested_event(
            build_execution_data(snapshot=True, **keys), {}
        ).lacks_snapshot
        == why
    )


def test_operator_overrides_are_logged_with_their_reasons():
    asked = {
        "skipBake": True,
        "ignoreAlarms": True,
        "overrideFreeze": "urgent",
        "description": "fix",
    }
    reasons = {
        "resume": "fix",
        "skip baking": "fix",
        "ignore alarms": "fix",
        "override freeze": "urgent",
    }
    expected = [Overrule(how, node=derive_record_id(ARN), why=why) for how, why in reasons.items()]
    assert requests.list_overrules(build_execution_data(request=asked, follow=True)) == expected


@parametrize_by_id(
    "data",
    {
        "a plain request": build_execution_data(),
        "a restart": build_execution_data(request={"restart": "s0", "ignoreAlarms": True}),
        "a follower": build_execution_data("follow-1", follow=True),
    },
)
def test_ordinary_requests_log_no_operator_overrides(data):
    assert requests.list_overrules(data) == []


@parametrize_by_id(
    "fields, text, keys, differences",
    {
        "ours": ({}, "good0 > new1", {}, {}),
        "a tool's": ({"started_externally": True}, "good0 > new1", {}, {"heldIfBad": True}),
        "a tool's that may go back": (
            {"started_externally": True},
            "good0 > new1",
            {"roll_back_others": True},
            {},
        ),
        "a rollback": (
            {"started_externally": True, "ignores_alarms_and_freeze": True},
            "new1 > good2",
            {"roll_back_others": True},
            {"restores": True, "heldIfBad": True, "bakeSeconds": 0},
        ),
        "baked before": ({"baked": ("image",)}, "good0 > new1", {}, {"bakeSeconds": 0}),
        "the bake is skipped": ({"skips": (Rule.BAKING,)}, "good0 > new1", {}, {"bakeSeconds": 0}),
        "one way": (
            {"irreversible": True},
            "good0 > new1 | good0",
            {"static": True},
            {"converts": True},
        ),
    },
)
def test_start_notification_details_match_the_kind_of_deployment(fields, text, keys, differences):
    usual = {
        "services": ["s0"],
        "restores": False,
        "adoptsLeftovers": True,
        "pausedBy": "",
        "heldIfBad": False,
        "converts": False,
        "bakeSeconds": 300,
    }
    promises = requests.build_start_details(
        build_record(good="good0 good0", **fields),
        build_transition_context(text, bake_seconds=300, **keys),
    )
    assert promises == usual | differences

"""Tests which revision each service gets when a deployment begins.

``last`` is the newest record. A *withdrawn* deployment was cancelled because its locks were
expiring.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.

In execution data, ``beside`` has the other services' revisions, and ``setups`` identifies the
service settings to restore. ``arn/app:5`` is the revision of ``pin``.
"""

from dataclasses import replace

from guard_tests.contexts import build_execution_data, build_poll_context, parametrize_by_id
from guard_tests.situations import build_record, per_service, services, target, version
from quorumshift.domain.request.request import Request
from quorumshift.domain.rules import Phase
from quorumshift_guard.decisions import revisions
from quorumshift_guard.model.actions import Deploy, RegisterUnpinned, RegisterWithImage
from quorumshift_guard.model.record import RecordStatus
from quorumshift_guard.model.state import EarlierVersion, GuardState

OLDER, GOOD, NEW, FIX = (version(name).revision for name in ("older", "good", "new", "fix"))
STATE = GuardState(
    good=per_service(version, "good0 good0"),
    earlier=(EarlierVersion(per_service(version, "older0 fix0")),),
)
WITHDRAWN = build_record(
    "new1 new1",
    "good0 good0",
    status=RecordStatus.HELD,
    primaries_when_held=("new1", "new1"),
    withdrawn=per_service(version, "new1"),
)


@parametrize_by_id(
    "keys, revision, wanted",
    {
        "a follower": ({"follow": True}, {}, {}),
        "a restart": ({"request": {"restart": "s1"}}, {}, {"s1": NEW}),
        "a new image": ({}, {}, {"s0": NEW, "s1": RegisterWithImage(FIX, NEW)}),
        "the same again": ({}, {"to": GOOD}, {"s0": GOOD, "s1": RegisterWithImage(FIX, FIX)}),
        "a rollback": ({}, {"beside": {"s1": OLDER}}, {"s0": NEW, "s1": OLDER}),
        "a rollback of one": (
            {},
            {"beside": {"s1": OLDER}, "setups": {"s1": ""}},
            {"s1": OLDER},
        ),
    },
)
def test_the_other_services_follow_the_request_for_the_first(keys, revision, wanted):
    data = build_execution_data(revision={"from": GOOD, "to": NEW} | revision, **keys)
    assert revisions.wanted_revisions(data, services("good0 | fix0")) == wanted


DEPLOY = Deploy(NEW, node="s0", why="a fix")


@parametrize_by_id(
    "text, is_retry, planned",
    {
        "the first try": ("new1", False, DEPLOY),
        "an earlier try has deployed": ("new1", True, target("new1")),
        "from before the execution": ("new0", True, DEPLOY),
        "somebody else's": ("fix1", True, DEPLOY),
    },
)
def test_a_retry_does_not_deploy_twice(text, is_retry, planned):
    """The execution began at second 100. ``new1`` was created then, and ``new0`` at second 0."""
    data = build_execution_data(request={"description": "a fix"})
    first = revisions.plan_first_deployments(
        data, STATE, services(text), {"s0": NEW}, is_retry=is_retry
    )
    assert first == {"s0": planned}


@parametrize_by_id(
    "last, setups",
    {"withdrawn": (WITHDRAWN, {}), "a rollback": (None, {"s0": version("new").setup_fingerprint})},
)
def test_stored_version_is_deployed_with_its_service_settings(last, setups):
    state = GuardState(
        last, setups={version("new").setup_fingerprint: '{"platformVersion": "1.3.0"}'}
    )
    data = build_execution_data(revision={"setups": setups})
    first = revisions.plan_first_deployments(
        data, state, services("good0"), {"s0": NEW}, is_retry=False
    )
    assert first["s0"].parameters == {"platformVersion": "1.3.0"}


@parametrize_by_id(
    "last, text, names",
    {
        "one of two": (None, "good0 | good0 > new1", ["s1"]),
        "one is withdrawn": (WITHDRAWN, "good0 | new1", ["s1"]),
        "it was deployed since": (WITHDRAWN, "good0 > fix2 | new1", ["s0", "s1"]),
    },
)
def test_externally_updated_services_exclude_withdrawn_deployments(last, text, names):
    updated = revisions.list_externally_updated(replace(STATE, record=last), services(text))
    assert [one.name for one in updated] == names


@parametrize_by_id(
    "fields, poll, names",
    {
        "by a tool": ({}, {}, ["s1"]),
        "by us": ({"started_externally": False}, {}, []),
        "known as bad": ({"failed_deployment_ids": ("new2",)}, {}, []),
        "a followed rollback": ({"ignores_alarms_and_freeze": True}, {}, []),
        "our rollback": ({"status": RecordStatus.ROLLING_BACK}, {"phase": Phase.ROLLING_BACK}, []),
    },
)
def test_service_is_newly_updated_only_if_an_external_deployment_just_reached_it(
    fields, poll, names
):
    last = build_poll_context(poll=poll, history={"targets": per_service(target, "new1")}).poll
    shown = services("good0 > new1 | good0 > new2 | good0")
    updated = revisions.list_newly_updated(
        last, build_record(**{"started_externally": True} | fields), shown
    )
    assert [one.name for one in updated] == names


BAD = build_record(good="good0 good0", failed_deployment_ids=("new1",))


@parametrize_by_id(
    "last, text, automatic, new",
    {
        "the first that has changed": (None, "good0 | good0 > new1", True, NEW),
        "a fix beside a bad version": (BAD, "new1 | good0 > fix2", True, FIX),
        "a rollback beside it": (BAD, "new1 | good0", True, GOOD),
        "only the bad version": (BAD, "new1 | new1", True, NEW),
        "the operator goes on": (BAD, "new1 | good0", False, NEW),
        "the rollback is over": (
            replace(BAD, status=RecordStatus.ROLLED_BACK),
            "new1 | good0",
            True,
            NEW,
        ),
        "withdrawn": (WITHDRAWN, "good0 | new1", False, NEW),
        "nothing is bad or new": (build_record(good="older0 good0"), "good0 | copy0", True, GOOD),
        "our pinned copy again": (None, "pin2 | good0", True, RegisterUnpinned("arn/app:5")),
    },
)
def test_follow_request_finds_the_old_and_new_revision_of_the_change(last, text, automatic, new):
    state = replace(STATE, record=last, pins=per_service(target, "pin1"))
    assert revisions.find_followed_change(state, services(text), automatic=automatic) == (GOOD, new)


@parametrize_by_id(
    "keys, text, revision, versions",
    {
        "an earlier revision": ({}, "good0 | good0", OLDER, "older0 fix0"),
        "one that never served": ({}, "good0 | good0", NEW, ""),
        "with another image": ({"image": "app:2"}, "good0 | good0", OLDER, ""),
        "none is named": ({"task_definition": None}, "good0 | good0", OLDER, ""),
        "the first runs it": ({}, "good0 | new1", GOOD, ""),
        "only the others go back": ({"as_served": True}, "good0 | new1", GOOD, "good0 good0"),
    },
)
def test_request_for_an_earlier_revision_also_rolls_back_the_other_services(
    keys, text, revision, versions
):
    request = Request("rolling", **{"task_definition": revision} | keys)
    assert revisions.find_rollback_versions(
        STATE, services(text), request, revision
    ) == per_service(version, versions)


def test_a_rollback_leaves_out_the_services_that_run_its_version():
    assert revisions.list_services_to_roll_back(services("good0 | new1 | good0"), STATE.good) == [
        "s1",
        "s2",
    ]


def test_the_previous_revision_is_the_newest_good_one_that_does_not_run():
    assert revisions.find_previous_revision(STATE, services("good0 | good0")) == OLDER
    assert revisions.find_previous_revision(STATE, services("good0 | new1")) == GOOD
    assert revisions.find_previous_revision(GuardState(), services("good0")) == ""

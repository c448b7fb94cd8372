"""Tests what happens when ECS stops renewing the locks of a waiting or held deployment.

To *withdraw* a deployment is to cancel it in the services that still run only old tasks.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.
"""

from dataclasses import replace

import pytest

from guard_tests.decisions.change.sample_events import (
    HELD,
    ROLLING_BACK,
    RUNNING,
    SUCCEEDED,
    two_service_record,
)
from guard_tests.decisions.change.sample_requests import (
    begin_deployment,
    build_follow_request,
    build_own_request,
)
from guard_tests.situations import (
    build_transition_context,
    per_service,
    services,
    target,
    version,
    with_deployment,
)
from quorumshift.domain.unlock import Unlock
from quorumshift_guard.decisions.change.transitions import apply_event
from quorumshift_guard.model.events import Expiring, Stopped, Updated
from quorumshift_guard.model.state import GuardState

HALF, MIXED, WITHDRAWN = "new1 | good0 > new1", "new1 | good0 new1 > new1", "new1 | good0"
HOLD = {"status": HELD, "primaries_when_held": ("new1", "new1")}


def apply_expiring(last, text=HALF, *, completed="good0", unlock=None, **keys):
    """Apply ``Expiring`` to the record ``last``. ECS can roll back to the ``completed``
    deployment."""
    context = build_transition_context(text, **keys)
    described = [
        with_deployment(service, completed, rolloutState="COMPLETED")
        for service in context.services
    ]
    stored = replace(GuardState.from_record(last), unlock=unlock)
    return apply_event(
        stored, Expiring("r-1", "the locks run out"), replace(context, services=described)
    )


CASES = {
    "it waits": (two_service_record(), HALF, {}, HELD, ("s1",)),
    "overdue": (two_service_record(**HOLD, overdue=True), HALF, {}, HELD, ("s1",)),
    "frozen": (two_service_record(**HOLD, frozen=True), HALF, {}, HELD, ("s1",)),
    "bad": (two_service_record(**HOLD, started_externally=True), HALF, {}, ROLLING_BACK, ()),
    "both versions": (two_service_record(), MIXED, {}, ROLLING_BACK, ()),
    "both versions in one of two": (
        two_service_record(),
        "good0 > new1 | good0 new1 > new1",
        {},
        ROLLING_BACK,
        (),
    ),
    "withdrawing didn't work": (
        two_service_record(withdrawn=per_service(version, "- new1")),
        HALF,
        {},
        ROLLING_BACK,
        (),
    ),
    "an old task stops": (
        two_service_record(),
        "new1 | good0 good0:stopping > new1",
        {"desired": 2},
        ROLLING_BACK,
        (),
    ),
    "no fallback": (two_service_record(), HALF, {"completed": ""}, ROLLING_BACK, ()),
    "another fallback": (
        two_service_record(),
        "new1 | good0 fix0 > new1",
        {"completed": "fix0", "desired": 1},
        ROLLING_BACK,
        (),
    ),
    "no way back": (two_service_record(**HOLD, converted="s0"), HALF, {}, HELD, ("s1",)),
    "nor a fallback": (
        two_service_record(**HOLD, converted="s0"),
        HALF,
        {"completed": ""},
        HELD,
        (),
    ),
    "its volume is converted": (two_service_record(**HOLD, converted="s1"), MIXED, {}, HELD, ()),
    "forbidden": (two_service_record(), HALF, {"roll_back_others": False}, HELD, ()),
    "unlocked": (two_service_record(), HALF, {"unlock": Unlock(0, 2000, {})}, HELD, ()),
    "ended": (two_service_record(status=SUCCEEDED), HALF, {}, SUCCEEDED, ()),
}


@pytest.mark.parametrize(("last", "text", "keys", "status", "names"), CASES.values(), ids=CASES)
def test_expiring_deployment_is_withdrawn_from_untouched_services_or_rolled_back(
    last, text, keys, status, names
):
    """``names`` lists the withdrawn services. A *fallback* is a completed deployment that ECS can
    return to."""
    found = apply_expiring(last, text, **keys)
    assert found.state.record.status == status
    assert found.rolls_back == (status is ROLLING_BACK)
    assert found.withdraws == tuple(found.state.record.withdrawn) == names


def test_a_withdrawn_deployment_is_held_until_somebody_deploys():
    known = apply_expiring(two_service_record(), "good0 > new1 | good0 > new1").state
    assert known.record.overdue
    assert known.record.is_held_partway(services("good0 | good0"))
    assert [*known.find_deployments_to_follow(services("good0 | good0"))] == ["s0", "s1"]
    assert [*known.find_deployments_to_follow(services("good0 > fix2 | good0"))] == ["s0"]


def test_resume_redeploys_the_withdrawn_services():
    at = build_transition_context(WITHDRAWN)
    known = apply_event(
        apply_expiring(two_service_record()).state, build_follow_request(automatic=False), at
    ).state
    found = known.record
    assert (found.status, [*found.targets], [*found.withdrawn]) == (RUNNING, ["s0"], ["s1"])
    assert not apply_event(
        known, Updated(found.id, per_service(target, "- new2")), at
    ).state.record.withdrawn


def test_fix_or_stop_clears_the_withdrawn_services():
    known = apply_expiring(two_service_record()).state
    assert not begin_deployment(build_own_request("fix"), WITHDRAWN, known).withdrawn
    assert not begin_deployment(build_follow_request("fix"), "new1 > fix2 | good0", known).withdrawn
    stopped = apply_event(known, Stopped("r-1"), build_transition_context(WITHDRAWN)).state.record
    assert (stopped.status, stopped.withdrawn, stopped.overdue) == (ROLLING_BACK, {}, False)

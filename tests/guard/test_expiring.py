"""Tests what happens when ECS stops renewing the locks of a waiting or held deployment.

To *withdraw* a deployment is to cancel it in the services that still run only old tasks.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.
"""

from dataclasses import replace

import pytest

from quorumshift.guard.decisions.change.transitions import apply_event
from quorumshift.guard.model.events import Expiring, Stopped, Updated
from quorumshift.guard.model.state import GuardState
from quorumshift.guard.model.unlocking import Unlock
from tests.guard.sample_events import HELD, ROLLING_BACK, RUNNING, SUCCEEDED, two
from tests.guard.sample_requests import begun, followed, requested
from tests.guard.situations import each, services, situation, target, version, with_deployment

HALF, MIXED, WITHDRAWN = "new1 | good0 > new1", "new1 | good0 new1 > new1", "new1 | good0"
HOLD = {"status": HELD, "primaries_when_held": ("new1", "new1")}


def expired(last, text=HALF, *, completed="good0", unlock=None, **keys):
    """Apply ``Expiring`` to the record ``last``. ECS can roll back to the ``completed``
    deployment."""
    context = situation(text, **keys)
    described = [
        with_deployment(service, completed, rolloutState="COMPLETED")
        for service in context.services
    ]
    stored = replace(GuardState.from_record(last), unlock=unlock)
    return apply_event(
        stored, Expiring("r-1", "the locks run out"), replace(context, services=described)
    )


CASES = {
    "it waits": (two(), HALF, {}, HELD, ("s1",)),
    "overdue": (two(**HOLD, overdue=True), HALF, {}, HELD, ("s1",)),
    "frozen": (two(**HOLD, frozen=True), HALF, {}, HELD, ("s1",)),
    "bad": (two(**HOLD, started_externally=True), HALF, {}, ROLLING_BACK, ()),
    "both versions": (two(), MIXED, {}, ROLLING_BACK, ()),
    "both versions in one of two": (
        two(),
        "good0 > new1 | good0 new1 > new1",
        {},
        ROLLING_BACK,
        (),
    ),
    "withdrawing didn't work": (two(withdrawn=each(version, "- new1")), HALF, {}, ROLLING_BACK, ()),
    "an old task stops": (
        two(),
        "new1 | good0 good0:stopping > new1",
        {"desired": 2},
        ROLLING_BACK,
        (),
    ),
    "no fallback": (two(), HALF, {"completed": ""}, ROLLING_BACK, ()),
    "another fallback": (
        two(),
        "new1 | good0 fix0 > new1",
        {"completed": "fix0", "desired": 1},
        ROLLING_BACK,
        (),
    ),
    "no way back": (two(**HOLD, converted="s0"), HALF, {}, HELD, ("s1",)),
    "nor a fallback": (two(**HOLD, converted="s0"), HALF, {"completed": ""}, HELD, ()),
    "its volume is converted": (two(**HOLD, converted="s1"), MIXED, {}, HELD, ()),
    "forbidden": (two(), HALF, {"roll_back_others": False}, HELD, ()),
    "unlocked": (two(), HALF, {"unlock": Unlock(0, 2000, {})}, HELD, ()),
    "ended": (two(status=SUCCEEDED), HALF, {}, SUCCEEDED, ()),
}


@pytest.mark.parametrize(("last", "text", "keys", "status", "names"), CASES.values(), ids=CASES)
def test_expiring_deployment_is_withdrawn_from_untouched_services_or_rolled_back(
    last, text, keys, status, names
):
    found = expired(last, text, **keys)
    assert found.state.record.status == status
    assert found.rolls_back == (status is ROLLING_BACK)
    assert found.withdraws == tuple(found.state.record.withdrawn) == names


def test_a_withdrawn_deployment_is_held_until_somebody_deploys():
    known = expired(two(), "good0 > new1 | good0 > new1").state
    assert known.record.overdue
    assert known.record.is_held_partway(services("good0 | good0"))
    assert [*known.find_deployments_to_follow(services("good0 | good0"))] == ["s0", "s1"]
    assert [*known.find_deployments_to_follow(services("good0 > fix2 | good0"))] == ["s0"]


def test_resume_redeploys_the_withdrawn_services():
    at = situation(WITHDRAWN)
    known = apply_event(expired(two()).state, followed(automatic=False), at).state
    found = known.record
    assert (found.status, [*found.targets], [*found.withdrawn]) == (RUNNING, ["s0"], ["s1"])
    assert not apply_event(
        known, Updated(found.id, each(target, "- new2")), at
    ).state.record.withdrawn


def test_fix_or_stop_clears_the_withdrawn_services():
    known = expired(two()).state
    assert not begun(requested("fix"), WITHDRAWN, known).withdrawn
    assert not begun(followed("fix"), "new1 > fix2 | good0", known).withdrawn
    stopped = apply_event(known, Stopped("r-1"), situation(WITHDRAWN)).state.record
    assert (stopped.status, stopped.withdrawn, stopped.overdue) == (ROLLING_BACK, {}, False)

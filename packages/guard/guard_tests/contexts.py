"""Builds the ``LoopContext`` that a duty (one function of the guard's control loop) receives.

The execution began at second 900. A lazy input that a test doesn't supply stays unloaded, so a duty
that reads it fails the test.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.
"""

from dataclasses import replace

import pytest

from guard_tests.observations import DOWN, build_observation, reporting
from guard_tests.situations import build_record
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.handover.steps import Step
from quorumshift.domain.identity import Identity
from quorumshift.domain.last_execution import LastExecution
from quorumshift.domain.rules import Phase
from quorumshift.domain.unlock import Unlock
from quorumshift_guard.model.cache import Cache
from quorumshift_guard.model.loop_context import Invocation, LazyInput, LoopContext
from quorumshift_guard.model.moves import Decision, Move
from quorumshift_guard.model.observation import GuardSettings
from quorumshift_guard.model.poll_state import WAIT, DoneStep, PollState
from quorumshift_guard.model.record import RecordStatus

ALL_OLD = "good0 | good0 | good0"
NONE_REPLACED = "good0 > new1 | good0 > new1 | good0 > new1"
ONE_REPLACED = "good0 > new1 | good0 > new1 | new1"
ALL_NEW = "new1 | new1 | new1"
RUNNING = build_record("new1 new1 new1", "good0 good0 good0")
HELD = replace(
    RUNNING, status=RecordStatus.HELD, primaries_when_held=("new1",) * 3, message="it is late."
)
NO_QUORUM = {
    "n0": reporting(leader=None),
    "n1": DOWN,
    "n2": DOWN,
    "cluster": {"membership": MemberListSource.UNKNOWN},
}
UNLOCK = Unlock(900.0, 2000.0, {"s0": ()})
IDENTITY = Identity("", ("id-n0", "id-n1", "id-n2"), (0, 100))
ARN = "arn:aws:states:us-east-1:1:execution:deploy:mine"
RUNNING_EXECUTION = LastExecution(ARN, "mine", "RUNNING")
FAILED_EXECUTION = LastExecution(ARN, "mine", "FAILED")


def parametrize_by_id(names, table):
    """Parametrize a test from a dictionary that maps each case's ID to its arguments."""
    return pytest.mark.parametrize(names, list(table.values()), ids=list(table))


def observe_sketch(text=ALL_OLD, record=None, **keys):
    """Return an observation whose stored state includes the good version."""
    base = build_observation(text, record, **keys)
    return replace(base, state=base.state.with_good_versions(base.services))


def with_state(observation, **fields):
    return replace(observation, state=replace(observation.state, **fields))


HEALTHY = observe_sketch()
DEPLOYING = observe_sketch(NONE_REPLACED, RUNNING)
OUTAGE = observe_sketch(**NO_QUORUM)
SERVICE_MISSING = replace(HEALTHY, missing_services=("s3",))


def build_step(kind, address="n1"):
    return Step(kind, address, f"id-{address}", None, "It is due.")


def build_done_step(kind, at):
    return DoneStep(at, kind, "n1", "It is due.", "s1")


def override_context(context, **changes):
    """Return the context with other fields or lazy inputs.

    A dictionary overrides fields within that part: ``poll={"at": 5}``. The poll's ``history`` and
    ``cache`` and the decision's ``move`` can be addressed directly.
    """
    owners = {"history": "poll", "cache": "poll", "move": "decision"}
    for name, value in changes.items():
        if isinstance(lazy_input := getattr(LoopContext, name, None), LazyInput):
            context = context.with_input(lazy_input, value)
            continue
        owner = getattr(context, owners[name]) if name in owners else context
        part = replace(getattr(owner, name), **value) if isinstance(value, dict) else value
        owner = replace(owner, **{name: part})
        context = replace(context, **{owners[name]: owner}) if name in owners else owner
    return context


def _build_context(observation, poll):
    return LoopContext(
        GuardSettings(managed=False, node_seconds=900, bake_seconds=0, roll_back_others=None),
        Policy(stabilisation_seconds=10, settle_deadline_seconds=300, lock_minutes=60),
        Invocation(990.0, poll, 30),
        1000.0,
        poll,
        decision=Decision(poll, observation.state, Move("It waits.", pending=False)),
        inputs={"observation": observation},
    )


def build_poll_context(observation=DEPLOYING, **changes):
    """Return the context of an execution that is deploying three nodes with static membership."""
    poll = PollState.create_initial("r-1", 900.0, 3600, Phase.REPLACING)
    poll = replace(poll, at=1000.0, assessment=WAIT, cache=Cache(observation.record, Identity()))
    return override_context(_build_context(observation, poll), **changes)


def build_reconciler_context(observation=HEALTHY, **changes):
    """Return the context of a reconciler, which runs outside any execution."""
    context = _build_context(observation, PollState.without_execution(1000.0))
    return override_context(
        context, **{"stored": observation.state, "state": observation.state} | changes
    )


def build_execution_data(name="mine", request=None, **keys):
    """Return the Step Functions data of an execution that began at second 100."""
    execution = {"id": ARN, "name": name, "startTime": "1970-01-01T00:01:40Z"}
    request = {"deploymentConfig": "rolling", **(request or {})}
    return DeployState.read({"execution": execution, "request": request, **keys})

"""The state ``MakeRoom``, look by look: what it stops, what it lets go on, what it says."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

import pytest

from quorumshift.domain.errors import DeploymentActive
from quorumshift.domain.recovery.rollback import GRACE
from quorumshift.domain.rollout.appspec import HANDOVER_STAGE
from quorumshift.domain.rollout.rollout import Progress, RolloutStage, StageStatus
from quorumshift.domain.rollout.room import ROOM_SECONDS
from tasks import make_room, validate_request
from tests.adapters.aws.api import refusal
from tests.sample import EXECUTION
from tests.tasks.aws import MemoryAws
from tests.usecases.service import DEPLOYMENT

OTHERS = "theirs [quorumshift ffffffffffff r12]"
REQUEST = {"whenBusy": "replace", "image": "v3", "initiator": "ada"}


class Execution:
    """It looks again and again. ``room``: what the last look found."""

    def __init__(self) -> None:
        self.state = validate_request.handler({"input": REQUEST, "execution": EXECUTION}, None)

    def look(self) -> dict[str, Any]:
        self.state["room"] = make_room.handler(self.state, None)
        return self.state["room"]


def under_way(aws: MemoryAws, description: str = OTHERS) -> Execution:
    """Another execution deploys."""
    aws.description = description
    return Execution()


def green_ends(aws: MemoryAws) -> None:
    for address in ("g1", "g2", "g3"):
        aws.service.kill(address)


def test_where_nothing_is_under_way_there_is_room(aws: MemoryAws) -> None:
    found = Execution().look()
    assert (found["decision"], found["deployment"], found["stopped"]) == ("free", "", False)


def test_what_is_under_way_is_stopped_and_told_why(aws: MemoryAws) -> None:
    execution = under_way(aws)
    found = execution.look()
    assert (found["decision"], found["deployment"], found["stopped"]) == ("wait", DEPLOYMENT, True)
    assert aws.service.deeds == ["stop"]
    (said,) = map(json.loads, aws.evidence)
    assert said["reason"] == f"the execution {EXECUTION['name']} of ada deploys image v3 instead"
    green_ends(aws)
    found = execution.look()
    assert (found["decision"], found["stopped"]) == ("free", True)
    assert aws.service.deeds == ["stop"]


@pytest.mark.parametrize("installed", [True, False])
def test_it_remembers_the_stop_if_its_reply_was_lost(aws: MemoryAws, installed: bool) -> None:
    """Lambda died after the stop, so the state runs again and knows nothing of it."""
    execution = under_way(aws)
    if not installed:
        green_ends(aws)
    execution.look()
    del execution.state["room"]
    found = execution.look()
    assert (found["deployment"], found["stopped"]) == (DEPLOYMENT, True)
    assert found["decision"] == ("wait" if installed else "free")
    assert (len(aws.evidence), aws.service.deeds) == (1, ["stop"])


def test_a_rollback_that_has_not_begun_yet_is_waited_for(aws: MemoryAws) -> None:
    """Somebody else has stopped the deployment a moment ago. Nothing is under way for a while."""
    execution = under_way(aws)
    aws.service.rollout = replace(aws.service.rollout, progress=Progress.STOPPED)
    found = execution.look()
    assert (found["decision"], found["deployment"], found["stopped"]) == ("wait", DEPLOYMENT, False)
    assert found["reason"] == "the engine has not started the rollback yet"
    green_ends(aws)
    assert execution.look()["decision"] == "free"


def test_the_engine_has_its_time_to_roll_back_however_late_the_stop_was(aws: MemoryAws) -> None:
    execution = under_way(aws)
    stop = aws.apis["codedeploy"].answers["stop_deployment"]
    aws.apis["codedeploy"].answers["stop_deployment"] = refusal("InternalError", status=500)
    for _ in range(GRACE // execution.state["timing"]["pollSeconds"]):
        execution.look()
    aws.apis["codedeploy"].answers["stop_deployment"] = stop
    assert execution.look()["reason"] == f"deployment {DEPLOYMENT} is being stopped"
    assert execution.look()["reason"] == "the engine has not started the rollback yet"


def test_what_succeeds_in_the_moment_of_the_stop_was_not_stopped(aws: MemoryAws) -> None:
    execution = under_way(aws)
    execution.look()
    aws.service.rollout = replace(aws.service.rollout, progress=Progress.SUCCEEDED)
    found = execution.look()
    assert (found["decision"], found["stopped"]) == ("free", False)


def test_it_is_stopped_even_if_the_reason_cannot_be_written_down(aws: MemoryAws) -> None:
    aws.apis["logs"].answers["put_log_events"] = refusal("AccessDeniedException")
    assert under_way(aws).look()["stopped"]
    assert aws.service.deeds == ["stop"]


def test_what_cannot_be_undone_any_more_goes_on_to_its_end(aws: MemoryAws) -> None:
    execution = under_way(aws, "theirs [quorumshift ffffffffffff r12 one-way]")
    stages = (RolloutStage(HANDOVER_STAGE, StageStatus.DONE),)
    aws.service.rollout = replace(aws.service.rollout, stages=stages)
    found = execution.look()
    assert (found["decision"], found["stopped"]) == ("wait", False)
    assert "cannot be undone any more" in found["reason"]
    aws.service.rollout = replace(aws.service.rollout, progress=Progress.SUCCEEDED)
    found = execution.look()
    assert (found["decision"], found["stopped"], aws.service.deeds) == ("free", False, [])


def test_the_handover_of_what_has_succeeded_ends_first(aws: MemoryAws) -> None:
    execution = under_way(aws)
    execution.look()
    aws.service.rollout = replace(aws.service.rollout, progress=Progress.SUCCEEDED)
    aws.executions[f"{DEPLOYMENT}-green"] = "RUNNING"
    assert execution.look()["reason"] == f"the handover of deployment {DEPLOYMENT} has not ended"
    aws.executions[f"{DEPLOYMENT}-green"] = "SUCCEEDED"
    assert execution.look()["decision"] == "free"


def test_an_outage_of_aws_is_waited_for(aws: MemoryAws) -> None:
    execution = under_way(aws)
    listed = aws.apis["codedeploy"].answers["list_deployments"]
    aws.apis["codedeploy"].answers["list_deployments"] = refusal("InternalError", status=500)
    found = execution.look()
    assert (found["decision"], found["deployment"]) == ("wait", "")
    assert "AWS could not be asked" in found["reason"]
    aws.apis["codedeploy"].answers["list_deployments"] = listed
    assert execution.look()["stopped"]


def test_after_an_hour_it_says_what_it_has_waited_for(aws: MemoryAws) -> None:
    execution = under_way(aws)
    aws.apis["codedeploy"].answers["stop_deployment"] = refusal("InternalError", status=500)
    looks = ROOM_SECONDS // execution.state["timing"]["pollSeconds"]
    for _ in range(looks):
        assert execution.look()["decision"] == "wait"
    with pytest.raises(
        DeploymentActive, match=r"after 60 minutes: AWS could not be asked: .+Error"
    ):
        execution.look()

"""The benchmark's baseline: a script that makes a handover's etcd calls and nothing else.

It takes the planner's steps in order, except those that change locks. Each call goes to the leader,
and is retried until etcd accepts it.
"""

import time
from collections.abc import Mapping
from typing import Any

from benchmarks.handover.stage import Stage, Stuck
from quorumshift.adapters.connection import NoReply, NotSent
from quorumshift.adapters.http import post
from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.handover.goal import goal_for
from quorumshift.domain.handover.planner import plan_handover
from quorumshift.domain.handover.steps import PlanDecision, Step, StepKind
from quorumshift.registry import server_kind

_PATHS = {
    StepKind.ADMIT: "/v3/cluster/member/add",
    StepKind.PROMOTE: "/v3/cluster/member/promote",
    StepKind.TRANSFER: "/v3/maintenance/transfer-leadership",
    StepKind.REMOVE: "/v3/cluster/member/remove",
}
_RETRY_PAUSE_SECONDS = 0.05
_CALL_TIMEOUT_SECONDS = 5.0
_STEP_TIMEOUT_SECONDS = 60.0


class Script:
    """One scripted handover. ``took`` lists its completed changes as (step, address, seconds)."""

    def __init__(self, stage: Stage, goal: Colour) -> None:
        """Plan the steps from the cluster's current state. Raises ``Stuck`` if there are none."""
        observation = stage.look()
        plan = plan_handover(
            observation,
            goal_for(observation, goal),
            server_kind("etcd").capabilities(),
            stage.raft.policy,
        )
        if plan.decision is not PlanDecision.STEP:
            raise Stuck(f"no path to {goal}: {plan.sentence}")
        self.steps = [row.step for row in plan.path if row.step and row.step.kind in _PATHS]
        self.took: list[tuple[str, str, float]] = []
        self._leader = plan.path[0].leader
        self._ids = {node.address: node.raft_id for node in observation.nodes if node.raft_id}
        self._client_port = stage.raft.port
        self._peer_port = stage.raft.peer_port
        self._stage = stage

    def run(self) -> float:
        """Apply the steps in order, and return the total seconds."""
        began = time.monotonic()
        for step in self.steps:
            step_began = time.monotonic()
            response = self._apply_step(step)
            self._stage.traffic.look()
            if step.kind is StepKind.ADMIT:
                self._ids[step.address] = response["member"]["ID"]
            elif step.kind is StepKind.TRANSFER:
                self._leader = step.address
            self.took.append((step.kind.value, step.address, time.monotonic() - step_began))
        return time.monotonic() - began

    def _apply_step(self, step: Step) -> Mapping[str, Any]:
        """Send the step to the leader until it succeeds, and return the response's body."""
        deadline = time.monotonic() + _STEP_TIMEOUT_SECONDS
        last_error = ""
        while time.monotonic() < deadline:
            try:
                response = post(
                    self._leader,
                    self._client_port,
                    _PATHS[step.kind],
                    self._build_request_body(step),
                    _CALL_TIMEOUT_SECONDS,
                )
                if response.ok:
                    return response.body
                last_error = str(response)
            except (NotSent, NoReply) as error:
                last_error = str(error)
            time.sleep(_RETRY_PAUSE_SECONDS)
        raise Stuck(
            f"{step.kind} {step.address} was refused for {_STEP_TIMEOUT_SECONDS:.0f} s: "
            f"{last_error}"
        )

    def _build_request_body(self, step: Step) -> dict[str, object]:
        if step.kind is StepKind.ADMIT:
            peer = f"http://{step.address}:{self._peer_port}"
            return {"peerURLs": [peer], "isLearner": True}
        member = self._ids[step.address]
        return {"targetID" if step.kind is StepKind.TRANSFER else "ID": member}

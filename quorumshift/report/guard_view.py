"""What ``watch``, ``history``, ``report`` and the page say of a rolling deployment."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from functools import cached_property
from typing import Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.naming import replace_addresses_with_names
from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.domain.deployment.approval import ApprovalPoint
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.handover.locks import is_locked
from quorumshift.domain.messages.execution import Execution, ExecutionResult, Position, ending
from quorumshift.domain.messages.rollback import VersionNames
from quorumshift.domain.rules import Phase
from quorumshift.domain.serialization import get_mapping
from quorumshift.guard.views.messages import GuardMessages
from quorumshift.guard.views.version_names import version_names
from quorumshift.report.execution_data import (
    Document,
    last_poll,
    phase,
    rollout,
    stages,
    steps,
    waits_for,
)
from quorumshift.report.nodes import Nodes
from quorumshift.report.view import View
from quorumshift.states import ROLLING_COMMENTS

MARK = "nodeByNode"
"""The key that its executions and their records have."""


class GuardView(View):
    messages = GuardMessages
    check = "check"
    stages = "nodes"
    new = "new"
    without_task = "missing"

    def sides(self) -> dict[str, str]:
        """A rollback also replaces tasks, so it has words of its own."""
        if get_mapping(get_mapping(self.document, "rollback"), "cluster"):
            return {"blue": "restored", "green": "to replace"}
        if get_mapping(self.document, "deployment").get("restores"):
            return {"blue": "to replace", "green": "restored"}
        return {"blue": "old", "green": "new"}

    def request(self) -> dict[str, Any]:
        return {key: one for key, one in super().request().items() if key != "deploymentConfig"}

    def traffic(self) -> Document:
        return {}

    def _is_at(self, pause: ApprovalPoint) -> bool:
        return bool(waits_for(self.document))

    @cached_property
    def _labels(self) -> Document:
        """Of the latest poll, and of those tasks that only the deployment's polls knew."""
        polls = (
            get_mapping(self.document, "observation"),
            get_mapping(get_mapping(self.document, "rollback"), "poll"),
        )
        return {key: one for poll in polls for key, one in get_mapping(poll, "labels").items()}

    def new_task(self, arn: str) -> str:
        label = get_mapping(self._labels, arn)
        if label.get("name", "") == label.get("task", ""):
            return f"{label.get('name') or arn_suffix(arn)}, a new task,"
        return f"a new task for {label['name']}"

    def named(self, text: str) -> str:
        return replace_addresses_with_names(
            text, {at: str(get_mapping(self._labels, at).get("name", at)) for at in self._labels}
        )

    def first_verdict(self, verdict: Document) -> str:
        """No poll has named the nodes yet."""
        leader = str(get_mapping(verdict, "evidence").get("leader") or "")
        text = super().first_verdict(verdict).replace(f"(leader {leader},", "(one leader,")
        return replace_addresses_with_names(text, {leader: "one leader"})

    def failed_task(self, arn: str) -> dict[str, str]:
        label = get_mapping(self._labels, arn)
        known = {"node": label.get("name"), "revision": label.get("revision")}
        return super().failed_task(arn) | {key: str(one) for key, one in known.items() if one}

    def label(self, address: str, number: str) -> dict[str, Any]:
        """An earlier release has stored no labels."""
        known = get_mapping(self._labels, address)
        return {"name": address, "new": number.startswith("g"), **known}

    def expects(self, verdict: Document) -> bool:
        return True  # it stops voters on purpose

    def undone_by(self, rollback: object) -> object:
        return None

    def versions(self, state: DeployState) -> VersionNames:
        return version_names(state)

    def handovers_of(self) -> str:
        return ""

    def progress(self, execution: Execution, place: Position) -> dict[str, Any]:
        return {MARK: _progress(execution, place)}

    def page(self) -> dict[str, Any]:
        return {MARK: True}

    def button(self, does: str, pause: ApprovalPoint | None, *, approves: bool = False) -> str:
        if pause is None:
            return "Stop this deployment and roll it back, one node at a time."
        then = self.messages.after_approval(pause)
        return (
            f"Continue the deployment: {then}."
            if approves
            else "Do not deploy this version to any more nodes."
        )

    def comment(self, state: str) -> str:
        return ROLLING_COMMENTS.get(state) or super().comment(state)

    def approval_ends(self, asked_at: float) -> float:
        """It waits until the deployment's deadline."""
        began = get_mapping(get_mapping(self.document, "observation"), "memory").get(
            "began", asked_at
        )
        return float(began + get_mapping(self.document, "timing").get("deadlineSeconds", 0))

    def frame(self) -> dict[str, Any]:
        """The bake, the verdict, the steps that are done, and where the deployment turned back."""
        headings = {colour: word.capitalize() for colour, word in self.sides().items()}
        meaning = get_mapping(get_mapping(self.document, "observation"), "meaning")
        verdict = {"wait": "", "succeeded": "good"}.get(meaning.get("decision", "wait"))
        found = {
            "sides": headings,
            "bakes": last_poll(self.document).get("phase") == Phase.BAKING,
            "verdict": str(meaning.get("error") or "bad") if verdict is None else verdict,
        }
        if not (done := steps(self.document)):
            return found
        forward = sum(not step["back"] for step in done)
        why = meaning.get("cause") or ""
        return found | {
            "steps": [
                {
                    "step": f"{step['kind']} {step.get('node') or step['address']}",
                    "why": step["reason"],
                }
                for step in done
            ],
            "votes": {"done": len(done)},
            "turns": [{"done": forward, "goal": "blue", "why": why}] * self._has_turned(),
        }

    def names(self, seen: ClusterObservation, before: Nodes | None) -> Nodes:
        return Nodes(seen, before, by_task=True)

    def observed_nodes(self) -> list[Document]:
        """The guard marks a task green unless ECS wants to replace it. That includes the tasks of
        services that haven't been updated yet, so show those as old."""
        nodes = super().observed_nodes()
        if self.sides()["green"] != self.new:
            return nodes
        old = {key for key in self._labels if get_mapping(self._labels, key).get("new") is False}
        return [
            {**node, "colour": "blue"}
            if node["colour"] == "green" and str(node["address"]) in old
            else node
            for node in nodes
        ]

    def old_tasks(self, first: ClusterObservation) -> set[str]:
        """A tool updates one service after the other, and until its turn a task is not outdated,
        so it is green. The locks have kept the first voters, so those have the old version."""
        record = get_mapping(
            get_mapping(get_mapping(self.document, "deployment"), "cache"), "record"
        )
        if len(get_mapping(record, "targets")) >= len(get_mapping(record, "before")):
            return set()
        return {one.task for one in first.voters if one.task and is_locked(one, first.at)}

    def coloured(self, seen: ClusterObservation, old: Collection[str]) -> ClusterObservation:
        if self._has_turned():
            return seen
        nodes = (replace(n, colour=Colour.BLUE) if n.task in old else n for n in seen.nodes)
        return replace(seen, nodes=tuple(nodes))

    def _has_turned(self) -> bool:
        return "poll" in get_mapping(self.document, "rollback")


def is_outage(document: Document) -> bool:
    """Whether an execution's last poll found the cluster down or rejecting writes. A guard up to
    0.5.0 only records when an outage began."""
    poll = last_poll(document)
    return bool(poll.get("outage", get_mapping(poll, "memory").get("downSince")))


def _progress(execution: Execution, place: Position) -> dict[str, Any]:
    """How far a rolling deployment is."""
    document = place.document
    state, rollback = DeployState.read(document), get_mapping(document, "rollback")
    statuses = [stage["status"] for stage in stages(document)]
    waits = waits_for(document) or str(rollback.get("reason") or "")
    ended = (rollout(document), get_mapping(rollback, "rollout"))
    superseded = any(one.get("replacedBy") for one in ended)
    poll = last_poll(document) if execution.running else {}
    return {
        "services": list(state.deployment.services),
        "nodes": len(statuses),
        "replaced": statuses.count("done"),
        "waitsFor": waits if execution.running else "",
        "restores": state.restores,
        "adoptsLeftovers": state.deployment.adopts_leftovers,
        "superseded": superseded,
        "held": state.outcome.held,
        "phase": _phase(ending(execution.status, place), document, superseded=superseded),
        "rule": poll.get("rule"),
        "due": poll.get("due") or [],
        "unblock": poll.get("unblock", ""),
    }


def _phase(result: ExecutionResult, document: Document, *, superseded: bool) -> str:
    if get_mapping(document, "outcome").get("held"):
        return Phase.HELD.value
    if result is ExecutionResult.RUNNING:
        return phase(document)
    back = Phase.SUPERSEDED if superseded else Phase.ROLLED_BACK
    went = Phase.ROLLED_BACK if DeployState.read(document).restores else Phase.DEPLOYED
    ends = {ExecutionResult.DEPLOYED: went, ExecutionResult.ROLLED_BACK: back}
    return ends.get(result, Phase.ENDED).value

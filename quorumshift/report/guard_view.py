"""Adapts ``watch``, ``history``, ``report`` and the web page to rolling deployments.

``document`` is the execution's JSON data, in which ``observation`` is the deployment's latest poll
and ``rollback.poll`` is the rollback's. A deployment whose ``restores`` key is true is itself a
rollback to the good version. The guard reuses the colours blue and green for old and new tasks.
"""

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
from quorumshift.domain.messages.execution import (
    Execution,
    ExecutionResult,
    Position,
    classify_execution,
)
from quorumshift.domain.messages.rollback import VersionNames
from quorumshift.domain.rules import Phase
from quorumshift.domain.serialization import get_mapping
from quorumshift.guard.views.messages import GuardMessages
from quorumshift.guard.views.version_names import version_names
from quorumshift.report.execution_data import (
    Document,
    explain_wait,
    get_last_poll,
    get_phase,
    get_rollout,
    list_completed_steps,
    list_stages,
)
from quorumshift.report.nodes import NodeNames
from quorumshift.report.view import View
from quorumshift.states import ROLLING_COMMENTS

ROLLING_KEY = "nodeByNode"
"""The JSON key that identifies the executions and records of rolling deployments."""


class GuardView(View):
    messages = GuardMessages
    check_noun = "check"
    stages_label = "nodes"
    new_task_adjective = "new"
    missing_task_label = "missing"

    def get_colour_labels(self) -> dict[str, str]:
        """Map each colour to the label for its tasks.

        When a deployment is rolled back, the good version is blue. When the whole execution is a
        rollback, the good version is the one being deployed, so it's green.
        """
        if get_mapping(get_mapping(self.document, "rollback"), "cluster"):
            return {"blue": "restored", "green": "to replace"}
        if get_mapping(self.document, "deployment").get("restores"):
            return {"blue": "to replace", "green": "restored"}
        return {"blue": "old", "green": "new"}

    def get_request_options(self) -> dict[str, Any]:
        """Return the request's options without the unused traffic-shifting strategy."""
        return {
            key: value
            for key, value in super().get_request_options().items()
            if key != "deploymentConfig"
        }

    def get_traffic(self) -> Document:
        """Return no traffic split, because a rolling deployment doesn't shift traffic."""
        return {}

    def _is_at(self, pause: ApprovalPoint) -> bool:
        """Whether the deployment is waiting. Its approvals aren't tied to a stage, so any wait
        counts."""
        return bool(explain_wait(self.document))

    @cached_property
    def _labels(self) -> Document:
        """The nodes' display details (such as ``name`` and ``revision``), by address or task ARN.

        The rollback's poll takes precedence, but tasks that only the deployment saw are kept.
        """
        polls = (
            get_mapping(self.document, "observation"),
            get_mapping(get_mapping(self.document, "rollback"), "poll"),
        )
        return {key: label for poll in polls for key, label in get_mapping(poll, "labels").items()}

    def describe_new_task(self, arn: str) -> str:
        """Describe a new task by its node's name, or by its ID if the node has no other name."""
        label = get_mapping(self._labels, arn)
        if label.get("name", "") == label.get("task", ""):
            return f"{label.get('name') or arn_suffix(arn)}, a new task,"
        return f"a new task for {label['name']}"

    def insert_node_names(self, text: str) -> str:
        """Replace the node addresses in ``text`` with the nodes' names."""
        names = {key: str(get_mapping(self._labels, key).get("name", key)) for key in self._labels}
        return replace_addresses_with_names(text, names)

    def describe_initial_health(self, verdict: Document) -> str:
        """Describe the cluster's health before the deployment, writing "one leader" in place of the
        leader's address because no poll has named the nodes yet."""
        leader = str(get_mapping(verdict, "evidence").get("leader") or "")
        text = (
            super().describe_initial_health(verdict).replace(f"(leader {leader},", "(one leader,")
        )
        return replace_addresses_with_names(text, {leader: "one leader"})

    def get_failed_task_details(self, arn: str) -> dict[str, str]:
        """Return a failed task's ``node`` and ``revision``, where they're known."""
        label = get_mapping(self._labels, arn)
        details = {"node": label.get("name"), "revision": label.get("revision")}
        return super().get_failed_task_details(arn) | {
            key: str(value) for key, value in details.items() if value
        }

    def build_node_label(self, address: str, short_name: str) -> dict[str, Any]:
        """Return a node's stored label for the web page.

        Earlier releases stored none, so the name defaults to the address, and a node counts as new
        if it has a green short name such as ``g1``.
        """
        stored_label = get_mapping(self._labels, address)
        return {"name": address, "new": short_name.startswith("g"), **stored_label}

    def is_expected_verdict(self, verdict: Document) -> bool:
        """Treat every health verdict as normal, because the deployment stops voters on purpose."""
        return True

    def get_visible_rollback_id(self, rollback_id: object) -> object:
        """Hide the rollback's ID, because it isn't a deployment that the operator can look up."""
        return None

    def get_version_names(self, state: DeployState) -> VersionNames:
        return version_names(state)

    def get_handover_deployment_id(self) -> str:
        """Return no ID, because a rolling deployment has no handover executions."""
        return ""

    def build_record_extras(self, execution: Execution, position: Position) -> dict[str, Any]:
        return {ROLLING_KEY: _summarize_progress(execution, position)}

    def build_page_extras(self) -> dict[str, Any]:
        """Tell the web page that this is a rolling deployment."""
        return {ROLLING_KEY: True}

    def describe_button(
        self, default_text: str, pause: ApprovalPoint | None, *, approves: bool = False
    ) -> str:
        """Describe the live page's approve or reject button, or its stop button if ``pause`` is
        ``None``."""
        if pause is None:
            return "Stop this deployment and roll it back, one node at a time."
        next_action = self.messages.after_approval(pause)
        return (
            f"Continue the deployment: {next_action}."
            if approves
            else "Do not deploy this version to any more nodes."
        )

    def describe_state(self, state: str) -> str:
        return ROLLING_COMMENTS.get(state) or super().describe_state(state)

    def get_approval_deadline(self, asked_at: float) -> float:
        """Return the deployment's own deadline in epoch seconds, which also limits approvals."""
        history = get_mapping(get_mapping(self.document, "observation"), "memory")
        began = history.get("began", asked_at)
        return float(began + get_mapping(self.document, "timing").get("deadlineSeconds", 0))

    def build_frame_extras(self) -> dict[str, Any]:
        """Build the rolling deployment's keys for the web page's current frame.

        They hold each colour's heading, whether a node is baking, the verdict on the new version,
        the completed steps, and the step count at which any rollback began (``turns``).
        """
        headings = {colour: word.capitalize() for colour, word in self.get_colour_labels().items()}
        assessment = get_mapping(get_mapping(self.document, "observation"), "meaning")
        # Any other decision is a failure, which is shown by its error name.
        verdict = {"wait": "", "succeeded": "good"}.get(assessment.get("decision", "wait"))
        extras = {
            "sides": headings,
            "bakes": get_last_poll(self.document).get("phase") == Phase.BAKING,
            "verdict": str(assessment.get("error") or "bad") if verdict is None else verdict,
        }
        if not (completed := list_completed_steps(self.document)):
            return extras
        forward_count = sum(not step["back"] for step in completed)
        turn = {"done": forward_count, "goal": "blue", "why": assessment.get("cause") or ""}
        return extras | {
            "steps": [
                {
                    "step": f"{step['kind']} {step.get('node') or step['address']}",
                    "why": step["reason"],
                }
                for step in completed
            ],
            "votes": {"done": len(completed)},
            "turns": [turn] if self._has_rollback_started() else [],
        }

    def assign_short_names(
        self, observation: ClusterObservation, before: NodeNames | None
    ) -> NodeNames:
        """Give the nodes short names that follow their tasks, since a task's colour can change."""
        return NodeNames(observation, before, by_task=True)

    def observed_nodes(self) -> list[Document]:
        """Return the nodes as last observed, with the old version's tasks in blue.

        The guard marks a task green unless ECS wants to replace it. That includes the tasks of
        services that haven't been updated yet, so correct those, except during a rollback.
        """
        nodes = super().observed_nodes()
        is_rollback = self.get_colour_labels()["green"] != self.new_task_adjective
        if is_rollback:
            return nodes
        old = {key for key in self._labels if get_mapping(self._labels, key).get("new") is False}
        return [
            {**node, "colour": "blue"}
            if node["colour"] == "green" and str(node["address"]) in old
            else node
            for node in nodes
        ]

    def find_old_tasks(self, first_observation: ClusterObservation) -> set[str]:
        """Find the old version's tasks if only some of the services have been updated so far.

        A tool may update one service at a time, and the other services' tasks look current (green)
        until their turn. ECS can't have replaced the voters that are locked in the first
        observation, so those run the old version.
        """
        cache = get_mapping(get_mapping(self.document, "deployment"), "cache")
        record = get_mapping(cache, "record")
        # "targets" has an entry for each updated service, and "before" for every service.
        if len(get_mapping(record, "targets")) >= len(get_mapping(record, "before")):
            return set()
        return {
            voter.task
            for voter in first_observation.voters
            if voter.task and is_locked(voter, first_observation.at)
        }

    def recolour_old_tasks(
        self, observation: ClusterObservation, old_tasks: Collection[str]
    ) -> ClusterObservation:
        """Colour ``old_tasks`` blue for the web page, unless the rollback has started."""
        if self._has_rollback_started():
            return observation
        nodes = (
            replace(node, colour=Colour.BLUE) if node.task in old_tasks else node
            for node in observation.nodes
        )
        return replace(observation, nodes=tuple(nodes))

    def _has_rollback_started(self) -> bool:
        return "poll" in get_mapping(self.document, "rollback")


def is_outage(document: Document) -> bool:
    """Whether an execution's last poll found the cluster down or rejecting writes. A guard up to
    0.5.0 only records when an outage began."""
    poll = get_last_poll(document)
    return bool(poll.get("outage", get_mapping(poll, "memory").get("downSince")))


def _summarize_progress(execution: Execution, position: Position) -> dict[str, Any]:
    """Summarize a rolling deployment's progress for its JSON record. Each stage is one node."""
    document = position.document
    state = DeployState.read(document)
    rollback = get_mapping(document, "rollback")
    node_statuses = [stage["status"] for stage in list_stages(document)]
    wait_reason = explain_wait(document) or str(rollback.get("reason") or "")
    rollouts = (get_rollout(document), get_mapping(rollback, "rollout"))
    superseded = any(engine_status.get("replacedBy") for engine_status in rollouts)
    poll = get_last_poll(document) if execution.running else {}
    return {
        "services": list(state.deployment.services),
        "nodes": len(node_statuses),
        "replaced": node_statuses.count("done"),
        "waitsFor": wait_reason if execution.running else "",
        "restores": state.reverts,
        "undoesHold": state.deployment.undoes_hold,
        # False for a guard up to 0.5.0, under which a deployment tool could supersede itself.
        "adoptsLeftovers": state.deployment.adopts_leftovers,
        "superseded": superseded,
        "held": state.outcome.held,
        "phase": _choose_phase(
            classify_execution(execution.status, position), document, superseded=superseded
        ),
        "rule": poll.get("rule"),
        "due": poll.get("due") or [],
        "unblock": poll.get("unblock", ""),  # how to end a wait during which writes are rejected
    }


def _choose_phase(result: ExecutionResult, document: Document, *, superseded: bool) -> str:
    """Choose the phase to report for a running or finished execution. One that successfully
    reverted an unfinished deployment counts as rolled back."""
    if get_mapping(document, "outcome").get("held"):
        return Phase.HELD.value
    if result is ExecutionResult.RUNNING:
        return get_phase(document)
    after_rollback = Phase.SUPERSEDED if superseded else Phase.ROLLED_BACK
    after_success = Phase.ROLLED_BACK if DeployState.read(document).reverts else Phase.DEPLOYED
    final_phases = {
        ExecutionResult.DEPLOYED: after_success,
        ExecutionResult.ROLLED_BACK: after_rollback,
    }
    return final_phases.get(result, Phase.ENDED).value

"""Reconstructs a deployment's state at each moment from the histories of its executions.

``deploy`` polls everything every half minute, and ``handover`` observes the Raft cluster before
each step. Each observation becomes a *frame*. A frame holds only what has changed, so that the page
stays small.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from quorumshift.domain.cluster.health import assess, lag_of
from quorumshift.domain.cluster.observation import ClusterObservation, Node, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.deployment.approval import TRAFFIC
from quorumshift.domain.handover.locks import is_locked
from quorumshift.domain.handover.memory import Iteration, IterationDecision, StepResult
from quorumshift.domain.handover.steps import PathRow
from quorumshift.domain.messages.execution import Event, EventType
from quorumshift.domain.serialization import from_json, get_mapping, to_json
from quorumshift.report.execution_data import (
    Document,
    alarms,
    approval,
    nodes,
    rollout,
    stages,
    texts,
    verdict,
    waits_for,
)
from quorumshift.report.nodes import Nodes
from quorumshift.report.plan import step_text
from quorumshift.report.view import View
from quorumshift.report.views import view_of
from quorumshift.states import ACT, OBSERVE, PLAN, STATES, WAITS

STAGES_SAY = {
    "BeforeInstall": "Checking the cluster and locking its voters",
    "Install": "Starting the green tasks",
    "AfterInstall": "Checking the green tasks",
    "AllowTestTraffic": "Routing test traffic to green",
    "AfterAllowTestTraffic": "Sending test requests to green",
    "BeforeAllowTraffic": "Checking the cluster again before shifting traffic",
    "AllowTraffic": "Shifting traffic to green",
    "AfterAllowTraffic": "Moving the votes to green",
}
"""What happens at each stage of a deployment."""
_VOTES_MOVE = "AfterAllowTraffic"


class SnapshotSeries:
    """Collects ``frames``: JSON objects, oldest first, with ``at`` (epoch seconds) and those of
    these keys that have changed.


    ``says``: what happens, in a few words.
    ``traffic``: ``{"blue", "green"}`` in percent.
    ``stages``: the deployment's stages, ``{"name", "status"}``.
    ``alarms``: the names of those in ALARM state.
    ``nodes``: each node with its name, colour, zone, standing, lock, and lag in log entries.
    ``cluster``: ``{"leader", "term", "voters", "healthy", "quorum", "tolerance"}``.
    ``steps``: of the handover, all of them: ``{"step", "why", "tolerance", "noReturn"}``.
    ``noReturn`` is true of the step from which the quorum needs green.
    ``votes``: how far it is: ``{"goal", "done", "crossed", "refused"}``; ``done`` counts steps.
    ``turns``: where the handover changed its goal: ``{"done", "goal", "why"}``.
    ``approval``: ``{"testUrl", "until"}`` while it waits for an approval; empty afterwards.
    ``sides``: in a rolling deployment, the heading of each colour's nodes.
    ``bakes``, ``verdict``: in that too, whether a node bakes, and ``good`` or the error's name.

    A rolling deployment has no ``traffic``, and only those ``steps`` that are done.
    """

    def __init__(self, policy: Policy) -> None:
        self.frames: list[dict[str, Any]] = []
        self._policy = policy
        self._shown: dict[str, Any] = {}
        self._names: Nodes | None = None
        self._planned: Iteration | None = None
        self._done: list[dict[str, Any]] = []
        self._ahead: list[dict[str, Any]] = []
        self._turns: list[dict[str, Any]] = []
        self._before_hook: float | None = None
        """The last poll before the hook that may ask for an approval of the traffic. That hook's
        hour is counted from here: rather a poll too early than too late."""
        self._says = ""
        self._view = View({})
        """Of the latest event."""
        self._old: set[str] = set()
        self._looked = 0.0
        """When the displayed state of the cluster was observed."""

    def take(self, event: Event) -> None:
        """Add one event of ``deploy``."""
        self._view = view_of(event.document, type(self._view))
        if event.type is EventType.ENTERED and event.state in STATES:
            if not STATES[event.state].quiet:
                self._add(event.at, says=_first_sentence(self._view.comment(event.state)))
        # A wait ends with the poll before it, which the handover may have superseded.
        elif event.type is EventType.LEFT and event.document and event.state not in WAITS:
            self._add(event.at, **self._deployment(event.document), **self._approval(event))

    def take_handover(self, event: Event) -> None:
        """Add one event of ``handover``."""
        if event.type is EventType.ENDED:
            self._says = ""
        if event.type is not EventType.LEFT or event.state not in (OBSERVE, PLAN, ACT):
            return
        try:
            found = self._handover(event.state, event.document)
        except (KeyError, ValueError):  # of another version, or cut off
            return
        self._add(event.at, **found)

    def _add(self, at: float, **found: Any) -> None:
        changed = {key: new for key, new in found.items() if self._shown.get(key) != new}
        if changed:
            self._shown |= changed
            # Two histories are read one after the other, so the later one may be a moment behind.
            last = self.frames[-1]["at"] if self.frames else 0.0
            self.frames.append({"at": max(last, round(at, 2)), **changed})

    def _deployment(self, document: Document) -> dict[str, Any]:
        found: dict[str, Any] = {}
        if known := stages(document):
            found["stages"] = [{"name": one["name"], "status": one["status"]} for one in known]
        if rollout(document):  # ECS reports no stages during a rollback
            found["says"] = self._says_of(document, known)
        if weights := self._view.traffic():
            found["traffic"] = {colour: weights[colour] for colour in ("blue", "green")}
        if told := alarms(document):
            found["alarms"] = [str(one["name"]) for one in told if one["ringing"]]
        found |= self._cluster_of(document)
        return found | self._view.frame()

    def _approval(self, event: Event) -> dict[str, Any]:
        """What the operator needs for an answer, while the deployment waits for one."""
        document = event.document
        status = {one["name"]: one["status"] for one in stages(document)}
        if self._before_hook is None or status.get(TRAFFIC.stage, "pending") == "pending":
            self._before_hook = event.at
        if not self._view.waits_for_approval():
            return {"approval": {}} if "approval" in self._shown else {}
        until = self._view.approval_ends(self._before_hook)
        return {"approval": {"testUrl": approval(document).test_url, "until": until}}

    def _says_of(self, document: Document, known: list[Document]) -> str:
        stop = get_mapping(document, "stop")
        if stop.get("unstoppable"):
            return "The deployment can no longer be stopped, and will run to completion"
        if rollback := get_mapping(document, "rollback").get("reason"):
            return f"Rolling back: {rollback}"
        if stop and stop.get("progress") != "succeeded":  # else it was too late to stop it
            return "The deployment is being rolled back"
        if pause := self._view.waits_for_approval():
            then = self._view.messages.after_approval(pause)
            return f"Waiting for approval before {then}"
        running = next((str(one["name"]) for one in known if one["status"] == "running"), "")
        if waits := waits_for(document):
            return waits
        if running == _VOTES_MOVE and self._says:
            return self._says
        if running == _VOTES_MOVE and get_mapping(
            get_mapping(document, "observation"), "analysis"
        ).get("waits"):
            return "Green has all the traffic. Checking its metrics before the handover"
        if running == _VOTES_MOVE and self._planned is None and _only_blue_is_in(document):
            return "Green has all the traffic, but the blue tasks are still the voters"
        return STAGES_SAY.get(running, str(self._shown.get("says", "")))

    def _cluster_of(self, document: Document) -> dict[str, Any]:
        looks = (get_mapping(document, key).get("cluster") for key in ("rollback", "observation"))
        told = next((look for look in looks if isinstance(look, Mapping)), None)
        if told is None:
            return {}
        try:
            seen = from_json(ClusterObservation, told)
        except ValueError:  # of another version, or cut off
            return {}
        if not self._names:
            self._old = self._view.old_tasks(seen)
        seen = self._view.coloured(seen, self._old)
        return self._cluster(seen, get_mapping(verdict(document), "evidence"))

    def _cluster(self, seen: ClusterObservation, judged: Document) -> dict[str, Any]:
        """Return the nodes and the cluster's figures; empty if a later observation is already
        shown, because ``deploy`` carries a stale one from state to state. ``judged``: the verdict's
        evidence; if empty, it is computed here."""
        self._names = self._view.names(seen, self._names)
        if seen.at < self._looked:
            return {}
        self._looked = seen.at
        found = judged or to_json(assess(seen, self._policy).evidence)
        healthy, leader = set(texts(found, "healthy")), str(found.get("leader") or "")
        labels = {
            n.address: self._view.label(n.address, self._names[n.address]) for n in seen.nodes
        }
        return {
            "nodes": [labels[n.address] | _node(n, seen, leader, healthy) for n in seen.nodes],
            "cluster": {
                "leader": labels[leader]["name"] if leader in labels else None,
                "term": found.get("term"),
                "voters": len(seen.voters),
                "healthy": len(healthy),
                "quorum": found.get("quorum"),
                "tolerance": found.get("tolerance"),
            },
        }

    def _handover(self, state: str, document: Document) -> dict[str, Any]:
        """What an iteration of ``handover`` shows. Raises ``KeyError`` and ``ValueError``."""
        if state == OBSERVE:
            return self._cluster(from_json(ClusterState, document["observation"]).cluster, {})
        refused = ""
        if state == PLAN:
            before, self._planned = self._planned, from_json(Iteration, document["plan"])
            if before and before.goal is not self._planned.goal:
                goal, why = self._planned.goal.value, self._planned.rollback_reason
                self._turns = [*self._turns, {"done": len(self._done), "goal": goal, "why": why}]
            self._ahead = [self._row(row) for row in self._planned.plan.path[1:]]
        elif self._planned is not None:
            refused = from_json(StepResult, document["act"]).refused
            if not refused:
                self._done, self._ahead = [*self._done, *self._ahead[:1]], self._ahead[1:]
        return self._votes(refused)

    def _votes(self, refused: str) -> dict[str, Any]:
        planned = self._planned
        if planned is None:
            return {}
        if planned.decision is IterationDecision.STEP and self._ahead:
            self._says = f"Moving the votes to {planned.goal}: {self._ahead[0]['step']}"
        elif planned.decision in (IterationDecision.STEP, IterationDecision.DONE):
            self._says = f"The {planned.goal} tasks are the voters"
        else:
            self._says = f"The handover is waiting: {planned.reason}"
        votes = {
            "goal": planned.goal.value,
            "done": len(self._done),
            "crossed": planned.plan.needs_green,
            "refused": refused,
        }
        steps = [*self._done, *self._ahead]
        return {"says": self._says, "steps": steps, "votes": votes, "turns": self._turns}

    def _row(self, row: PathRow) -> dict[str, Any]:
        return {
            "step": step_text(row.step, self._names) if self._names else "",
            "why": row.step.reason if row.step else "",
            "tolerance": row.tolerance,
            "noReturn": row.point_of_no_return,
        }


def _node(node: Node, seen: ClusterObservation, leader: str, healthy: set[str]) -> dict[str, Any]:
    votes, leading = node.role is RaftRole.VOTER, seen.node(leader)
    follows = node.report and node.role is not RaftRole.NON_MEMBER and not seen.declared
    return {
        "address": node.address,
        "colour": node.colour.value,
        "zone": node.zone,
        "standing": "node" if seen.declared and votes else node.role.value,
        "leads": node.address == leader,
        "healthy": node.address in healthy if votes else node.ready,
        "lag": lag_of(node, leading) if follows and leading and leading.report else None,
        "locked": is_locked(node, seen.at),
        "ended": node.task is None and not node.ready,
    }


def _only_blue_is_in(document: Document) -> bool:
    """Whether all members are blue. ECS bakes green in its last stage, before the votes move."""
    members = (node for node in nodes(document) if node["standing"] in ("voter", "learner"))
    return {node["colour"] for node in members} == {"blue"}


def _first_sentence(text: str) -> str:
    return text.partition(". ")[0].rstrip(".?")

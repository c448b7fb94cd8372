"""Reconstructs a deployment's state at each moment from the histories of its executions.

``deploy`` polls everything every half minute, and ``handover`` observes the Raft cluster before
each step. Each observation becomes a *frame*. A frame holds only what has changed, so that the page
stays small.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from quorumshift.domain.cluster.health import assess, lag_of
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.data import from_json, table, to_json
from quorumshift.domain.deployment.approval import HOOK_MINUTES, TRAFFIC
from quorumshift.domain.handover.locks import is_locked
from quorumshift.domain.handover.memory import Iteration, IterationDecision, StepResult
from quorumshift.domain.handover.steps import PathRow
from quorumshift.domain.messages.execution import Event, EventType
from quorumshift.report.findings import (
    Document,
    alarms,
    approval,
    node_by_node,
    nodes,
    rollout,
    sides,
    stages,
    steps,
    texts,
    traffic,
    verdict,
    waits_for,
    waits_for_approval,
)
from quorumshift.report.nodes import Nodes
from quorumshift.report.plan import step_text
from quorumshift.states import ACT, OBSERVE, PLAN, ROLLING_COMMENTS, STATES, WAITS

STAGES_SAY = {
    "BeforeInstall": "The Raft cluster is checked, and its votes are locked",
    "Install": "Green starts beside blue",
    "AfterInstall": "Green's tasks are checked",
    "AllowTestTraffic": "Test requests are led to green",
    "AfterAllowTestTraffic": "Green is tried with test requests",
    "BeforeAllowTraffic": "The Raft cluster is checked again before users get green",
    "AllowTraffic": "Users move to green",
    "AfterAllowTraffic": "The votes move to green",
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
        self._node_by_node = False
        self._old: set[str] = set()
        self._looked = 0.0
        """When the displayed state of the cluster was observed."""

    def take(self, event: Event) -> None:
        """Add one event of ``deploy``."""
        self._node_by_node |= node_by_node(event.document)
        if event.type is EventType.ENTERED and event.state in STATES:
            if not STATES[event.state].quiet:
                own = ROLLING_COMMENTS.get(event.state) if self._node_by_node else ""
                self._add(event.at, says=_first_sentence(own or STATES[event.state].comment))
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
        if weights := traffic(document):
            found["traffic"] = {colour: weights[colour] for colour in ("blue", "green")}
        if told := alarms(document):
            found["alarms"] = [str(one["name"]) for one in told if one["ringing"]]
        found |= self._cluster_of(document)
        return found | (self._steps_of(document) if self._node_by_node else {})

    def _steps_of(self, document: Document) -> dict[str, Any]:
        """The steps of a rolling deployment, and where it turned back."""
        headings = {colour: word.capitalize() for colour, word in sides(document).items()}
        if not (done := steps(document)):
            return {"sides": headings}
        names = self._names.name_or_address if self._names else str
        forward = sum(not step["back"] for step in done)
        why = table(table(document, "observation"), "meaning").get("cause") or ""
        turned = "poll" in table(document, "rollback")
        return {
            "sides": headings,
            "steps": [
                {"step": f"{step['kind']} {names(step['address'])}", "why": step["reason"]}
                for step in done
            ],
            "votes": {"done": len(done)},
            "turns": [{"done": forward, "goal": "blue", "why": why}] * turned,
        }

    def _approval(self, event: Event) -> dict[str, Any]:
        """What the operator needs for an answer, while the deployment waits for one."""
        document = event.document
        status = {one["name"]: one["status"] for one in stages(document)}
        if self._before_hook is None or status.get(TRAFFIC.stage, "pending") == "pending":
            self._before_hook = event.at
        if not waits_for_approval(document):
            return {"approval": {}} if "approval" in self._shown else {}
        asked = approval(document)
        until = asked.until or self._before_hook + HOOK_MINUTES * 60
        if self._node_by_node:  # it waits until the deployment's deadline
            began = table(table(document, "observation"), "memory").get("began", event.at)
            until = began + table(document, "timing").get("deadlineSeconds", 0)
        return {"approval": {"testUrl": asked.test_url, "until": until}}

    def _says_of(self, document: Document, known: list[Document]) -> str:
        stop = table(document, "stop")
        if stop.get("unstoppable"):
            return "The deployment cannot be stopped any more, and goes on to its end"
        if rollback := table(document, "rollback").get("reason"):
            return f"Rolling back: {rollback}"
        if stop and stop.get("progress") != "succeeded":  # else it was too late to stop it
            return "The deployment is being rolled back"
        if pause := waits_for_approval(document):
            who, then = "It" if self._node_by_node else "Green", pause.leads_to(self._node_by_node)
            return f"{who} waits for an approval before {then}: approve or reject it"
        running = next((str(one["name"]) for one in known if one["status"] == "running"), "")
        if waits := waits_for(document):
            return f"{running} of {len(known)}: {waits}" if running else waits
        if running == _VOTES_MOVE and self._says:
            return self._says
        if running == _VOTES_MOVE and table(table(document, "observation"), "analysis").get(
            "waits"
        ):
            return "Green has all users, and the votes wait for its metrics"
        if running == _VOTES_MOVE and self._planned is None and _only_blue_is_in(document):
            return "Green has all users, and blue still has the votes"
        return STAGES_SAY.get(running, str(self._shown.get("says", "")))

    def _cluster_of(self, document: Document) -> dict[str, Any]:
        looks = (table(document, key).get("cluster") for key in ("rollback", "observation"))
        told = next((look for look in looks if isinstance(look, Mapping)), None)
        if told is None:
            return {}
        try:
            seen = from_json(ClusterObservation, told)
        except ValueError:  # of another version, or cut off
            return {}
        if self._node_by_node and "poll" not in table(document, "rollback"):
            seen = self._with_old_ones_blue(seen, document)
        return self._cluster(seen, table(verdict(document), "evidence"))

    def _with_old_ones_blue(
        self, seen: ClusterObservation, document: Document
    ) -> ClusterObservation:
        """A tool updates one service after the other, and until its turn a task is not outdated,
        so it is green. The locks have kept the first voters, so those have the old version."""
        record = table(table(table(document, "deployment"), "cache"), "record")
        if not self._names and len(table(record, "targets")) < len(table(record, "before")):
            self._old = {one.task for one in seen.voters if one.task and is_locked(one, seen.at)}
        nodes = (replace(n, colour=Colour.BLUE) if n.task in self._old else n for n in seen.nodes)
        return replace(seen, nodes=tuple(nodes))

    def _cluster(self, seen: ClusterObservation, judged: Document) -> dict[str, Any]:
        """Return the nodes and the cluster's figures; empty if a later observation is already
        shown, because ``deploy`` carries a stale one from state to state. ``judged``: the verdict's
        evidence; if empty, it is computed here."""
        self._names = Nodes(seen, self._names, by_task=self._node_by_node)
        if seen.at < self._looked:
            return {}
        self._looked = seen.at
        found = judged or to_json(assess(seen, self._policy).evidence)
        healthy, leader = set(texts(found, "healthy")), str(found.get("leader") or "")
        return {
            "nodes": [
                _node(node, self._names[node.address], seen, leader, healthy) for node in seen.nodes
            ],
            "cluster": {
                "leader": self._names[leader] if seen.node(leader) else None,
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
            self._says = f"The votes move to {planned.goal}: {self._ahead[0]['step']}"
        elif planned.decision in (IterationDecision.STEP, IterationDecision.DONE):
            self._says = f"The votes are with {planned.goal}"
        else:
            self._says = f"The votes wait: {planned.reason}"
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


def _node(
    node: Node, name: str, seen: ClusterObservation, leader: str, healthy: set[str]
) -> dict[str, Any]:
    votes, leading = node.role is RaftRole.VOTER, seen.node(leader)
    follows = node.report and node.role is not RaftRole.NON_MEMBER and not seen.declared
    return {
        "name": name,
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

"""Reconstructs a deployment's state at each moment from the histories of its executions.

``deploy`` polls everything every half minute, and ``handover`` observes the Raft cluster before
each step. Each observation becomes a *frame*. A frame holds only what has changed, so that the page
stays small. A node's ``standing`` is its role.
"""

from collections.abc import Mapping
from typing import Any

from quorumshift.domain.cluster.health import Verdict, assess_health, measure_lag
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.deployment.alarm_versions import add_version_clause
from quorumshift.domain.deployment.approval import HOOK_MINUTES, TRAFFIC
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.progress import StageStatus
from quorumshift.domain.handover.locks import is_locked
from quorumshift.domain.handover.memory import Iteration, IterationDecision, StepResult
from quorumshift.domain.handover.steps import PathRow
from quorumshift.domain.messages.execution import Event, EventType
from quorumshift.domain.messages.outcome import Messages
from quorumshift.domain.serialization import from_json, to_json
from quorumshift.report.model.nodes import NodeNames
from quorumshift.report.model.progress import Progress
from quorumshift.report.read.execution import ExecutionData
from quorumshift.report.read.progress import read_progress
from quorumshift.report.read.rolling import load_rolling_reader
from quorumshift.states import ACT, OBSERVE, PLAN, ROLLING_COMMENTS, STATES, WAITS

STAGE_CAPTIONS = {
    "BeforeInstall": "Checking the cluster and locking its voters",
    "Install": "Starting the green tasks",
    "AfterInstall": "Checking the green tasks",
    "AllowTestTraffic": "Routing test traffic to green",
    "AfterAllowTestTraffic": "Sending test requests to green",
    "BeforeAllowTraffic": "Checking the cluster again before shifting traffic",
    "AllowTraffic": "Shifting traffic to green",
    "AfterAllowTraffic": "Moving the votes to green",
}


class FrameSeries:
    """Collects ``frames``: JSON objects, oldest first, with ``at`` (epoch seconds) and those of
    these keys that have changed.

    ``says``: a short caption that describes what is happening.
    ``traffic``: ``{"blue", "green"}`` in percent.
    ``stages``: the deployment's stages, ``{"name", "status"}``.
    ``alarms``: those in ALARM state, each with the version that it measures if that's known.
    ``nodes``: each node with its name, colour, zone, standing, lock, and lag in log entries.
    ``cluster``: ``{"leader", "term", "voters", "healthy", "quorum", "tolerance"}``.
    ``steps``: the completed and planned steps: ``{"step", "why", "tolerance", "noReturn"}``.
    ``noReturn`` is true of the step from which the quorum needs green.
    ``votes``: the handover's progress: ``{"goal", "done", "crossed", "refused"}``. ``done`` counts
    steps, ``crossed`` means that the quorum needs green, and ``refused`` is why a step failed.
    ``turns``: where the handover changed its goal: ``{"done", "goal", "why"}``.
    ``approval``: ``{"testUrl", "until"}`` while it waits for an approval; empty afterwards.
    ``sides``: in a rolling deployment, the heading of each colour's nodes.
    ``bakes``: in a rolling deployment, whether a node is baking.
    ``verdict``: in a rolling deployment, ``good`` or the error's name, once that is decided.

    A rolling deployment has no ``traffic``, and only those ``steps`` that are done.
    """

    def __init__(self, policy: Policy) -> None:
        self.frames: list[dict[str, Any]] = []
        self._policy = policy
        self._current_fields: dict[str, Any] = {}
        self._names: NodeNames | None = None
        self._iteration: Iteration | None = None
        self._completed_steps: list[dict[str, Any]] = []
        self._remaining_steps: list[dict[str, Any]] = []
        self._goal_changes: list[dict[str, Any]] = []
        self._before_hook_at: float | None = None
        """The time of the last poll before the traffic approval's hook started. The hook's one-hour
        timeout is counted from here, so that the displayed deadline is early rather than late."""
        self._handover_caption = ""
        self._is_rolling = False
        self._labels: Mapping[str, dict[str, Any]] = {}
        self._observed_at = 0.0
        """When the displayed state of the cluster was observed."""

    def add_event(self, event: Event) -> None:
        """Add a ``deploy`` event. Entering a state sets the caption, and leaving one adds data."""
        if event.type is EventType.ENTERED and event.state in STATES:
            if not STATES[event.state].is_hidden_in_reports:
                comments = ROLLING_COMMENTS if self._is_rolling else {}
                comment = comments.get(event.state, STATES[event.state].comment)
                self._add_frame(event.at, says=comment.partition(". ")[0].rstrip(".?"))
        # A wait state's output repeats the previous poll, and the handover may have newer data.
        elif event.type is EventType.LEFT and event.document and event.state not in WAITS:
            data = ExecutionData.read(event.document)
            progress = read_progress(data)
            rolling = load_rolling_reader() if data.is_rolling else None
            self._is_rolling = data.is_rolling
            self._labels = rolling.read_labels(data) if rolling else {}
            self._add_frame(
                event.at,
                **self._build_deployment_fields(data, progress),
                **(rolling.build_frame_fields(data, progress) if rolling else {}),
                **self._track_approval(event.at, progress),
            )

    def add_handover_event(self, event: Event) -> None:
        """Add a ``handover`` event. Only its observe, plan and act states produce frames."""
        if event.type is EventType.ENDED:
            self._handover_caption = ""
        if event.type is not EventType.LEFT or event.state not in (OBSERVE, PLAN, ACT):
            return
        try:
            fields = self._track_handover(event.state, event.document)
        except KeyError, ValueError:  # the data is truncated, or from another release
            return
        self._add_frame(event.at, **fields)

    def _add_frame(self, at: float, **fields: Any) -> None:
        """Append a frame with the fields that have changed, if any have."""
        changed = {
            key: value for key, value in fields.items() if self._current_fields.get(key) != value
        }
        if changed:
            self._current_fields |= changed
            # Two histories are read one after the other, so the later one may be a moment behind.
            previous_at = self.frames[-1]["at"] if self.frames else 0.0
            self.frames.append({"at": max(previous_at, round(at, 2)), **changed})

    def _build_deployment_fields(self, data: ExecutionData, progress: Progress) -> dict[str, Any]:
        """Build the frame fields that both modes have."""
        fields: dict[str, Any] = {}
        if progress.stages:  # ECS reports none during a rollback
            fields["stages"] = [
                {"name": stage.name, "status": stage.status.value} for stage in progress.stages
            ]
        if data.poll.deployment:
            fields["says"] = self._choose_caption(data, progress)
        if progress.traffic:
            fields["traffic"] = to_json(progress.traffic)
        if progress.alarms:
            firing = (alarm for alarm in progress.alarms if alarm.firing)
            fields["alarms"] = [add_version_clause(alarm.name, alarm.measures) for alarm in firing]
        if progress.cluster:
            fields |= self._build_cluster_fields(progress.cluster, progress.verdict)
        return fields

    def _track_approval(self, at: float, progress: Progress) -> dict[str, Any]:
        """Return the ``approval`` field while an approval is pending, and clear it afterwards."""
        statuses = {stage.name: stage.status for stage in progress.stages}
        hook_status = statuses.get(TRAFFIC.stage, StageStatus.PENDING)
        if self._before_hook_at is None or hook_status is StageStatus.PENDING:
            self._before_hook_at = at
        if not progress.approval:
            return {"approval": {}} if "approval" in self._current_fields else {}
        until = progress.approval.until or self._before_hook_at + HOOK_MINUTES * 60
        return {"approval": {"testUrl": progress.approval.test_url, "until": until}}

    def _choose_caption(self, data: ExecutionData, progress: Progress) -> str:
        """Describe what the deployment is doing, defaulting to the previous caption."""
        if data.stop and data.stop.unstoppable:
            return "The deployment can no longer be stopped, and will run to completion"
        if progress.rollback_reason:
            return f"Rolling back: {progress.rollback_reason}"
        if data.stop and not data.stop_came_too_late:
            return "The deployment is being rolled back"
        if progress.approval:
            messages = load_rolling_reader() if data.is_rolling else Messages
            return f"Waiting for approval before {messages.after_approval(progress.approval.pause)}"
        if progress.forward_wait:
            return progress.forward_wait
        running_stage = next(iter(progress.list_stages(StageStatus.RUNNING)), "")
        if running_stage == HANDOVER_STAGE:
            if self._handover_caption:
                return self._handover_caption
            if data.poll.analysis.waits:
                return "Green has all the traffic. Checking its metrics before the handover"
            # With the ``ecs`` engine, this stage starts with ``termination_wait_minutes``.
            colours = {node.colour for node in progress.members}
            if self._iteration is None and colours == {Colour.BLUE}:
                return "Green has all the traffic, but the blue tasks are still the voters"
        return STAGE_CAPTIONS.get(running_stage, str(self._current_fields.get("says", "")))

    def _build_cluster_fields(
        self, observation: ClusterObservation, verdict: Verdict | None = None
    ) -> dict[str, Any]:
        """Name any new nodes, and build the ``nodes`` and ``cluster`` fields.

        Return no fields if a later observation is already displayed, because ``deploy`` carries a
        stale one from state to state. Without a stored ``verdict``, assess the cluster here.
        """
        # In a rolling deployment, a task's colour can change.
        self._names = NodeNames(observation, self._names, by_task=self._is_rolling)
        if observation.at < self._observed_at:
            return {}
        self._observed_at = observation.at
        evidence = (verdict or assess_health(observation, self._policy)).evidence
        healthy, leader = set(evidence.healthy), evidence.leader or ""
        if evidence.is_changing or not (leader or observation.declared):  # only silence shows
            healthy = {node.address for node in observation.voters if node.report}
        labels = {
            node.address: self._label_node(node.address, self._names[node.address])
            for node in observation.nodes
        }
        return {
            "nodes": [
                labels[node.address] | _serialize_node(node, observation, leader, healthy)
                for node in observation.nodes
            ],
            "cluster": {
                "leader": labels[leader]["name"] if leader in labels else None,
                "term": evidence.term,
                "voters": len(observation.voters),
                "healthy": len(evidence.healthy),
                "quorum": evidence.quorum,
                "tolerance": evidence.tolerance,
                **({"isChanging": True} if evidence.is_changing else {}),
            },
        }

    def _label_node(self, address: str, short_name: str) -> dict[str, Any]:
        """Return a node's ``name``, and in a rolling deployment the rest of its label."""
        if not self._is_rolling:
            return {"name": short_name}
        if address in self._labels:
            return self._labels[address]
        return {"name": address, "new": short_name.startswith("g")}  # from an earlier release

    def _track_handover(self, state: str, document: Mapping[str, Any]) -> dict[str, Any]:
        """Update the handover's progress from one state's output, and return the frame fields.

        A plan replaces the remaining steps, and a successful action completes the first of them.
        Raises ``KeyError`` or ``ValueError`` if the output can't be parsed.
        """
        if state == OBSERVE:
            return self._build_cluster_fields(
                from_json(ClusterState, document["observation"]).cluster
            )
        refusal = ""
        if state == PLAN:
            previous = self._iteration
            self._iteration = from_json(Iteration, document["plan"])
            if previous and previous.goal is not self._iteration.goal:
                goal = self._iteration.goal.value
                why = self._iteration.rollback_reason
                self._goal_changes = [
                    *self._goal_changes,
                    {"done": len(self._completed_steps), "goal": goal, "why": why},
                ]
            # The path's first row is the present, and has no step.
            self._remaining_steps = [
                self._serialize_step(row) for row in self._iteration.plan.path[1:]
            ]
        elif self._iteration is not None:  # the act state
            refusal = from_json(StepResult, document["act"]).refused
            if not refusal:
                self._completed_steps = [*self._completed_steps, *self._remaining_steps[:1]]
                self._remaining_steps = self._remaining_steps[1:]
        return self._build_handover_fields(refusal)

    def _build_handover_fields(self, refusal: str) -> dict[str, Any]:
        """Update the handover's caption, and build its frame fields once there is a plan.

        ``refusal`` is why the last step was rejected, or empty.
        """
        iteration = self._iteration
        if iteration is None:
            return {}
        if iteration.decision is IterationDecision.STEP and self._remaining_steps:
            self._handover_caption = (
                f"Moving the votes to {iteration.goal}: {self._remaining_steps[0]['step']}"
            )
        elif iteration.decision in (IterationDecision.STEP, IterationDecision.DONE):
            self._handover_caption = f"The {iteration.goal} tasks are the voters"
        else:
            self._handover_caption = f"The handover is waiting: {iteration.reason}"
        votes = {
            "goal": iteration.goal.value,
            "done": len(self._completed_steps),
            "crossed": iteration.plan.needs_green,
            "refused": refusal,
        }
        steps = [*self._completed_steps, *self._remaining_steps]
        return {
            "says": self._handover_caption,
            "steps": steps,
            "votes": votes,
            "turns": self._goal_changes,
        }

    def _serialize_step(self, row: PathRow) -> dict[str, Any]:
        return {
            "step": self._names.format_step(row.step) if self._names else "",
            "why": row.step.reason if row.step else "",
            "tolerance": row.tolerance,
            "noReturn": row.point_of_no_return,
        }


def _serialize_node(
    node: Node, observation: ClusterObservation, leader: str, healthy_voters: set[str]
) -> dict[str, Any]:
    """Build a node's entry in a frame. A non-voter counts as healthy if its task is ready."""
    is_voter = node.role is RaftRole.VOTER
    leader_node = observation.node(leader)
    has_log_position = (
        node.report and node.role is not RaftRole.NON_MEMBER and not observation.declared
    )
    return {
        "address": node.address,
        "colour": node.colour.value,
        "zone": node.zone,
        # A declared server has no member list, so the page doesn't call its nodes voters.
        "standing": "node" if observation.declared and is_voter else node.role.value,
        "leads": node.address == leader,
        "healthy": node.address in healthy_voters if is_voter else node.ready,
        "lag": measure_lag(node, leader_node)
        if has_log_position and leader_node and leader_node.report
        else None,
        "locked": is_locked(node, observation.at),
        "ended": node.task is None and not node.ready,
    }

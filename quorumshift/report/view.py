"""The parts of a report that depend on the engine. ``View`` implements them for blue/green, and
``GuardView`` overrides them for rolling deployments."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.deployment.approval import HOOK_MINUTES, ApprovalPoint
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.execution import Execution, Position
from quorumshift.domain.messages.outcome import Messages
from quorumshift.domain.messages.rollback import VersionNames, name_versions_by_revision
from quorumshift.domain.serialization import get_mapping
from quorumshift.report.execution_data import (
    Document,
    get_approval,
    get_traffic_split,
    join_verdict_reasons,
    list_observed_nodes,
    list_stages,
)
from quorumshift.report.nodes import NodeNames
from quorumshift.states import STATES


class View:
    """Interprets ``document``, which is an execution's data or its record, for the reports."""

    messages = Messages
    check_noun = "hook"
    """What reports call a test that can fail the deployment."""
    stages_label = "stages"
    """The label for the list of a deployment's parts."""
    new_task_adjective = "green"
    """The adjective in a phrase such as "2 green tasks"."""
    missing_task_label = "none"
    """The label in a vote count for the voters that have no task."""
    stop_effect = "roll it back"

    def __init__(self, document: Document) -> None:
        self.document = document

    def get_colour_labels(self) -> dict[str, str]:
        """Map each colour to the label that reports use for its tasks."""
        return {"blue": "blue", "green": "green"}

    def get_request_options(self) -> dict[str, Any]:
        """Return the options that are set in the deployment request."""
        return {key: value for key, value in get_mapping(self.document, "request").items() if value}

    def get_traffic(self) -> Document:
        """Return the traffic percentages, ``{"blue", "green"}``, or an empty mapping if they're
        unknown. After a finished rollback, blue has all the traffic."""
        if get_mapping(self.document, "rollback").get("decision") == "done":
            return {"blue": 100.0, "green": 0.0}
        return get_traffic_split(self.document)

    def find_pending_approval(self) -> ApprovalPoint | None:
        """Return the point at which the deployment is waiting for approval, or ``None``."""
        latest = get_approval(self.document)
        waits = latest.is_open and self._is_at(latest.pause) and "stop" not in self.document
        return latest.pause if waits else None

    def _is_at(self, pause: ApprovalPoint) -> bool:
        """Whether the stage that asks for this approval is running."""
        running = (row["name"] for row in list_stages(self.document) if row["status"] == "running")
        return pause.stage in running

    def describe_new_task(self, arn: str) -> str:
        """Describe a task of the new version, for use as the subject of a sentence."""
        return f"green task {arn_suffix(arn)}"

    def insert_node_names(self, text: str) -> str:
        """Replace addresses in ``text`` with node names. Blue/green reports keep the addresses."""
        return text

    def describe_initial_health(self, verdict: Document) -> str:
        """Describe the verdict of the health check that runs before the deployment."""
        return join_verdict_reasons(verdict)

    def get_failed_task_details(self, arn: str) -> dict[str, str]:
        """Return a failed task's ``revision``, and its ``node`` if the engine names its nodes."""
        return {"revision": str(get_mapping(self.document, "revision").get("to") or "")}

    def is_expected_verdict(self, verdict: Document) -> bool:
        """Whether this health verdict is normal during a deployment, and needs no explanation."""
        return verdict.get("decision") == "proceed"

    def get_visible_rollback_id(self, rollback_id: object) -> object:
        """Return ``rollback_id`` if this engine's rollbacks are deployments that the operator can
        look up, as they are with blue/green."""
        return rollback_id

    def get_version_names(self, state: DeployState) -> VersionNames:
        """Name the old and new versions for a title."""
        return name_versions_by_revision(state)

    def get_handover_deployment_id(self) -> str:
        """Return the deployment ID for looking up handover executions, or an empty string."""
        return str(get_mapping(self.document, "deployment").get("id") or "")

    def build_record_extras(self, execution: Execution, position: Position) -> dict[str, Any]:
        """Build the engine-specific keys of the execution's record. Blue/green has none."""
        return {}

    # The remaining methods mainly serve the web page, which replays a deployment frame by frame.

    def build_page_extras(self) -> dict[str, Any]:
        """Build the engine-specific keys of the web page's data. Blue/green has none."""
        return {}

    def describe_button(
        self, default_text: str, pause: ApprovalPoint | None, *, approves: bool = False
    ) -> str:
        """Describe what a live page button does. ``default_text`` is the blue/green wording.

        The button approves or rejects at ``pause``, or stops the deployment if that is ``None``.
        """
        return default_text

    def describe_state(self, state: str) -> str:
        """Describe what a state of the state machine does."""
        return STATES[state].comment

    def get_approval_deadline(self, asked_at: float) -> float:
        """Return the approval's deadline in epoch seconds, which defaults to the hook's timeout."""
        return get_approval(self.document).until or asked_at + HOOK_MINUTES * 60

    def build_frame_extras(self) -> dict[str, Any]:
        """Build the engine-specific keys of the web page's current frame. Blue/green has none."""
        return {}

    def assign_short_names(
        self, observation: ClusterObservation, before: NodeNames | None
    ) -> NodeNames:
        """Give each node a short name such as ``b1``, keeping the names from ``before``."""
        return NodeNames(observation, before)

    def build_node_label(self, address: str, short_name: str) -> dict[str, Any]:
        """Build a node's display ``name`` and any engine-specific keys for the web page."""
        return {"name": short_name}

    def observed_nodes(self) -> list[Document]:
        """Return the nodes as last observed. :meth:`get_colour_labels` explains their colours."""
        return list_observed_nodes(self.document)

    def find_old_tasks(self, first_observation: ClusterObservation) -> set[str]:
        """Find old-version tasks that may not be coloured blue. With blue/green there are none."""
        return set()

    def recolour_old_tasks(
        self, observation: ClusterObservation, old_tasks: Collection[str]
    ) -> ClusterObservation:
        """Colour the tasks from :meth:`find_old_tasks` blue. Blue/green needs no correction."""
        return observation

"""What the reports say of an execution where the engines differ, in the words of blue/green."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.deployment.approval import HOOK_MINUTES, ApprovalPoint
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.execution import Execution, Position
from quorumshift.domain.messages.outcome import Messages
from quorumshift.domain.messages.rollback import VersionNames, revisions_of
from quorumshift.domain.serialization import get_mapping
from quorumshift.report.execution_data import Document, approval, nodes, sentence, stages, traffic
from quorumshift.report.nodes import Nodes
from quorumshift.states import STATES


class View:
    """The view of ``document``: an execution's data, or its record."""

    messages = Messages
    check = "hook"
    """The word for what passes or fails."""
    stages = "stages"
    """The word for the parts of a deployment."""
    new = "green"
    """The words after a number of new tasks."""
    without_task = "none"
    """The words after a number of votes that have no task."""
    stop_does = "roll it back"

    def __init__(self, document: Document) -> None:
        self.document = document

    def sides(self) -> dict[str, str]:
        """Colour → the word for its tasks."""
        return {"blue": "blue", "green": "green"}

    def request(self) -> dict[str, Any]:
        """The keys of the request that mean something."""
        return {key: value for key, value in get_mapping(self.document, "request").items() if value}

    def traffic(self) -> Document:
        """The split of the traffic, ``{"blue", "green"}`` in percent, or empty. After a finished
        rollback blue has all of it."""
        if get_mapping(self.document, "rollback").get("decision") == "done":
            return {"blue": 100.0, "green": 0.0}
        return traffic(self.document)

    def waits_for_approval(self) -> ApprovalPoint | None:
        """Where the deployment waits for an approval, if it does."""
        known = approval(self.document)
        waits = known.is_open and self._is_at(known.pause) and "stop" not in self.document
        return known.pause if waits else None

    def _is_at(self, pause: ApprovalPoint) -> bool:
        running = (row["name"] for row in stages(self.document) if row["status"] == "running")
        return pause.stage in running

    def new_task(self, arn: str) -> str:
        """A task of the new version, as the subject of a sentence."""
        return f"green task {arn_suffix(arn)}"

    def named(self, text: str) -> str:
        """A sentence with the nodes' names in place of their addresses, if they have any."""
        return text

    def first_verdict(self, verdict: Document) -> str:
        """The reasons of the verdict on the cluster before the deployment."""
        return sentence(verdict)

    def failed_task(self, arn: str) -> dict[str, str]:
        """What is known of a task that has stopped: its ``node`` and its ``revision``."""
        return {"revision": str(get_mapping(self.document, "revision").get("to") or "")}

    def expects(self, verdict: Document) -> bool:
        """Whether this verdict on the cluster needs no remark."""
        return verdict.get("decision") == "proceed"

    def undone_by(self, rollback: object) -> object:
        """The id of the rollback, if that is a deployment which the operator can look up."""
        return rollback

    def versions(self, state: DeployState) -> VersionNames:
        """Name the old and new versions for a title."""
        return revisions_of(state)

    def handovers_of(self) -> str:
        """The deployment whose handovers have histories of their own, or empty."""
        return str(get_mapping(self.document, "deployment").get("id") or "")

    def progress(self, execution: Execution, place: Position) -> dict[str, Any]:
        """Further keys of the record."""
        return {}

    # The page.

    def page(self) -> dict[str, Any]:
        """Further keys of the page's data."""
        return {}

    def button(self, does: str, pause: ApprovalPoint | None, *, approves: bool = False) -> str:
        """What a button does that answers at ``pause``, or else stops the deployment. ``does``: in
        a blue/green one."""
        return does

    def comment(self, state: str) -> str:
        """What a state of the state machine does."""
        return STATES[state].comment

    def approval_ends(self, asked_at: float) -> float:
        """Until when an approval counts, in epoch seconds."""
        return approval(self.document).until or asked_at + HOOK_MINUTES * 60

    def frame(self) -> dict[str, Any]:
        """Further keys of the page's frame."""
        return {}

    def names(self, seen: ClusterObservation, before: Nodes | None) -> Nodes:
        """Name the nodes, and keep the names from ``before``."""
        return Nodes(seen, before)

    def label(self, address: str, number: str) -> dict[str, Any]:
        """The name of a node, and further keys of it. ``number``: from :meth:`names`."""
        return {"name": number}

    def observed_nodes(self) -> list[Document]:
        """Return the nodes as last observed. :meth:`sides` gives the meaning of their colours."""
        return nodes(self.document)

    def old_tasks(self, first: ClusterObservation) -> set[str]:
        """The tasks of the old version, if the first observation's colours do not tell them."""
        return set()

    def coloured(self, seen: ClusterObservation, old: Collection[str]) -> ClusterObservation:
        """The observation as the page shows it. ``old``: from :meth:`old_tasks`."""
        return seen

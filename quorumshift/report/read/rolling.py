"""Loads the guard's reader for the parts of an execution that only a rolling deployment has."""

from typing import TYPE_CHECKING, Any, Protocol, cast

from quorumshift import registry

if TYPE_CHECKING:
    from collections.abc import Iterator

    from quorumshift.domain.deployment.approval import ApprovalPoint
    from quorumshift.domain.messages.execution import ExecutionResult
    from quorumshift.domain.messages.rollback import VersionNames
    from quorumshift.domain.rules import Phase
    from quorumshift.report.model.execution import NodeProgress
    from quorumshift.report.model.progress import Progress
    from quorumshift.report.read.execution import ExecutionData


class RollingReader(Protocol):
    """Reads an execution whose data ``is_rolling``."""

    def adapt_progress(self, progress: Progress, data: ExecutionData) -> Progress:
        """Replace the parts of ``progress`` that describe a blue/green deployment."""

    def read_node_progress(
        self, data: ExecutionData, progress: Progress, result: ExecutionResult
    ) -> NodeProgress:
        """Summarize the deployment for its record."""

    def name_versions(self, data: ExecutionData, /) -> VersionNames:
        """Name the old and the new version."""

    def describe_steps(self, data: ExecutionData) -> Iterator[tuple[str, dict[str, Any]]]:
        """Yield the text and the JSON of each completed step."""

    def read_phase(self, data: ExecutionData) -> Phase | None:
        """Return the running deployment's phase, unless the latest poll stored none."""

    def read_labels(self, data: ExecutionData) -> dict[str, dict[str, Any]]:
        """Return the JSON of each node's label, by address."""

    def build_frame_fields(self, data: ExecutionData, progress: Progress) -> dict[str, Any]:
        """Build the fields that only a rolling deployment's frames have."""

    def after_approval(self, pause: ApprovalPoint) -> str:
        """Return what follows an approval, as a clause."""


def load_rolling_reader() -> RollingReader:
    return cast("RollingReader", registry.guard_module("report.execution"))

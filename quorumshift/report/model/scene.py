"""Everything that ``watch``, the job summary and the web page show of one execution."""

from dataclasses import dataclass

from quorumshift.domain.messages.execution import Execution
from quorumshift.domain.messages.failure import Command
from quorumshift.report.model.execution import ExecutionRecord
from quorumshift.report.model.progress import Progress
from quorumshift.report.model.timeline import TimelineEntry, Visit


@dataclass(frozen=True, slots=True)
class Scene:
    """An execution as it was read ``at`` these epoch seconds. ``entries`` has only the notable
    ones, and ``next`` is the command that the operator most likely needs."""

    at: float
    execution: Execution
    record: ExecutionRecord
    progress: Progress
    visits: tuple[Visit, ...]
    entries: tuple[TimelineEntry, ...]
    next: Command

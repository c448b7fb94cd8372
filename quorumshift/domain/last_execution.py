"""The summary of a state machine's latest execution, as a reconciler needs it."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class LastExecution:
    """A state machine's newest execution, or the defaults if it has none. Times are epoch
    seconds."""

    arn: str = ""
    name: str = ""
    status: str = ""
    started: float = 0.0
    stopped: float | None = None

    @property
    def running(self) -> bool:
        return self.status == "RUNNING"

    @property
    def succeeded(self) -> bool:
        return self.status == "SUCCEEDED"

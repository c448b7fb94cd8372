"""The tasks whose logs can be read, and the document of ``logs``."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class LoggedTask:
    """What is known about a task. ECS forgets a task about an hour after it has stopped, so any
    field but ``id`` may be empty.

    ``revision``: as ``family:number``.
    ``service``: its ECS service, if that names the node, or its pre-deploy step.
    ``is_new``: whether the execution that saw the task started it.
    """

    id: str
    revision: str = ""
    address: str = ""
    service: str = ""
    is_new: bool = False

    @property
    def node(self) -> str:
        return self.service or self.address

    def has_name(self, name: str) -> bool:
        """Whether ``name`` is the task's service, its address, its ARN or the start of its ID."""
        return name in (self.service, self.address) or self.id.startswith(name.rpartition("/")[2])


@dataclass(frozen=True, slots=True)
class LogLine:
    """One log event. ``logs`` prints each as a JSON document on a line of its own.

    ``at``: when the task wrote it, in epoch seconds.
    ``node``: the node's own ECS service, or else its address. Empty if it's unknown.
    ``task``: the task's ID.
    ``revision``: the task's revision, as ``family:number``. Empty if it's unknown.
    ``message``: the text, exactly as it was logged.
    """

    at: float
    node: str
    task: str
    revision: str
    message: str

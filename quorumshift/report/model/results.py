"""The documents of the commands that act on a deployment or a node."""

from dataclasses import dataclass, field

from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.request.preview import Preview
from quorumshift.domain.serialization import INLINE, OPTIONAL
from quorumshift.domain.unlock import Unlock
from quorumshift.usecases.deployment.deployment_stopper import StopResult


@dataclass(frozen=True, slots=True)
class Declined:
    """The result of a command that started no deployment.

    ``execution``: there is none.
    ``ending``: ``refused``, or ``skipped`` for a dry run that nothing would refuse.
    ``preview``: what would have happened, and what refuses it.
    """

    execution: None
    ending: ExecutionResult
    preview: Preview


@dataclass(frozen=True, slots=True)
class Stopped:
    """The result of a ``stop`` that didn't follow the rollback.

    ``execution``: its name.
    """

    execution: str
    result: StopResult = field(metadata=INLINE)


@dataclass(frozen=True, slots=True)
class Answer:
    """The operator's decision.

    ``deployment``: its ID.
    ``at``: where it waited: ``before-traffic`` or ``before-handover``.
    ``approved``: whether it continues.
    ``reason``: who decided, and why.
    """

    deployment: str
    at: str
    approved: bool
    reason: str


@dataclass(frozen=True, slots=True)
class Replaced:
    """A node that is replaced.

    ``task``: the ARN of its task.
    ``tasks``: the service's desired count afterwards.
    ``ending``: ``running`` or ``replaced``.
    """

    task: str
    tasks: int
    ending: str


@dataclass(frozen=True, slots=True)
class Paused:
    """A deployment that was paused.

    ``deployment``: its ID.
    ``message``: what was done, in words.
    """

    deployment: str
    message: str


@dataclass(frozen=True, slots=True)
class Unlocked:
    """The result of ``unlock``.

    ``released``: the ARNs of the tasks that have no lock now.
    """

    unlock: Unlock = field(metadata=INLINE)
    released: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Unchanged:
    """The result of ``wait`` if no deployment started.

    ``unchanged``: ECS has deployed nothing.
    ``tool_exit_code``: that of your own command, if it has failed.
    """

    unchanged: bool
    tool_exit_code: int = field(default=0, metadata=OPTIONAL)

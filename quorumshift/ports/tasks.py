"""The service's tasks, and the revisions and images that they can run."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

from quorumshift.domain.cluster.observation import Replacement, Task

if TYPE_CHECKING:
    from quorumshift.domain.deployment.progress import TaskFailure
    from quorumshift.domain.deployment.serving import SuccessfulDeployment
    from quorumshift.domain.maintenance.plan import Placement
    from quorumshift.domain.request.builds import BuildStatus
    from quorumshift.domain.request.provenance import TaggedRevision
    from quorumshift.domain.request.request import Source


@dataclass(frozen=True, slots=True)
class Roster:
    """The service's tasks at one time.

    ``tasks``: every task that exists and should run.
    ``desired``: how many tasks each colour should have.
    ``steady``: green has as many running tasks as it should; without a green, blue has.
    ``stopping``: the addresses of tasks that are stopping, and may still respond.
    ``replacement``: the node that the operator replaces.
    ``scaled_in``: when ECS last stopped a serving task because fewer were wanted, in epoch seconds;
    ``None``: not lately, or a task was lost after that.
    ``unreadable``: our tags whose values cannot be read, each with its place.
    ``green_is_primary``: the deployment's own task set has become the service's primary one.
    ``stopped``: the addresses of the stopped tasks that ECS still lists, for about an hour.
    """

    tasks: tuple[Task, ...]
    desired: int
    steady: bool = True
    stopping: tuple[str, ...] = ()
    replacement: Replacement | None = None
    scaled_in: float | None = None
    unreadable: tuple[str, ...] = ()
    green_is_primary: bool = False
    stopped: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class GreenTask:
    """What a green task runs.

    ``task``: the task's ARN.
    ``task_definition``: the revision's ARN.
    ``image``: the image as the revision names it.
    ``digest``: the image's digest as it was pulled; empty when it is not known.
    """

    task: str
    task_definition: str
    image: str
    digest: str


class TaskDiscovery(Protocol):
    """Lists the tasks: their addresses, colours and revisions."""

    def roster(self, deployment: str | None) -> Roster:
        """Return every task that exists now.

        The colours are relative to ``deployment``. The tasks that it started are green. The tasks
        that serve beside them, or that they replaced, are blue. All other tasks have no colour: a
        later deployment's green, or something left over. When its own tasks are gone, the tasks
        that serve are blue. With ``None``, the tasks that serve are blue and all others are green.
        """

    def running(self, deployment: str) -> tuple[GreenTask, ...]:
        """Return the revision and image of each green task."""

    def failures(self, deployment: str) -> tuple[TaskFailure, ...]:
        """The green tasks that stopped, oldest first."""

    def revisions(self) -> Mapping[str, str]:
        """Address of a running task → ARN of its revision."""

    def live(self) -> str:
        """ARN of the revision that serves."""

    def digest(self, revision: str) -> str:
        """Return the image digest of a revision's (ARN) tasks, or an empty string if none is
        running."""


class RunningServers(Protocol):
    """What a blue/green engine's ``TaskDiscovery`` can also list."""

    def list_running_servers(self) -> Mapping[str, str]:
        """Return the address of each task whose server may be running, by the task's ARN."""


class Placements(Protocol):
    """Reads the facts that show whether AWS is going to stop a task."""

    def placements(self) -> tuple[Placement, ...]:
        """Read the placement of each task whose desired status is RUNNING."""


class TaskProtection(Protocol):
    """ECS task protection, which the vote locks use.

    What a task's protection was before our lock is written down beside the lock. A protection that
    somebody else set is never removed.
    """

    def lock(self, tasks: Sequence[str], minutes: int) -> None:
        """Protect these tasks (ARNs) for at least this long. Raises ``ChangeRefused`` when ECS
        refuses."""

    def release(self, tasks: Sequence[str]) -> None:
        """Put back the protection that these tasks had before our locks. A task that is gone, or
        that we did not lock, is not an error."""


class ServiceSize(Protocol):
    """The service's desired count, and the record of a node replacement."""

    def remember(self, replacement: Replacement) -> None:
        """Record on the service which node is being replaced."""

    def forget(self, replacement: Replacement) -> None:
        """Remove this replacement's record, but no newer one. A missing record is not an error."""

    def change(self, before: int, after: int) -> None:
        """Set the desired count to ``after`` if it is ``before``. Otherwise somebody else has
        changed the number, and it stays."""

    def stop(self, task: str, reason: str) -> None:
        """Stop one task (its id), whatever its protection. A stopped one is no error."""


class AutoScaling(Protocol):
    """The service's automatic scaling.

    When it is suspended, its earlier state and the deployment it is suspended for are written down
    beside it.
    """

    def suspend(self, deployment: str) -> bool:
        """Suspend scaling for this deployment. Returns whether there was anything to suspend.

        The earlier state is kept. If an earlier deployment suspended scaling and never resumed it,
        the state from before that deployment is kept.
        """

    def resume(self, deployment: str) -> bool:
        """Resume scaling if this deployment suspended it. Returns whether there was anything to
        resume. A suspension that is not ours stays."""

    def suspended_for(self) -> str | None:
        """Return the ID of the deployment for which we suspended scaling, if any."""


class TaskDefinitions(Protocol):
    """The revisions of the service's task definition."""

    def live(self) -> str:
        """ARN of the revision that serves now."""

    def resolve(self, name: str) -> str:
        """ARN for an ARN, ``family:revision``, ``current`` or ``previous``."""

    def is_active(self, task_definition: str) -> bool:
        """Whether ECS deploys this revision: it was not deregistered."""

    def newer_than(self, task_definition: str) -> list[str]:
        """ARNs of the active revisions that were registered later, newest first."""

    def history(self) -> list[SuccessfulDeployment]:
        """The successful deployments, newest first."""

    def recorded_numbers(self) -> Iterator[int]:
        """Yield the numbers of the revisions that our CloudFormation stack has recorded as its own,
        newest first."""

    def recorded_settings(self) -> dict[str, str] | None:
        """Return the hashes of the stack's task settings, or ``None`` if it has recorded none."""

    def latest_number(self) -> int:
        """The number of the latest active revision, or 0 if there is none."""

    def find(self, number: int) -> TaggedRevision | None:
        """The revision with this number, unless it was deleted."""

    def original_number(self, number: int) -> int:
        """Return the number of the revision that stack updates copied this one from, or ``number``
        if it isn't a copy."""

    def serving_digest(self, live: str) -> str:
        """Return the digest that the live revision's tasks run, or an empty string if the revision
        pins one."""

    def find_rollback_digest(self, task_definition: str) -> str:
        """Return the digest for a rollback to a revision that uses a tag, or an empty string if
        unknown."""

    def contents(self, task_definition: str, image: str = "") -> dict[str, Any]:
        """Return a revision's registrable fields. ``image`` overrides the service container's
        image."""

    def why_rollback_is_unsafe(self, task_definition: str, digest: str = "") -> str:
        """Explain why an irreversible deployment forbids a rollback to this revision and image
        ``digest``, or return an empty string."""

    def why_self_promoting(self, task_definition: str) -> str:
        """Explain why this revision's nodes would promote themselves to voters, or return an empty
        string."""

    def image(self, task_definition: str) -> str:
        """The image of the service's container in this revision."""

    def with_contents(self, base: str, wanted: dict[str, Any]) -> str:
        """Find or register a revision with these contents and ``base``'s tags. Return its ARN."""

    def with_image(self, image: str, base: str = "") -> tuple[str, bool]:
        """Find or register a copy of ``base`` (by default the live revision) with ``image``. Return
        its ARN and whether it's new."""


class ImageResolver(Protocol):
    """Container images."""

    def resolve(self, image: str) -> str:
        """``image`` with its digest in place of its tag, if that can be looked up. Raises
        ``InvalidRequest``."""

    def can_look_up(self, image: str) -> bool:
        """Whether the digest that the tag of this image names can be looked up."""

    def check(self, image: str) -> None:
        """Raises ``InvalidRequest`` if this image of a task definition may not be deployed."""

    def matches_digest(self, image: str, digest: str) -> bool:
        """Whether a task's ``digest`` (empty if unknown) matches its task definition's
        ``image``."""

    def has_mutable_tag(self, image: str) -> bool:
        """Whether a push can move the tag of this image."""


class Builds(Protocol):
    """Builds an image from a commit. ``mark`` identifies the execution that the build is for."""

    def start(self, source: Source, mark: str) -> str:
        """Start a build, or reuse the one with this ``mark``. Returns its id."""

    def describe(self, build: str) -> BuildStatus:
        """Read the status of a build."""

    def stop(self, mark: str) -> str | None:
        """Stop the build with this ``mark`` if it still runs. Returns its id."""

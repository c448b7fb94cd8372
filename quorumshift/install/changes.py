"""Describes the changes that ``install`` and ``uninstall`` make, for JSON and text output."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any

from quorumshift.domain.serialization import OPTIONAL
from quorumshift.domain.text import and_list
from quorumshift.report.model.nodes import NodeRow
from quorumshift.report.wrapping import wrap_with_prefix


class Action(StrEnum):
    """What happens to a resource. ``replace``: CloudFormation does or may create another one."""

    ADD = "add"
    MODIFY = "modify"
    REPLACE = "replace"
    REMOVE = "remove"


@dataclass(frozen=True, slots=True)
class ResourceChange:
    """One resource that changes.

    ``stack``: the name of its stack.
    ``action``: what happens to it.
    ``resource``: its logical id.
    ``type``: its type in CloudFormation.
    """

    stack: str
    action: Action
    resource: str
    type: str


@dataclass(frozen=True, slots=True)
class Obstacle:
    """A reason why ``install`` or ``uninstall`` refuses to change the stacks.

    ``reason``: what is in the way, and what to do.
    ``commands``: shell commands that remove the obstacle, if there are any.
    """

    reason: str
    commands: tuple[str, ...] = ()


class StackEnding(StrEnum):
    """How ``install`` or ``uninstall`` has ended.

    ``done``: the stacks were changed.
    ``unchanged``: there was nothing to do.
    ``previewed``: it was a dry run.
    ``refused``: nothing was changed, for a check that fails or because you said no.
    ``undone``: after the update some nodes no longer answered, so the stack is as it was before.
    """

    DONE = "done"
    UNCHANGED = "unchanged"
    PREVIEWED = "previewed"
    REFUSED = "refused"
    UNDONE = "undone"


def format_stack_changes(
    changes: Sequence[ResourceChange], width: int, *, keeps_stack: bool = False
) -> str:
    """Format the changes by stack and action, with a count for each resource type.

    A resource that is removed or replaced while its stack remains is listed by name, because it may
    hold data. ``keeps_stack`` means that this is an update, even if it only removes resources.
    """
    lines = []
    for stack in dict.fromkeys(change.stack for change in changes):
        stack_changes = [change for change in changes if change.stack == stack]
        deletes_stack = not keeps_stack and all(
            change.action is Action.REMOVE for change in stack_changes
        )
        lines.append(f"stack {stack}")
        for action in Action:
            matching = [change for change in stack_changes if change.action is action]
            counts = Counter(change.type.removeprefix("AWS::") for change in matching)
            descriptions = [f"{count} {kind}" for kind, count in sorted(counts.items())]
            if action in (Action.REPLACE, Action.REMOVE) and not deletes_stack:
                descriptions = [f"{change.resource} ({change.type})" for change in matching]
            if matching:
                lines += wrap_with_prefix(f"  {action:<8} ", ", ".join(descriptions), width)
    return "\n".join(lines)


def summarize_whole_stacks(changes: Sequence[ResourceChange], verb: str) -> str:
    """Name the stacks that are created or deleted with all their resources."""
    stacks = list(dict.fromkeys(change.stack for change in changes))
    noun = "stacks" if stacks[1:] else "stack"
    return f"This {verb} the {noun} {and_list(stacks)}. To count the resources, add --verbose."


@dataclass(frozen=True, slots=True)
class Installed:
    """The result of ``install`` or ``uninstall``.

    ``ending``: how it ended.
    ``message``: the same in words.
    ``changes``: what CloudFormation has changed, or would change.
    ``nodes``: after an installation, the nodes with their locks.
    ``keys``: each key of the configuration that an update changes, with ``from`` and ``to``, and
    for blue/green its ``effect``. It has a ``warning`` if the edit deletes or silences something.
    ``address``: the URL of a blue/green service, or empty if its load balancer is adopted.
    ``client_security_group``: the ID of the security group to attach to clients, or empty.
    ``obstacles``: why the command was refused.
    ``kept``: the resources that remain after all the stacks were deleted.
    ``snapshot``: the S3 location of the final snapshot, or empty if none was saved.
    """

    ending: StackEnding
    message: str
    changes: tuple[ResourceChange, ...]
    nodes: tuple[NodeRow, ...]
    keys: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    address: str | None = field(default=None, metadata=OPTIONAL)
    client_security_group: str | None = field(default=None, metadata=OPTIONAL)
    obstacles: tuple[Obstacle, ...] | None = field(default=None, metadata=OPTIONAL)
    kept: tuple[str, ...] | None = field(default=None, metadata=OPTIONAL)
    snapshot: str | None = field(default=None, metadata=OPTIONAL)

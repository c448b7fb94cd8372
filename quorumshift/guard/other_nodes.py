"""Works out what a task definition of the first service means for the other services.

The preview of ``deploy`` and the state ``RegisterTaskDefinition`` both ask here.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from quorumshift.domain.errors import DeploymentRefused
from quorumshift.domain.request.preview import changes
from quorumshift.domain.text import and_list
from quorumshift.guard.aws.images import without_pins
from quorumshift.guard.decisions.edits import Definition, OwnSetting, merged
from quorumshift.guard.model.actions import RegisterContents
from quorumshift.guard.model.services import Services, primary_revisions
from quorumshift.guard.model.state import GuardState

if TYPE_CHECKING:
    from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions

_MOST_NAMED = 4


class OtherNodes:
    """``definitions``: revision (ARN) → those of its family. ``new``: what the first service gets.

    The edit is counted from before any unfinished deployment. That may have reached only some
    services, and its fix must bring all to the same settings.
    """

    def __init__(
        self,
        definitions: Callable[[str], EcsTaskDefinitions],
        state: GuardState,
        services: Services,
        new: Definition,
    ) -> None:
        self._revisions = primary_revisions(services)
        for name in state.changed(services).keys() & state.good.keys():
            self._revisions[name] = state.good[name].revision
        self._contents = {
            name: without_pins(definitions(arn).contents(arn))
            for name, arn in self._revisions.items()
        }
        self._first, *self._others = self._revisions
        self._node = definitions(self._revisions[self._first]).find_container
        self._new = new

    def registrations(self) -> dict[str, RegisterContents]:
        """Return each other service's revision with the edit. Raises ``DeploymentRefused``."""
        return {
            name: RegisterContents(self._revisions[name], self._edited(name))
            for name in self._others
        }

    def warnings(self, *, every_node: bool) -> list[str]:
        """Say which settings only the first service will have. Raises ``DeploymentRefused`` if
        ``every_node`` cannot be done."""
        if every_node:
            return self._earlier_differences()
        try:
            missed = {
                name: places
                for name in self._others
                if (places := self._differences(self._contents[name], self._edited(name)))
            }
        except DeploymentRefused as why:
            return [f"{self._left_out(self._others)}: {why}"]
        if not missed:
            return []
        return [
            f"{self._left_out([*missed])}: {_named(set().union(*missed.values()))}. To update all "
            "nodes, deploy with --every-node (every-node in the GitHub action, everyNode in a "
            f"request). If {self._first} already has the new settings, run `quorumshift rollback` "
            "first"
        ]

    def _earlier_differences(self) -> list[str]:
        """Warn of the settings in which all others agree, but not with the first service."""
        second, *rest = map(self._edited, self._others)
        own = (self._differences(second, other) for other in rest)
        places = self._differences(self._new, second).difference(*own)
        if not (rest and places):
            return []
        return [
            f"{and_list(self._others)} will still differ from {self._first} in {_named(places)}, "
            "because only this deployment's changes are copied. If that is not intended, update "
            "them with your deployment tool"
        ]

    def _edited(self, name: str) -> dict[str, Any]:
        """Return a service's contents with the edit. It gets the image, whichever it had."""
        own = self._contents[name]
        old = self._with_node_of(self._contents[self._first], own)
        try:
            edited = merged(old, self._with_node_of(self._new, own), own)
        except OwnSetting as place:
            raise DeploymentRefused(
                f"{place} is node-specific and cannot be copied from {self._first} to {name}. To "
                "change it on every node, update each service with your deployment tool"
            ) from None
        return self._with_node_of(edited, self._new, ("image",))

    def _differences(self, one: Definition, other: Definition) -> set[str]:
        """Return the places of the settings that differ."""
        settings = (self._with_node_of(without_pins(each), self._new) for each in (one, other))
        return {change.what for change in changes(*settings)}

    def _with_node_of(
        self, contents: Definition, other: Definition, keys: Sequence[str] = ("name", "image")
    ) -> dict[str, Any]:
        """Return a copy in which the node's container has these keys as in ``other``."""
        copied = copy.deepcopy(dict(contents))
        self._node(copied).update({key: self._node(other)[key] for key in keys})
        return copied

    def _left_out(self, names: list[str]) -> str:
        return f"the new settings apply only to {self._first}, not to {and_list(names)}"


def _named(places: set[str]) -> str:
    more = len(places) - _MOST_NAMED
    return ", ".join(sorted(places)[:_MOST_NAMED]) + (f" and {more} more" if more > 0 else "")

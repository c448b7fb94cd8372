"""Copies changes in the first service's task definition (the *edit*) to the other services.

Both the preview of ``deploy`` and the ``RegisterTaskDefinition`` state use this module.
``without_pins`` puts back the image tags that a rollback has replaced with digests.
"""

import copy
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from quorumshift.domain.errors import DeploymentRefused
from quorumshift.domain.request.preview import diff_revisions
from quorumshift.domain.text import and_list
from quorumshift_guard.aws.images import without_pins
from quorumshift_guard.decisions.edits import Definition, OwnSetting, merge_edit
from quorumshift_guard.model.actions import RegisterContents
from quorumshift_guard.model.services import Services, primary_revisions
from quorumshift_guard.model.state import GuardState

if TYPE_CHECKING:
    from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions

_MAX_LISTED_SETTINGS = 4


class OtherNodes:
    """Compares the first service's ``new`` task definition with those of the other services.

    The edit is measured from before any unfinished deployment, which may have reached only some
    services, so that a fix brings them all to the same settings. ``definitions`` returns the
    adapter for a revision's family.
    """

    def __init__(
        self,
        definitions: Callable[[str], EcsTaskDefinitions],
        state: GuardState,
        services: Services,
        new: Definition,
    ) -> None:
        self._revisions = primary_revisions(services)
        for name in state.find_deployments_to_follow(services).keys() & state.good.keys():
            self._revisions[name] = state.good[name].revision
        self._contents = {
            name: without_pins(definitions(arn).contents(arn))
            for name, arn in self._revisions.items()
        }
        self._first, *self._others = self._revisions
        self._find_container = definitions(self._revisions[self._first]).find_container
        self._new = new

    def plan_registrations(self) -> dict[str, RegisterContents]:
        """Return the action that registers each other service's edited revision. Raises
        ``DeploymentRefused``."""
        return {
            name: RegisterContents(self._revisions[name], self._apply_edit(name))
            for name in self._others
        }

    def list_warnings(self, *, every_node: bool) -> list[str]:
        """Warn about settings that only the first service will have.

        With ``every_node``, the edit is copied, and this raises ``DeploymentRefused`` if it can't
        be.
        """
        if every_node:
            return self._warn_of_remaining_differences()
        try:
            missed = {
                name: paths
                for name in self._others
                if (paths := self._find_differences(self._contents[name], self._apply_edit(name)))
            }
        except DeploymentRefused as refusal:
            return [f"{self._describe_skipped_services(self._others)}: {refusal}"]
        if not missed:
            return []
        return [
            f"{self._describe_skipped_services([*missed])}: "
            f"{_format_setting_paths(set().union(*missed.values()))}. To update all "
            "nodes, deploy with --every-node (every-node in the GitHub action, everyNode in a "
            f"request). If {self._first} already has the new settings, run `quorumshift rollback` "
            "first"
        ]

    def _warn_of_remaining_differences(self) -> list[str]:
        """Warn about settings in which two or more other services all agree after the edit, but
        differ from the first service."""
        second, *rest = map(self._apply_edit, self._others)
        node_specific = (self._find_differences(second, other) for other in rest)
        paths = self._find_differences(self._new, second).difference(*node_specific)
        if not (rest and paths):
            return []
        return [
            f"{and_list(self._others)} will still differ from {self._first} in "
            f"{_format_setting_paths(paths)}, "
            "because only this deployment's changes are copied. If that is not intended, update "
            "them with your deployment tool"
        ]

    def _apply_edit(self, name: str) -> dict[str, Any]:
        """Return a service's task definition with the edit merged in, and with the new image.

        The container's name and image are kept out of the three-way merge, so they can't conflict.
        """
        contents = self._contents[name]
        old = self._copy_container_keys(self._contents[self._first], contents)
        try:
            edited = merge_edit(old, self._copy_container_keys(self._new, contents), contents)
        except OwnSetting as setting:
            raise DeploymentRefused(
                f"{setting} is node-specific and cannot be copied from {self._first} to {name}. To "
                "change it on every node, update each service with your deployment tool"
            ) from None
        return self._copy_container_keys(edited, self._new, ("image",))

    def _find_differences(self, first: Definition, second: Definition) -> set[str]:
        """Return the paths of the settings that differ, except the node container's name and
        image."""
        settings = (
            self._copy_container_keys(without_pins(contents), self._new)
            for contents in (first, second)
        )
        return {change.what for change in diff_revisions(*settings)}

    def _copy_container_keys(
        self, contents: Definition, other: Definition, keys: Sequence[str] = ("name", "image")
    ) -> dict[str, Any]:
        """Return a copy in which the node's container has these keys as in ``other``."""
        copied = copy.deepcopy(dict(contents))
        self._find_container(copied).update({key: self._find_container(other)[key] for key in keys})
        return copied

    def _describe_skipped_services(self, names: list[str]) -> str:
        return f"the new settings apply only to {self._first}, not to {and_list(names)}"


def _format_setting_paths(paths: set[str]) -> str:
    more = len(paths) - _MAX_LISTED_SETTINGS
    return ", ".join(sorted(paths)[:_MAX_LISTED_SETTINGS]) + (
        f" and {more} more" if more > 0 else ""
    )

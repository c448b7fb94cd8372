"""Finds the task settings that a stack update has left pending.

The stack registers a revision whenever the task settings change. That revision always names
``service.image_tag``, which is usually much older than the serving image.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property

from quorumshift.domain.request.images import digest_of
from quorumshift.domain.request.preview import changes
from quorumshift.domain.request.provenance import TaggedRevision, revision_number
from quorumshift.domain.text import comma_list
from quorumshift.ports.tasks import TaskDefinitions

APPLY_COMMAND = "quorumshift deploy --apply-settings"
_MAX_REVISIONS_SEARCHED = 20
"""How many revisions are searched for pending settings. Each one costs an API call."""
_MAX_SETTINGS_LISTED = 4


@dataclass(frozen=True)
class StackSettings:
    """Compares the stack's revisions with ``live``, the ARN of the serving revision."""

    definitions: TaskDefinitions
    live: str

    @cached_property
    def served(self) -> set[int]:
        """The numbers of the revisions known to have served: the current one, and each that a past
        deployment installed or replaced (``over``)."""
        history = self.definitions.history()
        numbers = [number for deployed in history for number in (deployed.revision, deployed.over)]
        return {revision_number(self.live), *filter(None, numbers)}

    def find_latest(self, limit: int | None = None) -> TaggedRevision | None:
        """Return the stack's latest revision, searching at most ``limit`` revisions."""
        revisions = self._read_revisions_backwards(self.definitions.latest_number(), limit)
        return next((revision for revision in revisions if revision.is_from_stack), None)

    def has_new_image_tag(self, revision: TaggedRevision) -> bool:
        """Whether ``image_tag`` was changed after the newest deployed revision was registered.

        A change therefore counts once, and never overrides an image that was deployed later.
        """
        deployed = 0
        for number in sorted(self.served, reverse=True):
            if number > deployed:
                deployed = max(deployed, self.definitions.original_number(number))
        if revision.number <= deployed:
            return False
        found_other_tag = False
        for earlier in self._read_revisions_backwards(deployed):
            if earlier.image == revision.image:
                return False
            if earlier.is_from_stack:
                return True
            # Up to 0.6.0 the stack's revisions weren't marked, but only they named an image tag.
            found_other_tag |= not digest_of(earlier.image)
        return found_other_tag

    def describe_pending(self) -> str:
        """Describe the task settings that a stack update changed but the serving (``live``)
        revision lacks, and how to apply them. Return an empty string if there are none.

        Settings that were deployed and later replaced aren't pending. A different image counts only
        if the stack's ``image_tag`` was changed.
        """
        latest = self.find_latest(limit=_MAX_REVISIONS_SEARCHED)
        if latest is None or latest.arn == self.live:
            return ""
        settings = list_changed_settings(self.definitions, self.live, latest.arn)
        if settings and self._was_superseded(latest):
            return ""
        if latest.image != self.definitions.image(self.live) and self.has_new_image_tag(latest):
            settings.insert(0, "image_tag")
        if not settings:
            return ""
        return (
            f"a stack update changed {summarize_settings(settings)}. To apply it, run "
            f"`{APPLY_COMMAND}`"
        )

    def _was_superseded(self, revision: TaggedRevision) -> bool:
        """Whether these settings were applied, and a later revision has replaced them."""
        between = range(revision.number, revision_number(self.live))
        served = (self.definitions.find(number) for number in between if number in self.served)
        return any(
            not list_changed_settings(self.definitions, other.arn, revision.arn)
            for other in served
            if other
        )

    def _read_revisions_backwards(
        self, start: int, limit: int | None = None
    ) -> Iterator[TaggedRevision]:
        """Yield the existing revisions from number ``start`` downwards, trying at most ``limit``
        numbers."""
        return filter(None, map(self.definitions.find, range(start, 0, -1)[:limit]))


def list_changed_settings(definitions: TaskDefinitions, before: str, after: str) -> list[str]:
    """List where two revisions differ. Both get a placeholder for the service's image, so that it's
    ignored."""
    contents = (definitions.contents(revision, "-") for revision in (before, after))
    return [change.what for change in changes(*contents)]


def summarize_settings(settings: list[str]) -> str:
    """List the first few changed settings, and count the rest."""
    more = len(settings) - _MAX_SETTINGS_LISTED
    return comma_list(settings[:_MAX_SETTINGS_LISTED]) + (f" and {more} more" if more > 0 else "")

"""Decides who owns a service's task settings, and which of the stack's settings are pending.

The stack owns the settings if the serving revision matches a revision that the stack has recorded,
apart from the image. Otherwise, they come from the team's own task definition. A tag on the serving
revision couldn't show this, because other tools drop tags, or copy them to an edited revision.

The stack's revisions name ``service.image_tag``, which is usually older than the serving image.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import islice, takewhile
from typing import Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.request.images import digest_of, with_digest
from quorumshift.domain.request.preview import diff_revisions
from quorumshift.domain.request.provenance import PIN_LABEL, TaggedRevision, revision_number
from quorumshift.domain.request.request import Request
from quorumshift.domain.request.safeguards import NOT_COMPARED, UPDATE_STACKS
from quorumshift.domain.text import comma_list
from quorumshift.ports.tasks import TaskDefinitions

APPLY_COMMAND = "quorumshift deploy --apply-settings"
MAX_REVISIONS_FOR_ADVICE = 50
"""How many revisions are searched for ``status`` or a warning, which mustn't take long."""
_MAX_SETTINGS_LISTED = 4


@dataclass(frozen=True)
class StackSettings:
    """Compares the stack's revisions with ``live``, the ARN of the serving revision.

    ``limit``: the maximum number of revisions to search.
    """

    definitions: TaskDefinitions
    live: str
    limit: int | None = None

    @cached_property
    def latest(self) -> TaggedRevision | None:
        """The stack's current revision, from its records or, if it has none, by searching."""
        if recorded := next(self.definitions.recorded_numbers(), None):
            return self.definitions.find(recorded)
        return next(
            (candidate for candidate in self._read_candidates() if candidate.is_from_stack), None
        )

    @cached_property
    def owns_settings(self) -> bool:
        """Whether the serving revision's settings came from the stack."""
        return self.latest is not None and any(
            not list_changed_settings(self.definitions, self.live, revision.arn)
            for revision in self._read_candidates()
            if revision.is_from_stack or revision.number == 1  # 0.6.0 didn't mark its revisions
        )

    @cached_property
    def served_numbers(self) -> set[int]:
        """The numbers of the revisions known to have served: the current one, and each that a past
        deployment installed or replaced."""
        history = self.definitions.history()
        numbers = [
            number
            for deployed in history
            for number in (deployed.revision, deployed.previous_revision)
        ]
        return {revision_number(self.live), *filter(None, numbers)}

    @cached_property
    def serving_image(self) -> str:
        """The image that the tasks run, by its digest if that's known."""
        image = self.definitions.image(self.live)
        digest = self.definitions.serving_digest(self.live)
        return with_digest(image, digest) if digest else image

    def has_new_image_tag(self, revision: TaggedRevision) -> bool:
        """Return whether this stack revision has an ``image_tag`` that was set after every deployed
        revision was registered.

        A change therefore counts once, and never overrides an image that was deployed later. A copy
        that a stack update made counts as being as old as its original.
        """
        live = self.definitions.original_number(revision_number(self.live))
        return self._changed_tag_since(live, revision) and all(
            self._changed_tag_since(self.definitions.original_number(number), revision)
            for number in self.served_numbers
            if number > live
        )

    def describe_pending(self) -> str:
        """Describe the stack's settings that aren't in effect, and what to do about them. Return
        an empty string if there are none."""
        if (latest := self.latest) is None:
            return ""
        settings = list_changed_settings(self.definitions, self.live, latest.arn)
        if settings and not self.owns_settings:
            if latest.number < revision_number(self.live):
                return ""  # the team has deployed its own task definition since the stack update
            if not replace(self, limit=None).owns_settings:  # confirm with a full search
                return self.explain_own_settings(latest)
        if latest.image != self.definitions.image(self.live) and self.has_new_image_tag(latest):
            settings.insert(0, "image_tag")
        if not settings:
            return ""
        return (
            f"a stack update changed {summarize_settings(settings)}. To apply it, run "
            f"`{APPLY_COMMAND}`"
        )

    def explain_own_settings(self, latest: TaggedRevision, request: Request | None = None) -> str:
        """Explain where a team with its own task definition makes changes, and how to go back."""
        code = f"--image {(request and request.image) or self.serving_image}"
        if request and request.source:
            code = f"--source {request.source.repository}@{request.source.commit}"
        settings = list_changed_settings(self.definitions, self.live, latest.arn)
        return (
            "the task settings in quorumshift.toml don't apply, because the serving revision "
            f"{arn_suffix(self.live)} matches none of the stack's revisions. Make the change in "
            "your own task definition, such as task-definition.json, and deploy that. To switch "
            f"back to the stack's settings, which changes {summarize_settings(settings)}, stop "
            "deploying your own task definition and run `quorumshift deploy --task-definition "
            f"{arn_suffix(latest.arn)} {code}`"
        )

    def is_due(self) -> bool:
        """Return whether a commit's code would lack some of the stack's settings, if it kept the
        serving ones. A team's own revision may differ in whatever no stack update has changed."""
        latest, definitions = self.latest, self.definitions
        is_newer = next(definitions.recorded_numbers(), 0) > revision_number(self.live)
        if latest is None:
            return is_newer
        missing = set(list_changed_settings(definitions, self.live, latest.arn))
        if not missing or self._was_replaced_by_hand(latest):
            return False
        return self.owns_settings or any(
            missing.intersection(list_changed_settings(definitions, earlier.arn, latest.arn))
            if earlier
            else is_newer  # it was deleted, so the update may have changed anything
            for earlier in map(definitions.find, definitions.recorded_numbers())
        )

    def _was_replaced_by_hand(self, latest: TaggedRevision) -> bool:
        """Return whether the stack's settings served until someone deployed a new revision of the
        same image. A rollback doesn't count, because the next commit needs them again."""
        find = self.definitions.find
        history = self.definitions.history()[:MAX_REVISIONS_FOR_ADVICE]
        for past in takewhile(lambda past: past.revision > latest.number, history):
            old, new = find(past.previous_revision or 0), find(past.revision)
            if old and new and not list_changed_settings(self.definitions, old.arn, latest.arn):
                return new.number > old.number and new.image == old.image
        return False

    def _changed_tag_since(self, number: int, revision: TaggedRevision) -> bool:
        """Return whether, when revision ``number`` was registered, the stack's ``image_tag``
        differed from the one in ``revision``."""
        if revision.number <= number:
            return False
        found_other_tag = False
        for earlier in self._read_candidates():
            if earlier.number > number:
                continue
            if earlier.image == revision.image:
                return False
            if earlier.is_from_stack:
                return True
            # Up to 0.6.0 the stack's revisions weren't marked, but only they named an image tag.
            found_other_tag |= not digest_of(earlier.image)
        return found_other_tag

    def _read_candidates(self) -> Iterator[TaggedRevision]:
        """Yield the revisions that may be the stack's, newest first."""
        numbers = islice(self._list_candidate_numbers(), self.limit)
        return filter(None, map(self.definitions.find, numbers))

    def _list_candidate_numbers(self) -> Iterator[int]:
        """Yield the recorded numbers, then all older ones: stacks up to 0.7.0 kept no records."""
        number = 0
        for number in self.definitions.recorded_numbers():
            yield number
        newest_unrecorded = number - 1 if number else self.definitions.latest_number()
        yield from range(newest_unrecorded, 0, -1)


def explain_uninstalled_settings(request: Request, definitions: TaskDefinitions) -> str:
    """Return a refusal if the stacks' task settings aren't the request's, or an empty string."""
    if (wanted := request.task_settings) is None or request.is_rollback:
        return ""
    if (installed := definitions.recorded_settings()) is None:
        return f"the stacks have no record of their task settings, so {UPDATE_STACKS} first"
    keys = sorted({*wanted, *installed})
    if keys := [key for key in keys if installed.get(key) not in (wanted.get(key), NOT_COMPARED)]:
        return (
            f"the configuration file and the stacks differ in {summarize_settings(keys)}. Run "
            "`quorumshift install` with this commit's file (or update the stacks with the CDK) and "
            "try again, which deploys the settings together with the code. If the stacks have a "
            "newer commit's settings, deploy that commit instead"
        )
    return ""


def list_changed_settings(definitions: TaskDefinitions, before: str, after: str) -> list[str]:
    """List where two revisions differ, ignoring the service's image and the digests that the guard
    or a stack update added to ``before``."""
    return [
        change.what
        for change in diff_revisions(*(_read_settings(definitions, arn) for arn in (before, after)))
        if not (change.before or "").startswith(f"{change.after}@sha256:")
    ]


def _read_settings(definitions: TaskDefinitions, arn: str) -> dict[str, Any]:
    """Return a revision's contents in a form for comparing settings.

    The service's image becomes a placeholder. Any other image that the guard pinned to a digest
    gets back its original reference, which ``PIN_LABEL`` records as ``reference@digest``.
    """
    contents = definitions.contents(arn, "-")
    for container in contents["containerDefinitions"]:
        original_image, _, digest = (
            container.get("dockerLabels", {}).pop(PIN_LABEL, "").partition("@")
        )
        if container.get("image") == with_digest(original_image, digest):
            container["image"] = original_image
    return contents


def summarize_settings(settings: list[str]) -> str:
    """List the first few changed settings, and count the rest."""
    more = len(settings) - _MAX_SETTINGS_LISTED
    return comma_list(settings[:_MAX_SETTINGS_LISTED]) + (f" and {more} more" if more > 0 else "")

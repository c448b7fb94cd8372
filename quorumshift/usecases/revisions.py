"""Decides which revision and which image a request means.

The preview and the state ``RegisterTaskDefinition`` both ask here, so what is shown is what is
deployed. Nothing is changed.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.images import digest_of, with_digest, with_tag
from quorumshift.domain.request.preview import changes
from quorumshift.domain.request.request import CURRENT, PREVIOUS, SCHEDULE, Request
from quorumshift.domain.text import comma_list
from quorumshift.ports.tasks import ImageResolver, TaskDefinitions

_MOST_NEWER = 10
"""How many of the newer revisions are compared with the live one."""
_MOST_NAMED = 4


@dataclass(frozen=True, slots=True)
class Choice:
    """What a request deploys.

    ``live``: ARN of the revision that serves.
    ``base``: ARN of the revision that is deployed, or copied.
    ``image``: the image to deploy.
    ``copy``: a copy of ``base`` with ``image`` is deployed.
    ``serves``: the digest that runs now, if the live revision names a tag.
    ``moved``: the live revision is deployed again, but its tag names another image by now.
    ``as_served``: the image was chosen by the digest that served, and not by its tag.
    ``refusals``: why it must not be deployed.
    ``warnings``: where it may differ from what was meant.
    """

    live: str
    base: str
    image: str
    copy: bool = False
    serves: str = ""
    moved: bool = False
    as_served: bool = False
    refusals: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Revisions:
    """Chooses among the revisions of one service."""

    definitions: TaskDefinitions
    images: ImageResolver

    def choose(self, request: Request, built: str | None = None) -> Choice:
        """Choose what ``request`` deploys. ``built``: the image built from its commit. Raises
        ``InvalidRequest`` if the image or the revision does not exist, or if ECS could not start
        the image."""
        definitions, named = self.definitions, request.task_definition or CURRENT
        live = definitions.live()
        base = live if named == CURRENT else definitions.resolve(named)
        choice = Choice(
            live, base, definitions.image(base), serves=definitions.serving_digest(live)
        )
        if why := definitions.why_self_promoting(base) or definitions.why_not_back(base):
            return replace(choice, refusals=(why,))
        if image := built or request.image:
            image = self.images.resolve(image)
            choice = replace(choice, image=image, copy=image != choice.image)
        elif digest_of(choice.image):
            self.images.check(choice.image)
        elif request.as_served or named == PREVIOUS:
            choice = self._as_served(choice)
        else:
            choice = self._as_tagged(choice)
        if choice.moved and request.initiator == SCHEDULE:
            why = (
                f"{choice.image} now points to a different image, so the scheduled canary would "
                "roll out an image that has never been deployed. Deploy that image with "
                "`quorumshift deploy`, or move the tag back"
            )
            return replace(choice, refusals=(why,))
        warnings = [*choice.warnings]
        if not definitions.is_active(base):
            choice = replace(choice, copy=True)
            warnings.append(
                f"{_short(base)} was deregistered, so this deployment uses a copy of it"
            )
        warnings += self.movable(definitions.contents(base, choice.image))
        return replace(choice, warnings=tuple(warnings))

    def passed_over(self, live: str) -> list[str]:
        """Return a warning if a revision newer than ``live`` changes more than the image, as one
        that Terraform or CloudFormation has registered does."""
        for newer in self.definitions.newer_than(live)[:_MOST_NEWER]:
            found = changes(*(self.definitions.contents(one, "-") for one in (live, newer)))
            if places := [one.what for one in found]:
                more = len(places) - _MOST_NAMED
                named = comma_list(places[:_MOST_NAMED]) + (f" and {more} more" if more > 0 else "")
                return [
                    f"this deployment does not include the newer revision {_short(newer)}, which "
                    f"changes {named}. To include those changes, specify task definition "
                    f"{_short(newer)}, with or without an image"
                ]
        return []

    def movable(self, contents: Mapping[str, Any]) -> list[str]:
        """Return a warning if containers of this revision name tags that can move."""
        images = {str(one.get("image") or "") for one in contents["containerDefinitions"]}
        loose = sorted(one for one in images if not digest_of(one) and self.images.can_move(one))
        text = (
            f"mutable image tag: {comma_list(loose)}. Tasks that start later could run a different "
            "image. Use a digest, or enable tag immutability on the repository"
        )
        return [text] if loose else []

    def _as_tagged(self, choice: Choice) -> Choice:
        """Deploy what the revision's tag names now, and warn if that is not what served."""
        self.images.check(choice.image)
        again = choice.base == choice.live
        served = choice.serves if again else self.definitions.served_digest(choice.base)
        known = served and self.images.can_look_up(choice.image)
        if not known or self.images.runs(choice.image, served):
            return choice
        warning = (
            f"{choice.image} now points to a different image: {_short(choice.base)} ran {served}, "
            f"but this deployment uses {digest_of(self.images.resolve(with_tag(choice.image)))}"
        )
        return replace(choice, moved=again, warnings=(warning,))

    def _as_served(self, choice: Choice) -> Choice:
        """Roll back to the digest that the revision ran, wherever its tag points now."""
        served = self.definitions.served_digest(choice.base)
        if not served:
            return self._unrecorded(choice)
        if why := self.definitions.why_not_back(choice.base, served):
            return replace(choice, refusals=(why,))
        if not self.images.can_look_up(choice.image):
            self.images.check(image := f"{choice.image}@{served}")
            return replace(choice, image=image, copy=True, as_served=True)
        if self._still_names(choice.image, served):
            return replace(choice, as_served=choice.base != choice.live)
        try:
            image = self.images.resolve(with_digest(choice.image, served))
        except InvalidRequest as error:
            raise InvalidRequest(
                f"{choice.image} no longer points to the image that {_short(choice.base)} ran, and "
                f"the original image cannot be deployed: {error}"
            ) from error
        warning = (
            f"{choice.image} no longer points to the image that {_short(choice.base)} ran, so this "
            "deployment uses a copy of the revision pinned to the original digest"
        )
        return replace(choice, image=image, copy=True, as_served=True, warnings=(warning,))

    def _still_names(self, image: str, digest: str) -> bool:
        try:
            self.images.check(image)
            return self.images.runs(image, digest)
        except InvalidRequest:  # the tag is gone, or cannot be looked up
            return False

    def _unrecorded(self, choice: Choice) -> Choice:
        """Handle a revision whose digest was not recorded. Refuse if nothing would change for
        users."""
        self.images.check(choice.image)
        if choice.base == choice.live:
            return choice
        unknown = f"no image digest was recorded for {_short(choice.base)}"
        now = choice.serves or digest_of(self.definitions.image(choice.live))
        if not now or not self.images.runs(choice.image, now):
            warning = (
                f"{unknown}, so this deployment uses the image that {choice.image} currently "
                "points to"
            )
            return replace(choice, warnings=(warning,) * self.images.can_move(choice.image))
        same = f"{choice.image} points to the image that is already running, and {unknown}"
        fix = "To roll back to an older image, run `quorumshift deploy --image DIGEST`"
        if changes(*(self.definitions.contents(one, "-") for one in (choice.live, choice.base))):
            return replace(choice, warnings=(f"{same}, so the image will not change. {fix}",))
        return replace(
            choice, refusals=(f"{same}, so this deployment would change nothing. {fix}",)
        )


def _short(arn: str) -> str:
    return arn.rpartition("/")[2]

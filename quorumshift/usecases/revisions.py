"""Decides which revision and which image a request means.

The preview and the state ``RegisterTaskDefinition`` both ask here, so what is shown is what is
deployed. Nothing is changed.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.releases import UPGRADE
from quorumshift.domain.request.containers import (
    PENDING_IMAGE,
    find_containers,
    set_image,
    warn_of_old_sidecars,
)
from quorumshift.domain.request.images import digest_of, with_digest, with_tag
from quorumshift.domain.request.preview import changes
from quorumshift.domain.request.provenance import revision_number
from quorumshift.domain.request.request import CURRENT, PREVIOUS, SCHEDULE, Request
from quorumshift.domain.text import comma_list
from quorumshift.ports.tasks import ImageResolver, TaskDefinitions
from quorumshift.usecases.stack_settings import (
    APPLY_COMMAND,
    StackSettings,
    changed_settings,
    summarize,
)

_MOST_NEWER = 10
"""How many of the newer revisions are compared with the live one."""
_MOST_REPLACED = 20
"""How many deployments are searched for a replaced image, unless one was irreversible."""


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
    ``sharing``: the names of the containers that get ``image``, if there are several.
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
    sharing: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Revisions:
    """Chooses among the revisions of one service."""

    definitions: TaskDefinitions
    images: ImageResolver

    def choose(self, request: Request, built: str | None = None) -> Choice:
        """Choose what ``request`` deploys. ``built``: the image built from its commit. Before the
        build, the choice has no image. Raises ``InvalidRequest`` if the image or the revision does
        not exist, or if ECS could not start the image."""
        definitions, image = self.definitions, built or request.image
        live = definitions.live()
        stack = StackSettings(definitions, live)
        base, only_settings = self.choose_base(request, stack, has_image=request.has_image)
        choice = Choice(
            live, base, definitions.image(base), serves=definitions.serving_digest(live)
        )
        why = definitions.why_self_promoting(base)
        # Pending settings can be older than an irreversible deployment without undoing it.
        if not only_settings or revision_number(base) in stack.served:
            why = why or definitions.why_not_back(base)
        if request.task_definition:
            choice = self._choose_containers(choice, request)
        if request.source and not built:
            return replace(choice, image="", copy=True, refusals=(why,) if why else ())
        if why:
            return replace(choice, refusals=(why,))
        if image:
            image = self.images.resolve(image)
            choice = replace(choice, image=image, copy=image != choice.image)
        elif only_settings:
            choice = self._with_serving_image(choice)
        else:
            choice = self._with_own_image(choice, request, stack)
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
        contents = self.render(choice, choice.image)
        if image:
            warnings += warn_of_old_sidecars(contents, image, request.image)
        warnings += self.movable(contents)
        return replace(choice, warnings=tuple(warnings))

    def render(self, choice: Choice, image: str) -> dict[str, Any]:
        """Return the contents of the chosen revision, with ``image`` as the new image."""
        return set_image(self.definitions.contents(choice.base, image), choice.sharing, image)

    def _choose_containers(self, choice: Choice, request: Request) -> Choice:
        """Choose the containers that get the new image. Raises ``InvalidRequest`` if a container
        would be left without an image."""
        contents = self.definitions.contents(choice.base)
        pending = find_containers(contents, PENDING_IMAGE)
        if pending and choice.image != PENDING_IMAGE:
            raise InvalidRequest(
                f"taskDefinition: the sidecar {pending[0]} has no image in {_short(choice.base)}; "
                "set its image in the task definition file"
            )
        if pending and not request.has_image:
            raise InvalidRequest(
                f"taskDefinition: {_short(choice.base)} was registered from a file without an "
                "image; add --image or --source (image or source in a request)"
            )
        names = find_containers(contents, choice.image)
        if len(names) > 1 and (pending or request.update_sidecars):
            return replace(choice, sharing=names)
        return choice

    def passed_over(self, live: str) -> list[str]:
        """Return a warning if a revision newer than ``live`` changes more than the image, as one
        that Terraform or CloudFormation has registered does."""
        for newer in self.definitions.newer_than(live)[:_MOST_NEWER]:
            if places := changed_settings(self.definitions, live, newer):
                number = revision_number(newer)
                if self.definitions.original_number(number) != number:
                    continue  # a stack update's copy of what served at the time
                how = f"specify task definition {_short(newer)}, with or without an image"
                if (found := self.definitions.find(number)) and found.is_from_stack:
                    if not StackSettings(self.definitions, live).describe_pending():
                        return []  # a later stack update reverted the change
                    how = f"run `{APPLY_COMMAND}`"
                return [
                    f"this deployment does not include the newer revision {_short(newer)}, which "
                    f"changes {summarize(places)}. To include those changes, {how}"
                ]
        return []

    def movable(self, contents: Mapping[str, Any]) -> list[str]:
        """Return a warning if containers of this revision name tags that can move."""
        images = {str(one.get("image") or "") for one in contents["containerDefinitions"]}
        images.discard(PENDING_IMAGE)
        loose = sorted(one for one in images if not digest_of(one) and self.images.can_move(one))
        text = (
            f"mutable image tag: {comma_list(loose)}. Tasks that start later could run a different "
            "image. Use a digest, or enable tag immutability on the repository"
        )
        return [text] if loose else []

    def check_replaced_image(self, choice: Choice) -> Choice:
        """Warn if the image was replaced earlier, or refuse it if that can't be undone."""
        history = self.definitions.history()
        if not any(deployment.irreversible for deployment in history):
            history = history[:_MOST_REPLACED]
        if not history:
            return choice
        image = choice.image
        if self.images.can_look_up(image):
            image = self.images.resolve(with_tag(image))

        def ran_image(number: int, digest: str) -> bool:
            if digest and self.images.can_look_up(image):
                return self.images.runs(image, digest)
            revision = self.definitions.find(number)
            named = revision.image if revision else ""
            digest = digest or digest_of(named)
            if digest and digest_of(image):
                return digest == digest_of(image)
            return named == choice.image

        if ran_image(revision_number(choice.live), choice.serves):
            return choice
        family, irreversible = _short(choice.live).rpartition(":")[0], None
        for deployment in history:
            if deployment.irreversible:
                irreversible = deployment.revision
            if not deployment.over or not ran_image(deployment.over, deployment.was):
                continue
            text = (
                f"this deployment returns to the image {choice.image}, which "
                f"{family}:{deployment.revision} replaced"
            )
            if irreversible is None:
                warning = f"{text}. If you only want to change settings, pass the serving image too"
                return replace(choice, warnings=(*choice.warnings, warning))
            why = (
                f"{text}. It may not be able to read the current data, because the deployment of "
                f"{family}:{irreversible} was marked irreversible. Use a newer image. If you have "
                "already converted the data back, run `quorumshift deploy --image IMAGE` first"
            )
            return replace(choice, refusals=(*choice.refusals, why))
        return choice

    def choose_base(
        self, request: Request, stack: StackSettings, *, has_image: bool
    ) -> tuple[str, bool]:
        """Return the revision to deploy, and whether to take only its settings, not its image."""
        if request.apply_settings:
            revision = stack.find_latest()
            if revision is None:
                raise InvalidRequest(
                    "applySettings: found no task definition revision from quorumshift's stack. "
                    "For an adopted service, deploy your own revision with --task-definition. "
                    f"Otherwise, {UPGRADE}"
                )
        elif (named := request.task_definition or CURRENT) == CURRENT:
            # Maintenance skips the pre-deploy steps, so a moved tag must not bring a new image.
            return stack.live, request.is_maintenance
        else:
            base = self.definitions.resolve(named)
            number = revision_number(base)
            if request.is_rollback and number < revision_number(stack.live):
                return base, False
            revision = self.definitions.find(number)
            # Naming a revision that has served is a rollback, even without asServed.
            if not revision or not revision.is_from_stack or number in stack.served:
                return base, False
        if not has_image and stack.has_new_image_tag(revision):
            return revision.arn, False
        differs = changed_settings(self.definitions, stack.live, revision.arn)
        return revision.arn if differs else stack.live, True

    def _with_serving_image(self, choice: Choice) -> Choice:
        """Keep the image that the tasks run now, even if its tag has moved."""
        image = self.definitions.image(choice.live)
        if choice.serves and not self._still_names(image, choice.serves):
            image = f"{image}@{choice.serves}"
        self.images.check(image)
        return replace(choice, image=image, copy=image != choice.image)

    def _with_own_image(self, choice: Choice, request: Request, stack: StackSettings) -> Choice:
        """Use the image that the revision names or, in a rollback, the one that it served."""
        is_rollback = request.as_served or request.task_definition == PREVIOUS
        if digest_of(choice.image):
            self.images.check(choice.image)
        else:
            choice = self._as_served(choice) if is_rollback else self._as_tagged(choice)
        if choice.base == choice.live:
            return choice
        if (is_rollback or request.goes_back) and revision_number(choice.base) in stack.served:
            return choice
        return self.check_replaced_image(choice)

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

"""Decides which revision and image a request deploys.

The preview and the ``RegisterTaskDefinition`` state both use this module, so the preview matches
what is deployed. Only :func:`register_revision` changes anything.

The *live* revision is the one that is serving. *Pending settings* are task settings that a stack
update has registered as a revision, but that haven't been deployed.

A request with ``as_served`` is a rollback to the digest that a revision ran, wherever its tag
points now. The stack *owns the settings* unless the team deploys its own task definition.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.policy import Finding
from quorumshift.domain.ecs.task_definitions import Container, parse_definition
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.containers import (
    PENDING_IMAGE,
    find_containers,
    set_image,
    warn_of_old_sidecars,
)
from quorumshift.domain.request.images import digest_of, with_default_tag, with_digest
from quorumshift.domain.request.preview import diff_revisions
from quorumshift.domain.request.provenance import revision_number
from quorumshift.domain.request.request import CURRENT, PREVIOUS, SCHEDULE, Request
from quorumshift.domain.text import comma_list
from quorumshift.domain.upgrades import IrreversibleUpgrades, explain_upgrade_in_images
from quorumshift.ports.tasks import ImageResolver, TaskDefinitions
from quorumshift.usecases.deployment.stack_settings import (
    MAX_REVISIONS_FOR_ADVICE,
    StackSettings,
    explain_uninstalled_settings,
    list_changed_settings,
    summarize_settings,
)

_MAX_NEWER_REVISIONS = 10
"""How many of the newer revisions are compared with the live one."""
_MAX_DEPLOYMENTS_SEARCHED = 20
"""How many deployments are searched for a replaced image, unless one was irreversible."""


@dataclass(frozen=True, slots=True)
class RevisionChoice:
    """What a request deploys.

    ``live``: ARN of the revision that serves.
    ``base``: ARN of the revision that is deployed, or copied.
    ``image``: the image to deploy.
    ``needs_copy``: a copy of ``base`` with ``image`` is deployed.
    ``serving_digest``: the digest that runs now, if the live revision names a tag.
    ``tag_moved``: the live revision is deployed again, but its tag names another image by now.
    ``as_served``: the image was chosen by the digest that served, and not by its tag.
    ``refusals``: the reasons why this choice must not be deployed.
    ``warnings``: the ways in which it may differ from what the user intended.
    ``image_containers``: the names of the containers that get ``image``, if there are several.
    """

    live: str
    base: str
    image: str
    needs_copy: bool = False
    serving_digest: str = ""
    tag_moved: bool = False
    as_served: bool = False
    refusals: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    image_containers: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class RevisionChooser:
    """Chooses among the revisions of one service.

    ``refused_upgrades``: the upgrades that a request must mark as irreversible, if there are any.
    ``check_upgrade``: the server's check of a container against the one that it replaces.
    """

    definitions: TaskDefinitions
    images: ImageResolver
    refused_upgrades: IrreversibleUpgrades | None = None
    check_upgrade: Callable[[Container, Container], Iterable[Finding]] | None = None

    def choose(self, request: Request, built: str | None = None) -> RevisionChoice:
        """Choose the task definition revision and image to deploy, with any warnings and refusals.

        ``built`` is the image built from the request's commit. Before that build, the choice has no
        image. Raises ``InvalidRequest`` if the image or the revision doesn't exist, or if ECS
        couldn't start the image.
        """
        definitions = self.definitions
        image = built or request.image
        live = definitions.live()
        stack = StackSettings(definitions, live)
        is_commit = request.has_image and request.task_settings is not None
        if is_commit and not request.task_definition and stack.is_due():
            request = replace(request, apply_settings=True)
        base, only_settings = self.choose_base(request, stack)
        choice = RevisionChoice(
            live, base, definitions.image(base), serving_digest=definitions.serving_digest(live)
        )
        refusal = definitions.why_self_promoting(base)
        if request.apply_settings and stack.latest and not stack.owns_settings:
            refusal = stack.explain_own_settings(stack.latest, request)
        refusal = explain_uninstalled_settings(request, definitions) or refusal
        # Pending settings can be older than an irreversible deployment without undoing it.
        if not only_settings and not refusal:
            refusal = definitions.why_rollback_is_unsafe(base)
        if request.task_definition:
            choice = self._choose_containers(choice, request)
        if request.source and not built:
            return replace(
                choice, image="", needs_copy=True, refusals=(refusal,) if refusal else ()
            )
        if refusal:
            return replace(choice, refusals=(refusal,))
        if image:
            image = self.images.resolve(image)
            choice = replace(choice, image=image, needs_copy=image != choice.image)
        elif only_settings:
            choice = self._keep_serving_image(choice)
        else:
            choice = self._use_revision_image(choice, request, stack)
        if choice.tag_moved and request.initiator == SCHEDULE:
            refusal = (
                f"{choice.image} now points to a different image, so the scheduled canary would "
                "roll out an image that has never been deployed. Deploy that image with "
                "`quorumshift deploy`, or move the tag back"
            )
            return replace(choice, refusals=(refusal,))
        warnings = [*choice.warnings]
        if not definitions.is_active(base):
            choice = replace(choice, needs_copy=True)
            warnings.append(
                f"{arn_suffix(base)} was deregistered, so this deployment uses a copy of it"
            )
        contents = self.render(choice, choice.image)
        findings = self._check_upgrades(live, contents)
        refusal = next((finding.fix for finding in findings if finding.blocks_deployment), "")
        if refusal := refusal or self.explain_unmarked_upgrade(request, live, contents):
            return replace(choice, refusals=(*choice.refusals, refusal))
        warnings += (finding.fix for finding in findings)
        if image:
            warnings += warn_of_old_sidecars(contents, image, request.image)
        warnings += self.warn_of_mutable_tags(contents)
        return replace(choice, warnings=tuple(warnings))

    def render(self, choice: RevisionChoice, image: str) -> dict[str, Any]:
        """Return the contents of the chosen revision, with ``image`` as the new image."""
        return set_image(
            self.definitions.contents(choice.base, image), choice.image_containers, image
        )

    def explain_unmarked_upgrade(
        self, request: Request, live: str, contents: Mapping[str, Any]
    ) -> str:
        """Return a refusal if the image tags in ``contents`` show an irreversible upgrade that the
        request doesn't mark as one, or an empty string."""
        if self.refused_upgrades is None or request.irreversible:
            return ""
        old, new = _list_images(self.definitions.contents(live)), _list_images(contents)
        return explain_upgrade_in_images(self.refused_upgrades, old, new)

    def _check_upgrades(self, live: str, contents: Mapping[str, Any]) -> list[Finding]:
        """Return the server's findings about the containers whose image changes."""
        if self.check_upgrade is None:
            return []
        live_containers = parse_definition(self.definitions.contents(live)).containers
        return [
            finding
            for container in parse_definition(contents).containers
            for serving in live_containers
            if serving.name == container.name and serving.image != container.image
            for finding in self.check_upgrade(container, serving)
        ]

    def _choose_containers(self, choice: RevisionChoice, request: Request) -> RevisionChoice:
        """Choose the containers that get the new image. Raises ``InvalidRequest`` if a container
        would be left without an image.

        Sidecars that share the service's image get it too, if the request asks for that or the
        revision was registered with the ``PENDING_IMAGE`` placeholder.
        """
        contents = self.definitions.contents(choice.base)
        pending = find_containers(contents, PENDING_IMAGE)
        if pending and choice.image != PENDING_IMAGE:
            raise InvalidRequest(
                f"taskDefinition: the sidecar {pending[0]} has no image in "
                f"{arn_suffix(choice.base)}; set its image in the task definition file"
            )
        if pending and not request.has_image:
            raise InvalidRequest(
                f"taskDefinition: {arn_suffix(choice.base)} was registered from a file without "
                "an image; add --image or --source (image or source in a request)"
            )
        names = find_containers(contents, choice.image)
        if len(names) > 1 and (pending or request.update_sidecars):
            return replace(choice, image_containers=names)
        return choice

    def warn_of_newer_revision(self, live: str) -> list[str]:
        """Return a warning if the deployment leaves out the stack's pending settings or, if the
        team owns the settings, a newer revision that a tool such as Terraform registered."""
        definitions = self.definitions
        stack = StackSettings(definitions, live, MAX_REVISIONS_FOR_ADVICE)
        numbers = map(revision_number, definitions.newer_than(live)[:_MAX_NEWER_REVISIONS])
        newer = list(filter(None, map(definitions.find, numbers)))
        newer_from_stack = any(candidate.is_from_stack for candidate in newer)
        has_stack = newer_from_stack or any(definitions.recorded_numbers())
        if has_stack and stack.owns_settings:
            pending = stack.describe_pending()
            return [f"this deployment leaves out pending settings: {pending}"] if pending else []
        for revision in newer:
            if revision.is_from_stack or revision.image == PENDING_IMAGE:
                continue
            settings = list_changed_settings(definitions, live, revision.arn)
            if not settings or definitions.original_number(revision.number) != revision.number:
                continue  # it changes no setting, or it's a copy that a stack update made
            if revision.number in stack.served_numbers:
                break  # it was rolled back, and it may be a copy of the revisions before it
            return [
                f"this deployment does not include the newer revision {arn_suffix(revision.arn)}, "
                f"which changes {summarize_settings(settings)}. Before you deploy that task "
                "definition, check in `quorumshift history` that it hasn't already failed"
            ]
        return []

    def warn_of_mutable_tags(self, contents: Mapping[str, Any]) -> list[str]:
        """Return a warning if any container in this task definition uses a mutable image tag."""
        images = {*_list_images(contents)} - {PENDING_IMAGE}
        mutable = sorted(
            image for image in images if not digest_of(image) and self.images.has_mutable_tag(image)
        )
        warning = (
            f"mutable image tag: {comma_list(mutable)}. Tasks that start later could run a "
            "different image. Use a digest, or enable tag immutability on the repository"
        )
        return [warning] if mutable else []

    def check_replaced_image(self, choice: RevisionChoice) -> RevisionChoice:
        """Add a warning if the choice returns to an image that an earlier deployment replaced, or a
        refusal if an irreversible deployment has happened since.

        The history lists the successful deployments, newest first.
        """
        history = self.definitions.history()
        if not any(deployment.irreversible for deployment in history):
            history = history[:_MAX_DEPLOYMENTS_SEARCHED]
        if not history:
            return choice
        image = choice.image
        if self.images.can_look_up(image):
            image = self.images.resolve(with_default_tag(image))

        def ran_image(number: int, digest: str) -> bool:
            """Return whether this revision ran the chosen image, comparing digests where they're
            known."""
            if digest and self.images.can_look_up(image):
                return self.images.matches_digest(image, digest)
            revision = self.definitions.find(number)
            revision_image = revision.image if revision else ""
            digest = digest or digest_of(revision_image)
            if digest and digest_of(image):
                return digest == digest_of(image)
            return revision_image == choice.image

        if ran_image(revision_number(choice.live), choice.serving_digest):
            return choice
        family = arn_suffix(choice.live).rpartition(":")[0]
        irreversible_revision = None
        for deployment in history:
            if deployment.irreversible:
                irreversible_revision = deployment.revision
            if not deployment.previous_revision or not ran_image(
                deployment.previous_revision, deployment.previous_digest
            ):
                continue
            text = (
                f"this deployment returns to the image {choice.image}, which "
                f"{family}:{deployment.revision} replaced"
            )
            if irreversible_revision is None:
                warning = f"{text}. If you only want to change settings, pass the serving image too"
                return replace(choice, warnings=(*choice.warnings, warning))
            refusal = (
                f"{text}. It may not be able to read the current data, because the deployment of "
                f"{family}:{irreversible_revision} was marked irreversible. Use a newer image. "
                "If you have already converted the data back, run `quorumshift deploy --image "
                "IMAGE` first"
            )
            return replace(choice, refusals=(*choice.refusals, refusal))
        return choice

    def choose_base(self, request: Request, stack: StackSettings) -> tuple[str, bool]:
        """Return the ARN of the revision to start from, and whether to combine its settings with
        the serving image instead of its own.

        That applies to maintenance and to settings from a stack update, whose revision usually
        names an outdated image.
        """
        if request.apply_settings:
            revision = stack.latest
            if revision is None:
                raise InvalidRequest(
                    "applySettings: found no task definition revision from quorumshift's stack. "
                    "If it was deleted, change a task setting and update the stacks. "
                    "For an adopted service, deploy your own revision with --task-definition"
                )
        elif (requested := request.task_definition or CURRENT) == CURRENT:
            # Maintenance skips the pre-deploy steps, so a moved tag must not bring a new image.
            return stack.live, request.is_maintenance
        else:
            base = self.definitions.resolve(requested)
            number = revision_number(base)
            if request.is_rollback and number < revision_number(stack.live):
                return base, False
            revision = self.definitions.find(number)
            if not revision or not revision.is_from_stack:
                return base, False
            # Naming a revision that has served is a rollback, even without asServed, unless the
            # request only switches back to the stack's current settings.
            keeps_image = request.image and request.image == stack.serving_image
            if not (keeps_image and revision == stack.latest) and number in stack.served_numbers:
                return base, False
        # The user has edited service.image_tag, so this revision's own image is wanted.
        if not request.has_image and stack.has_new_image_tag(revision):
            return revision.arn, False
        changed_settings = list_changed_settings(self.definitions, stack.live, revision.arn)
        base = revision.arn if changed_settings else stack.live
        return base, True

    def _keep_serving_image(self, choice: RevisionChoice) -> RevisionChoice:
        """Keep the image that the tasks run now, even if its tag has moved."""
        image = self.definitions.image(choice.live)
        if choice.serving_digest and not self._still_points_to(image, choice.serving_digest):
            image = f"{image}@{choice.serving_digest}"
        self.images.check(image)
        return replace(choice, image=image, needs_copy=image != choice.image)

    def _use_revision_image(
        self, choice: RevisionChoice, request: Request, stack: StackSettings
    ) -> RevisionChoice:
        """Choose the image in the revision itself or, for a rollback, the digest that it originally
        ran.

        Unless this redeploys the live revision or rolls back to one that has served, also check
        that it doesn't return to an old image by accident.
        """
        is_rollback = request.as_served or request.task_definition == PREVIOUS
        if digest_of(choice.image):
            self.images.check(choice.image)
        elif is_rollback:
            choice = self._use_served_digest(choice)
        else:
            choice = self._use_current_tag(choice)
        if choice.base == choice.live:
            return choice
        if (is_rollback or request.is_explicit_rollback) and revision_number(
            choice.base
        ) in stack.served_numbers:
            return choice
        return self.check_replaced_image(choice)

    def _use_current_tag(self, choice: RevisionChoice) -> RevisionChoice:
        """Keep the revision's image tag, and warn if the tag has moved since the revision last
        ran."""
        self.images.check(choice.image)
        is_redeployment = choice.base == choice.live
        served_digest = (
            choice.serving_digest
            if is_redeployment
            else self.definitions.find_rollback_digest(choice.base)
        )
        can_compare = served_digest and self.images.can_look_up(choice.image)
        if not can_compare or self.images.matches_digest(choice.image, served_digest):
            return choice
        warning = (
            f"{choice.image} now points to a different image: {arn_suffix(choice.base)} ran "
            f"{served_digest}, but this deployment uses "
            f"{digest_of(self.images.resolve(with_default_tag(choice.image)))}"
        )
        return replace(choice, tag_moved=is_redeployment, warnings=(warning,))

    def _use_served_digest(self, choice: RevisionChoice) -> RevisionChoice:
        """Roll back to the digest that the revision ran, wherever its tag points now."""
        served_digest = self.definitions.find_rollback_digest(choice.base)
        if not served_digest:
            return self._roll_back_without_digest(choice)
        if refusal := self.definitions.why_rollback_is_unsafe(choice.base, served_digest):
            return replace(choice, refusals=(refusal,))
        if not self.images.can_look_up(choice.image):
            image = f"{choice.image}@{served_digest}"
            self.images.check(image)
            return replace(choice, image=image, needs_copy=True, as_served=True)
        if self._still_points_to(choice.image, served_digest):
            # No copy is needed. Choosing the live revision again is only a redeployment.
            return replace(choice, as_served=choice.base != choice.live)
        try:
            image = self.images.resolve(with_digest(choice.image, served_digest))
        except InvalidRequest as error:
            raise InvalidRequest(
                f"{choice.image} no longer points to the image that {arn_suffix(choice.base)} "
                f"ran, and the original image cannot be deployed: {error}"
            ) from error
        warning = (
            f"{choice.image} no longer points to the image that {arn_suffix(choice.base)} ran, "
            "so this deployment uses a copy of the revision pinned to the original digest"
        )
        return replace(choice, image=image, needs_copy=True, as_served=True, warnings=(warning,))

    def _still_points_to(self, image: str, digest: str) -> bool:
        """Return whether the image's tag still exists and points to ``digest``."""
        try:
            self.images.check(image)
            return self.images.matches_digest(image, digest)
        except InvalidRequest:  # the tag is gone, or cannot be looked up
            return False

    def _roll_back_without_digest(self, choice: RevisionChoice) -> RevisionChoice:
        """Fall back to the image tag for a rollback to a revision whose digest wasn't recorded.

        Add a warning if the tag may not point to the original image, or a refusal if the rollback
        would change nothing.
        """
        self.images.check(choice.image)
        if choice.base == choice.live:
            return choice
        no_digest_text = f"no image digest was recorded for {arn_suffix(choice.base)}"
        serving_digest = choice.serving_digest or digest_of(self.definitions.image(choice.live))
        if not serving_digest or not self.images.matches_digest(choice.image, serving_digest):
            warning = (
                f"{no_digest_text}, so this deployment uses the image that {choice.image} "
                "currently points to"
            )
            is_mutable = self.images.has_mutable_tag(choice.image)
            return replace(choice, warnings=(warning,) if is_mutable else ())
        same_image_text = (
            f"{choice.image} points to the image that is already running, and {no_digest_text}"
        )
        fix = "To roll back to an older image, run `quorumshift deploy --image DIGEST`"
        # Give both revisions a placeholder image, to compare only their other settings.
        if diff_revisions(
            *(self.definitions.contents(arn, "-") for arn in (choice.live, choice.base))
        ):
            return replace(
                choice, warnings=(f"{same_image_text}, so the image will not change. {fix}",)
            )
        return replace(
            choice, refusals=(f"{same_image_text}, so this deployment would change nothing. {fix}",)
        )


def _list_images(contents: Mapping[str, Any]) -> list[str]:
    return [container.image for container in parse_definition(contents).containers]


def register_revision(
    revisions: RevisionChooser, request: Request, built_image: str | None
) -> dict[str, Any]:
    """Choose the revision to deploy, register a copy if one is needed, and describe the change.

    Raises ``InvalidRequest`` if the revision must not be deployed.
    """
    choice = revisions.choose(request, built_image)
    if choice.refusals:
        raise InvalidRequest(choice.refusals[0])
    warnings = [*choice.warnings]
    names_settings = request.task_definition or request.apply_settings
    if request.has_image and not names_settings and choice.base == choice.live:
        warnings += revisions.warn_of_newer_revision(choice.live)
    arn, is_new = choice.base, False
    if choice.needs_copy and choice.image_containers:
        contents = revisions.render(choice, choice.image)
        arn = revisions.definitions.with_contents(choice.base, contents)
        is_new = True
    elif choice.needs_copy:
        arn, is_new = revisions.definitions.with_image(choice.image, choice.base)
    change = {"from": choice.live, "to": arn, "image": choice.image, "registered": is_new}
    optional = {"serves": choice.serving_digest, "moved": choice.tag_moved, "warnings": warnings}
    return change | {key: value for key, value in optional.items() if value}

"""Parses versions from task definitions, and finds a revision that runs an earlier version again.

If a tag may have moved to another image, that revision is a *pinned* copy, which refers to the
image by digest. A Docker label keeps the original reference, so that a pin can be recognised and
undone.
"""

import copy
import json
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from botocore.exceptions import BotoCoreError, ClientError

from quorumshift.adapters.aws.client import aws_error_code
from quorumshift.domain.ecs.volumes import keeps_data
from quorumshift.domain.errors import InvalidRequest, Transient
from quorumshift.domain.request.images import (
    digest_of,
    is_archived,
    parse_container_image,
    parse_ecr_host,
    with_default_tag,
    with_digest,
)
from quorumshift.domain.request.provenance import PIN_LABEL
from quorumshift_guard.model.versions import Image, Version, Versions, fingerprint

if TYPE_CHECKING:
    from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions

Json = Mapping[str, Any]
_NOT_TASK_SETTINGS = {
    *("taskDefinitionArn", "revision", "status", "compatibilities", "requiresAttributes"),
    *("registeredAt", "registeredBy", "deregisteredAt", "deleteRequestedAt"),
    "containerDefinitions",
}
"""The keys of a task definition that aren't task-level settings."""
_UNORDERED_LISTS = ("environment", "secrets")
_NOT_FOUND_ERRORS = ("ImageNotFoundException", "RepositoryNotFoundException")


def parse_version(revision: str, definition: Json, node_containers: Collection[str]) -> Version:
    """Return a revision's images and a fingerprint of its other settings. The image of the
    container named in ``node_containers`` comes first."""
    containers = sorted(
        definition.get("containerDefinitions") or (),
        key=lambda container: (container["name"] not in node_containers, container["name"]),
    )
    text = json.dumps(
        [_normalize_task_settings(definition), *map(_normalize_container_settings, containers)],
        sort_keys=True,
        default=str,
    )
    images = tuple(map(_parse_image, containers))
    return Version(revision, images, fingerprint(text), keeps_data=keeps_data(definition))


def flatten_settings(definition: Json) -> frozenset[tuple[str, str]]:
    """Return a revision's settings, except images, as comparable (name, value) pairs.

    Each environment variable and secret is a separate setting. Values include the container's name.
    """
    settings = set[tuple[str, str]]()
    for part in (
        _normalize_task_settings(definition),
        *map(_normalize_container_settings, definition.get("containerDefinitions") or ()),
    ):
        for key, value in part.items():
            entries = (
                {f"{key}.{entry['name']}": entry for entry in value}
                if key in _UNORDERED_LISTS
                else {key: value}
            )
            settings |= {(name, str((part.get("name"), entry))) for name, entry in entries.items()}
    return frozenset(settings)


def with_pulled_digests(version: Version, task: Json) -> Version:
    """Return the version with the digests that this task pulled, and the task's ECS deployment
    ID."""
    digests = {
        container.get("name"): container.get("imageDigest")
        for container in task.get("containers") or ()
    }
    images = (
        image if image.digest else replace(image, digest=digests.get(image.container) or "")
        for image in version.images
    )
    return replace(version, images=tuple(images), deployment=str(task.get("startedBy")))


def _get_labels(container: Json) -> Json:
    return container.get("dockerLabels") or {}


def _parse_image(container: Json) -> Image:
    """Return a container's image, under its original name if we have pinned it."""
    reference = str(container.get("image") or "")
    # The label reads ``repo:tag@sha256:…``. It's stale if someone has changed the image since.
    name, _, digest = _get_labels(container).get(PIN_LABEL, "").partition("@")
    pinned = bool(digest) and reference == with_digest(name, digest)
    return Image(container["name"], name if pinned else reference, digest_of(reference), pinned)


def _unpin(container: dict[str, Any]) -> None:
    """Revert a pinned container to its original image reference and remove our label, in place."""
    if (image := _parse_image(container)).pinned:
        container["image"] = image.name
        del container["dockerLabels"][PIN_LABEL]
        if not container["dockerLabels"]:
            del container["dockerLabels"]


def without_pins(contents: Json) -> dict[str, Any]:
    """Return a copy of a revision's contents that has the team's own tags."""
    unpinned = copy.deepcopy(dict(contents))
    for container in unpinned["containerDefinitions"]:
        _unpin(container)
    return unpinned


def _normalize_task_settings(definition: Json) -> dict[str, Any]:
    """Return the task-level settings of a revision in a comparable form."""
    return _without_empty(
        {key: value for key, value in definition.items() if key not in _NOT_TASK_SETTINGS}
    )


def _normalize_container_settings(container: Json) -> dict[str, Any]:
    """Return a container's settings in a comparable form, without its image and our label."""
    labels = {key: value for key, value in _get_labels(container).items() if key != PIN_LABEL}
    lists = {key: sorted(container.get(key) or (), key=str) for key in _UNORDERED_LISTS}
    return _without_empty({**container, **lists, "image": "", "dockerLabels": labels})


def _without_empty(settings: Json) -> dict[str, Any]:
    """Drop empty settings, because ECS may either return or omit an empty list or object."""
    return {key: value for key, value in settings.items() if value not in ([], {}, None)}


@dataclass(frozen=True, slots=True)
class Pinner:
    """Checks images in ECR, and registers pinned copies of revisions.

    ``definitions`` returns the adapter for the task definition family of a revision (ARN).
    """

    ecr: Any
    definitions: Callable[[str], EcsTaskDefinitions]

    def ensure_revision(self, version: Version) -> str:
        """Return the ARN of an active revision that runs this version, registering a copy if
        needed.

        Each tag is pinned unless ECR confirms that it hasn't moved. A copy may be needed even
        without pins, because Terraform deregisters the revision that it replaces.
        """
        pins = {
            image.container: image
            for image in version.images
            if image.digest and not (image.pinned or digest_of(image.name))
            if self._look_up_digest(version, image.name) != image.digest
        }

        def pin(container: dict[str, Any]) -> None:
            if image := pins.get(container["name"]):
                label = {PIN_LABEL: f"{image.name}@{image.digest}"}
                container["image"] = with_digest(image.name, image.digest)
                container["dockerLabels"] = {**_get_labels(container), **label}

        return self.definitions(version.revision).register_edited(version.revision, pin)

    def ensure_unpinned_revision(self, revision: str) -> str:
        """Return the ARN of an active revision like this one, but with the team's own tags."""
        return self.definitions(revision).register_edited(revision, _unpin)

    def explain_missing_image(self, versions: Versions) -> str:
        """Return a message about the first image that ECR no longer has, or an empty string. Images
        that can't be looked up are assumed to exist."""
        version_by_image = {
            with_digest(image.name, image.digest) if image.digest else image.name: version
            for version in versions.values()
            for image in version.images
        }
        missing = (
            name
            for name, version in version_by_image.items()
            if self._look_up_digest(version, name) == ""
        )
        return next((f"image {name} is no longer in the registry" for name in missing), "")

    def has_tag_moved(self, versions: Versions) -> bool:
        """Return whether ECR shows that any of the versions' tags now points to a different
        image."""
        tags = {
            (image.name, image.digest): version
            for version in versions.values()
            for image in version.images
            if image.digest and not digest_of(image.name)
        }
        digests = (
            (self._look_up_digest(version, name), digest)
            for (name, digest), version in tags.items()
        )
        return any(digest_now and digest_now != digest for digest_now, digest in digests)

    def _look_up_digest(self, version: Version, reference: str) -> str | None:
        """Return the digest that an image reference points to now.

        Returns an empty string if the image is missing or archived, and ``None`` if the lookup
        fails or the image isn't in ECR in the revision's region.
        """
        try:
            parsed = parse_container_image(with_default_tag(reference))
            registry = parse_ecr_host(parsed.registry)
            if not registry or f":{registry.region}:" not in version.revision:
                return None
            image_id = {"imageDigest": parsed.digest} if parsed.digest else {"imageTag": parsed.tag}
            details = self.ecr.describe_images(
                registryId=registry.account, repositoryName=parsed.name, imageIds=[image_id]
            )["imageDetails"]
        except ClientError as error:
            return "" if aws_error_code(error) in _NOT_FOUND_ERRORS else None
        except BotoCoreError, InvalidRequest, Transient:
            return None
        usable = (
            image for image in details if not is_archived(str(image.get("imageStatus") or ""))
        )
        return next((str(image["imageDigest"]) for image in usable), "")

"""Reads versions from ECS's descriptions, and finds the revision that runs a version again.

If a tag may name another image by now, that revision is a *pinned* copy: it names the digest. A
Docker label keeps the team's own reference, so the copy can be told from theirs, and undone.
"""

from __future__ import annotations

import copy
import json
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from botocore.exceptions import BotoCoreError, ClientError

from quorumshift.adapters.aws.client import aws_error_code
from quorumshift.domain.errors import InvalidRequest, Transient
from quorumshift.domain.request.images import (
    as_pulled,
    digest_of,
    is_archived,
    private_registry,
    with_digest,
    with_tag,
)
from quorumshift.domain.request.provenance import PIN_LABEL
from quorumshift.guard.model.versions import Image, Version, Versions, fingerprint
from quorumshift.guard.service_requirements import keeps_data

if TYPE_CHECKING:
    from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions

Json = Mapping[str, Any]
_OF_ONE_REVISION = {
    *("taskDefinitionArn", "revision", "status", "compatibilities", "requiresAttributes"),
    *("registeredAt", "registeredBy", "deregisteredAt", "deleteRequestedAt"),
    "containerDefinitions",
}
"""What ECS says of a revision, and is no setting of the whole task."""
_UNORDERED = ("environment", "secrets")
_NOT_THERE = ("ImageNotFoundException", "RepositoryNotFoundException")


def planned(revision: str, definition: Json, deployed: Collection[str]) -> Version:
    """Return what a revision says of its version. ``deployed``: the names of that container."""
    containers = sorted(
        definition.get("containerDefinitions") or (),
        key=lambda container: (container["name"] not in deployed, container["name"]),
    )
    text = json.dumps(
        [_task_settings(definition), *map(_container_settings, containers)],
        sort_keys=True,
        default=str,
    )
    images = tuple(map(_image_of, containers))
    return Version(revision, images, fingerprint(text), keeps_data=keeps_data(definition))


def named_settings(definition: Json) -> frozenset[tuple[str, str]]:
    """Return the name and the value of each setting of a revision, without its images. A variable
    or a secret is a setting of its own."""
    settings = set[tuple[str, str]]()
    for part in (
        _task_settings(definition),
        *map(_container_settings, definition.get("containerDefinitions") or ()),
    ):
        for key, value in part.items():
            entries = (
                {f"{key}.{entry['name']}": entry for entry in value}
                if key in _UNORDERED
                else {key: value}
            )
            settings |= {(name, str((part.get("name"), entry))) for name, entry in entries.items()}
    return frozenset(settings)


def pulled(version: Version, task: Json) -> Version:
    """Return the version of one task of that revision."""
    digests = {
        container.get("name"): container.get("imageDigest")
        for container in task.get("containers") or ()
    }
    images = (
        image if image.digest else replace(image, digest=digests.get(image.container) or "")
        for image in version.images
    )
    return replace(version, images=tuple(images), deployment=str(task.get("startedBy")))


def _labels(container: Json) -> Json:
    return container.get("dockerLabels") or {}


def _image_of(container: Json) -> Image:
    """Return a container's image, under the team's own name if we have pinned it."""
    reference = str(container.get("image") or "")
    name, _, digest = _labels(container).get(PIN_LABEL, "").partition("@")
    pinned = bool(digest) and reference == with_digest(name, digest)
    return Image(container["name"], name if pinned else reference, digest_of(reference), pinned)


def _unpin(container: dict[str, Any]) -> None:
    if (image := _image_of(container)).pinned:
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


def _task_settings(definition: Json) -> dict[str, Any]:
    """Return the task-level settings of a revision in a comparable form."""
    return _without_empty(
        {key: value for key, value in definition.items() if key not in _OF_ONE_REVISION}
    )


def _container_settings(container: Json) -> dict[str, Any]:
    """Return a container's settings in a comparable form, without its image and our label."""
    labels = {key: value for key, value in _labels(container).items() if key != PIN_LABEL}
    lists = {key: sorted(container.get(key) or (), key=str) for key in _UNORDERED}
    return _without_empty({**container, **lists, "image": "", "dockerLabels": labels})


def _without_empty(settings: Json) -> dict[str, Any]:
    """Drop the empty settings. ECS may say an empty list or object, or leave it out."""
    return {key: value for key, value in settings.items() if value not in ([], {}, None)}


@dataclass(frozen=True, slots=True)
class Pinner:
    """``definitions``: revision (ARN) → those of its family."""

    ecr: Any
    definitions: Callable[[str], EcsTaskDefinitions]

    def revision_for(self, version: Version) -> str:
        """Return the ARN of an active revision whose tasks run this version. Terraform deregisters
        the revision that it replaces, so even one without a tag may be a copy."""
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
                container["dockerLabels"] = {**_labels(container), **label}

        return self.definitions(version.revision).edited(version.revision, pin)

    def unpinned(self, revision: str) -> str:
        """Return the ARN of an active revision like this one, but with the team's own tags."""
        return self.definitions(revision).edited(revision, _unpin)

    def why_gone(self, versions: Versions) -> str:
        """Say which of their images ECR no longer has; empty: none, as far as it can be asked."""
        wanted = {
            with_digest(image.name, image.digest) if image.digest else image.name: version
            for version in versions.values()
            for image in version.images
        }
        gone = (
            name for name, version in wanted.items() if self._look_up_digest(version, name) == ""
        )
        return next((f"image {name} is no longer in the registry" for name in gone), "")

    def has_moved(self, versions: Versions) -> bool:
        """Whether one of their tags names another image now, as far as ECR can be asked."""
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
        """Return the digest that a reference names now. Empty: there is no such image. ``None``:
        that is not known, because it is not in this region's ECR, or ECR does not say."""
        try:
            asked = as_pulled(with_tag(reference))
            registry = private_registry(asked.registry)
            if not registry or f":{registry.region}:" not in version.revision:
                return None
            which = {"imageDigest": asked.digest} if asked.digest else {"imageTag": asked.tag}
            details = self.ecr.describe_images(
                registryId=registry.account, repositoryName=asked.name, imageIds=[which]
            )["imageDetails"]
        except ClientError as error:
            return "" if aws_error_code(error) in _NOT_THERE else None
        except (BotoCoreError, InvalidRequest, Transient):
            return None
        usable = (
            image for image in details if not is_archived(str(image.get("imageStatus") or ""))
        )
        return next((str(image["imageDigest"]) for image in usable), "")

"""Decides which containers of a task definition get a deployment's new image."""

from collections.abc import Collection, Mapping
from typing import Any

from quorumshift.domain.request.images import repository_of
from quorumshift.domain.text import and_list

PENDING_IMAGE = "quorumshift.invalid/image:pending"
"""Stands in for an image that isn't known when a file is registered, because ECS requires one.
Nobody can publish an image under this name: RFC 2606 reserves the domain."""


def find_containers(definition: Mapping[str, Any], image: str) -> tuple[str, ...]:
    """Return the names of the containers that have exactly this image."""
    containers = definition["containerDefinitions"]
    return tuple(container["name"] for container in containers if container.get("image") == image)


def set_image(definition: Mapping[str, Any], names: Collection[str], image: str) -> dict[str, Any]:
    """Return a copy of a task definition in which the named containers have this image."""
    containers = [
        container | {"image": image} if container["name"] in names else container
        for container in definition["containerDefinitions"]
    ]
    return {**definition, "containerDefinitions": containers}


def warn_of_old_sidecars(definition: Mapping[str, Any], image: str, alias: str | None) -> list[str]:
    """Return a warning if containers keep a different image from the repository of the new
    ``image``. ``alias`` is the new image as the request spelled it."""
    names = [
        container["name"]
        for container in definition["containerDefinitions"]
        if container.get("image") not in (image, alias, None)
        and repository_of(container["image"]) == repository_of(image)
    ]
    if not names:
        return []
    return [
        f"{and_list(names)} will keep a different image from the same repository. To update a "
        "sidecar too, see `quorumshift manual github-actions`"
    ]

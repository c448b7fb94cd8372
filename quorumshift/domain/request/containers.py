"""Decides which containers of a task definition get a deployment's new image."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from quorumshift.domain.request.images import repository_of
from quorumshift.domain.text import and_list

PENDING_IMAGE = "quorumshift.invalid/image:pending"
"""Stands in for an image that isn't known when a file is registered, because ECS requires one.
Nobody can publish an image under this name: RFC 2606 reserves the domain."""


def find_containers(contents: Mapping[str, Any], image: str) -> tuple[str, ...]:
    """Return the names of the containers that have exactly this image."""
    containers = contents["containerDefinitions"]
    return tuple(one["name"] for one in containers if one.get("image") == image)


def set_image(contents: Mapping[str, Any], names: Collection[str], image: str) -> dict[str, Any]:
    """Return a copy of a task definition in which the named containers have this image."""
    containers = [
        one | {"image": image} if one["name"] in names else one
        for one in contents["containerDefinitions"]
    ]
    return {**contents, "containerDefinitions": containers}


def warn_of_old_sidecars(contents: Mapping[str, Any], image: str, alias: str | None) -> list[str]:
    """Return a warning if containers keep a different image from the repository of the new
    ``image``. ``alias`` is the new image as the request spelled it."""
    names = [
        one["name"]
        for one in contents["containerDefinitions"]
        if one.get("image") not in (image, alias, None)
        and repository_of(one["image"]) == repository_of(image)
    ]
    if not names:
        return []
    return [
        f"{and_list(names)} will keep a different image from the same repository. To update a "
        "sidecar too, see `quorumshift manual github-actions`"
    ]

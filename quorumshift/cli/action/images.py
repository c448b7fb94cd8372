"""Combines a task definition file with the image that the action deploys.

The action knows neither the service's container nor its repository. So it registers the file, and
the state machine registers a copy that has the new image.
"""

from collections.abc import Mapping
from typing import Any

from quorumshift.cli.definition_file import (
    find_placeholder_containers,
    has_codepipeline_placeholder,
)
from quorumshift.domain.request.containers import PENDING_IMAGE
from quorumshift.domain.request.images import digest_of
from quorumshift.domain.request.request import parse_image
from quorumshift.report.model.execution import ExecutionRecord

_SHORT_SHA_LENGTH = 7
_HOW_TO_PIN = (
    "If the file pins its image on purpose, set pinned-image: true instead of image or commit, or "
    "set PINNED_IMAGE to true if the workflow has that variable"
)


def fill_images(
    definition: dict[str, Any], path: str, request: Mapping[str, object]
) -> dict[str, object]:
    """Replace the image placeholders in ``definition``, and return the keys to add to the request.

    Each placeholder becomes the requested image, or ``PENDING_IMAGE``, which ECS accepts and the
    state machine replaces later. Raises ``BadFile`` and ``InvalidRequest``.
    """
    image = str(request.get("image", ""))
    placeholders = find_placeholder_containers(
        definition, path, has_image=bool(image) or "source" in request
    )
    is_full_uri = bool(image and parse_image(image).registry)
    # A missing image may be a mistake in a sidecar, which only the state machine can detect.
    fill_now = is_full_uri and all(map(has_codepipeline_placeholder, placeholders))
    for container in placeholders:
        container["image"] = image if fill_now else PENDING_IMAGE
    return {"updateSidecars": True} if image else {}


def warn_of_unchanged_image(
    definition: Mapping[str, Any], path: str, environment: Mapping[str, str]
) -> list[str]:
    """Return a warning if a push deploys a file whose images don't mention the pushed commit. This
    isn't an error, because an earlier step may have written a new digest or version to the file."""
    commit = environment.get("GITHUB_SHA", "")[:_SHORT_SHA_LENGTH]
    has_commit = any(
        commit in str(container["image"]) for container in definition["containerDefinitions"]
    )
    if has_commit or environment.get("GITHUB_EVENT_NAME") != "push":
        return []
    return [
        f"This job deploys the image in {path}, which may not contain the pushed commit {commit}. "
        "To deploy the commit, set from-event: true, or the image or source input. If "
        "the file already has the right image, set pinned-image: true."
    ]


def build_image_outputs(record: ExecutionRecord) -> dict[str, str]:
    """Return a deployment's ``image`` and ``digest`` outputs. Both are empty if only the image's
    tag is known, because a tag could move before another job promotes it."""
    image = record.revision.image if record.revision else ""
    digest = digest_of(image)
    return {"image": image if digest else "", "digest": digest}


def explain_refusal(request: Mapping[str, Any], cause: str, commit: str) -> str:
    """Return advice if the state machine couldn't put the new image into the requested revision,
    or an empty string. ``commit`` is the commit that started the workflow."""
    if ":" not in request.get("taskDefinition", ""):  # no specific revision was requested
        return ""
    # The requested tag is the commit's SHA, and the error is about that image.
    if request.get("image") == commit and "image: " in cause and commit in cause:
        return f"Push the commit's image before this step. {_HOW_TO_PIN}."
    return ""

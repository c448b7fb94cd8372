"""Words the first line of a rollback's summary: what failed, and what the service returns to."""

import re
from dataclasses import dataclass

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.serialization import get_mapping
from quorumshift.domain.text import and_list

_DIGEST = re.compile(r"(sha256:[0-9a-f]{12})[0-9a-f]*")
_TAGGED = re.compile(r"(?!sha256:)(?:[^@]*:)?([\w.-]+)")
_RUNNING_DIGEST = re.compile(r" at sha256:[0-9a-f]{12}\b")


@dataclass(frozen=True, slots=True)
class VersionNames:
    """What was running before a deployment and what it deploys, as noun phrases."""

    old: str = "the previous version"
    new: str = "the new version"

    def rollback_title(self, verb: str, state: DeployState) -> str:
        """Return a title such as ``Rolled back to etcd:v2: etcd:bad failed on node-2``. It blames
        the new version only if its tasks failed, since an operator may have stopped a good one."""
        result = "failed" if state.observation.failures else "did not finish deploying"
        # A guard with several services records the nodes whose new tasks failed.
        nodes = get_mapping(state.data, "observation").get("blamed")
        if nodes and isinstance(nodes, list):
            result = f"failed on {and_list([str(node) for node in nodes])}"
        return f"{verb} to {self.old}: {self.new} {result}"


def name_versions_by_revision(state: DeployState) -> VersionNames:
    """Name the versions by their revisions, for executions that don't store the old image.

    The old digest (``revision.serves``) is added if it differs from the new image's. Generic names
    are used if a revision is unknown, or if several services were deployed.
    """
    revision = state.revision
    if not (revision.old and revision.new) or len(state.deployment.services) > 1:
        return VersionNames()
    old, new = (f"revision {arn_suffix(arn)}" for arn in (revision.old, revision.new))
    new = "a redeployment" if new == old else new
    if revision.serves and revision.serves not in revision.image:
        old += f" ({short_image(revision.serves)})"
    return VersionNames(old, f"{new} ({requested_image(state)})" if revision.image else new)


def requested_image(state: DeployState) -> str:
    """Name the new image by the tag in the request, if any. Its revision only has the digest."""
    image = short_image(state.revision.image)
    requested = str(get_mapping(state.data, "request").get("image") or "")
    # For example, ``etcd@sha256:…`` that was requested as ``v2`` becomes ``etcd:v2``.
    if tag := _TAGGED.fullmatch(requested):
        return f"{re.split('[:@]', image)[0]}:{tag[1]}"
    return image


def short_image(image: str) -> str:
    """Drop an image's registry and path, and shorten its digest to 12 digits."""
    return _DIGEST.sub(r"\1", image.rpartition("/")[2])


def shows_digest_of(title: str, image: str) -> bool:
    """Whether the title already contains this image's digest."""
    return any(digest in title for digest in _DIGEST.findall(image))


def without_repeated_digest(cause: str) -> str:
    """Drop the digest from a list of running revisions, unless they have different ones. Use it
    below a title that names the image. It edits text because executions store only the text."""
    is_uniform = len(set(_RUNNING_DIGEST.findall(cause))) == 1
    return _RUNNING_DIGEST.sub("", cause) if is_uniform else cause

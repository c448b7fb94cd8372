"""Decides which images and revisions may be deployed.

Anyone who can start a deployment can choose the image, and that image gets the service's secrets.
So an image must come from the service's own repository (``own_uri``), or from a repository in
``[images] allow``.
"""

import fnmatch
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.request import ImageReference, parse_image
from quorumshift.domain.text import and_list

_DOCKER_HUB = "docker.io"
"""The registry of a reference that names none, for every container runtime."""
_RESTORING = "ACTIVATING"
_ECR = re.compile(
    r"(?P<account>\d{12})\.(?:dkr\.ecr(?:-fips)?\.(?P<region>[a-z0-9-]+)\.amazonaws\.com(?:\.cn)?"
    r"|dkr-ecr(?:-fips)?\.(?P<dual>[a-z0-9-]+)\.on\.(?:aws|amazonwebservices\.com\.cn))"
)
"""The hosts of a private registry: the usual one, the one for FIPS, and two for IPv6 (Amazon ECR
User Guide, "Private registry" and "Making requests over IPv6")."""


@dataclass(frozen=True, slots=True)
class EcrRegistry:
    """A private registry of Amazon ECR. It has several hosts."""

    account: str
    region: str

    @property
    def host(self) -> str:
        """The canonical host name, for comparing registries. Don't connect to it."""
        return f"{self.account}.dkr.ecr.{self.region}.amazonaws.com"


def parse_ecr_host(host: str) -> EcrRegistry | None:
    """Return the private ECR registry that has this host name, or ``None`` for any other host."""
    match = _ECR.fullmatch(host)
    return EcrRegistry(match["account"], match["region"] or match["dual"]) if match else None


def parse_container_image(image: str) -> ImageReference:
    """Parse a task definition's image as a container runtime does, defaulting to Docker Hub.

    Raises ``InvalidRequest`` if the image is invalid or has no tag or digest, because the implied
    ``latest`` can change.
    """
    head, slash, _ = image.partition("/")
    # As in Docker, the first component is a registry only if it looks like a host name.
    if slash and ("." in head or ":" in head or head == "localhost"):
        return parse_image(image)
    try:
        reference = parse_image(
            f"{_DOCKER_HUB}/{image}" if slash else f"{_DOCKER_HUB}/library/{image}"
        )
    except InvalidRequest:
        raise InvalidRequest(
            f"image: the task definition's Docker Hub image {image[:120]!r} has no valid tag or "
            "digest; register a revision that uses <registry>/<name>@sha256:…"
        ) from None
    return reference


def with_default_tag(image: str) -> str:
    """Add ``:latest`` to an image that has no tag or digest, as a container runtime does."""
    return image if re.search(r"[:@][^/]*$", image) else f"{image}:latest"


def is_allowed_on_hub(image: str, allow: Sequence[str]) -> bool:
    """Whether a request's image has a name without a registry, and ``allow`` has that repository
    of Docker Hub. Raises ``InvalidRequest``."""
    reference = parse_image(image)
    return (
        bool(reference.name)
        and not reference.registry
        and is_allowed(parse_container_image(image), own_uri="", allow=allow)
    )


def qualify_image(image: str, own_uri: str) -> ImageReference:
    """Parse a request's image, filling in a missing registry or name from the service's own
    repository. Raises ``InvalidRequest``."""
    reference = parse_image(image)
    registry, _, name = own_uri.partition("/")
    if not reference.registry and reference.name not in ("", name):
        raise InvalidRequest(
            f"image: {image!r} has no registry and does not match this service's repository "
            f"{own_uri}; use the full image URI"
        )
    return replace(reference, registry=reference.registry or registry, name=reference.name or name)


def normalize_repository(reference: ImageReference) -> str:
    """Return the image's repository as a canonical ``host/name``, for comparisons."""
    private = parse_ecr_host(reference.registry)
    return f"{private.host if private else reference.registry.lower()}/{reference.name}"


def repository_of(image: str) -> str:
    """Return ``host/name`` of a task definition's image, which may lack a tag; empty if invalid."""
    name = re.sub(r":[^:/]*$", "", image.partition("@")[0])
    try:
        # The parser requires a tag, so add a dummy one.
        return normalize_repository(parse_container_image(f"{name}:any"))
    except InvalidRequest:
        return ""


def is_in_own_repository(reference: ImageReference, own_uri: str) -> bool:
    """Whether an image is from the service's own repository (URI), by any of its hosts."""
    return normalize_repository(reference) == _normalize_host(own_uri)


def is_allowed(reference: ImageReference, own_uri: str, allow: Sequence[str]) -> bool:
    """Whether an image is from the service's own repository or one in ``allow``. An entry there is
    ``registry/name``, or ``registry/…/*`` for every repository with that prefix."""
    image_repository = normalize_repository(reference)
    return image_repository == _normalize_host(own_uri) or any(
        _matches_allow_entry(_normalize_host(entry), image_repository) for entry in allow
    )


def require_allowed_repository(
    reference: ImageReference, image: str, own_uri: str, allow: Sequence[str]
) -> None:
    """Raises ``InvalidRequest`` if the repository is not allowed."""
    if is_allowed(reference, own_uri, allow):
        return
    raise InvalidRequest(
        f"image: {image!r} is in repository {normalize_repository(reference)}, "
        "but this service only allows "
        f"images from {', '.join((own_uri, *allow))}. Push the image to an allowed repository, or "
        "add its repository to [images] allow in quorumshift.toml and deploy the stack"
    )


def refuse_unpinned(reference: ImageReference, image: str, own_uri: str) -> None:
    """Raise ``InvalidRequest`` for an image outside the service's repository that has no digest. We
    can't resolve its tag, which could move between the first task's start and the last's."""
    if reference.digest or is_in_own_repository(reference, own_uri):
        return
    raise InvalidRequest(
        f"image: cannot look up the digest of {image!r} because the image is not in {own_uri}; "
        f"specify it as {reference.registry}/{reference.name}@sha256:…"
    )


def digest_of(image: str) -> str:
    """Return the digest in an image reference, or an empty string if it has none."""
    return image.partition("@")[2]


def with_digest(image: str, digest: str) -> str:
    """Return the reference with this digest in place of its tag."""
    return f"{re.sub(r':[^:/]*$', '', image.partition('@')[0])}@{digest}"


def is_mutable(tag: str, mutability: str, exclusions: Sequence[str]) -> bool:
    """Whether a push can move this tag. With a ``…_WITH_EXCLUSION`` setting, the repository's
    ``mutability`` is reversed for tags that match ``exclusions`` (ECR API Reference,
    PutImageTagMutability)."""
    excluded = any(fnmatch.fnmatchcase(tag, pattern) for pattern in exclusions)
    is_immutable = mutability.startswith("IMMUTABLE")
    is_reversed = excluded and mutability.endswith("EXCLUSION")
    return is_immutable if is_reversed else not is_immutable


def is_archived(status: str) -> bool:
    """Whether ECR describes an image with this status, but lets nobody pull it (Amazon ECR User
    Guide, "Archiving an image")."""
    return status in ("ARCHIVED", _RESTORING)


def refuse_archived(reference: ImageReference, image: str, digest: str, status: str) -> None:
    """Raises ``InvalidRequest`` if ECS could not pull an image with this status."""
    if status == _RESTORING:
        raise InvalidRequest(
            f"image: {image!r} is being restored from the ECR archive; try again when it is active"
        )
    if is_archived(status):
        raise InvalidRequest(
            f"image: {image!r} is archived, so ECS cannot pull it; push it again, or restore it: "
            f"`aws ecr update-image-storage-class --repository-name {reference.name} "
            f"--image-id imageDigest={digest} --target-storage-class STANDARD`"
        )


def _normalize_host(entry: str) -> str:
    """Make the host in a repository URI or an ``allow`` entry canonical, for comparisons."""
    host, slash, path = entry.partition("/")
    private = parse_ecr_host(host)
    return f"{private.host if private else host.lower()}{slash}{path}"


def _matches_allow_entry(entry: str, image_repository: str) -> bool:
    return (
        image_repository.startswith(entry[:-1])
        if entry.endswith("/*")
        else image_repository == entry
    )


def list_missing_variables(needed: Mapping[str, str], variables: Mapping[str, str]) -> list[str]:
    """Return the names of the ``needed`` environment variables that a container lacks, or has with
    another value."""
    return [name for name, value in needed.items() if variables.get(name) != value]


def why_self_promoting(
    revision: str, needed: Mapping[str, str], variables: Mapping[str, str]
) -> str:
    """Return an error message if a revision lacks the environment variables ``needed`` to stop new
    nodes from promoting themselves, or else an empty string. The message never quotes the
    container's own ``variables``."""
    assignments = [f"{name}={needed[name]}" for name in list_missing_variables(needed, variables)]
    if not assignments:
        return ""
    return (
        f"{revision} does not set {and_list(assignments)}, so new nodes would become voters before "
        "they are tested, and a rollback would stop voters. Register a revision that sets this in "
        "the container's environment variables, then run `quorumshift deploy --task-definition "
        "REVISION`"
    )

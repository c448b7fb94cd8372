"""Decides which images and revisions may be deployed.

Everybody who may start a deployment may name an image, and the image that runs gets the service's
secrets. So only images of the service's own repository are allowed, and of those in ``[images]
allow``.
"""

from __future__ import annotations

import fnmatch
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.request import ImageReference, parse_image
from quorumshift.domain.text import and_list

_HUB = "docker.io"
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
        """One name for all of its hosts, to compare them. Do not connect to it."""
        return f"{self.account}.dkr.ecr.{self.region}.amazonaws.com"


def private_registry(host: str) -> EcrRegistry | None:
    """The registry with this host; ``None``: it is not a private one of Amazon ECR."""
    found = _ECR.fullmatch(host)
    return EcrRegistry(found["account"], found["region"] or found["dual"]) if found else None


def as_pulled(image: str) -> ImageReference:
    """Parse a task definition's image as a container runtime does: without a registry it is Docker
    Hub's. Raises ``InvalidRequest``, also for an image without a tag: that means ``latest``, which
    changes."""
    head, slash, _ = image.partition("/")
    if slash and ("." in head or ":" in head or head == "localhost"):
        return parse_image(image)
    try:
        found = parse_image(f"{_HUB}/{image}" if slash else f"{_HUB}/library/{image}")
    except InvalidRequest:
        raise InvalidRequest(
            f"image: the task definition's Docker Hub image {image[:120]!r} has no valid tag or "
            "digest; register a revision that uses <registry>/<name>@sha256:…"
        ) from None
    return found


def with_tag(image: str) -> str:
    """Return a task definition's image with the tag that a container runtime assumes."""
    return image if re.search(r"[:@][^/]*$", image) else f"{image}:latest"


def is_allowed_on_hub(image: str, allow: Sequence[str]) -> bool:
    """Whether a request's image has a name without a registry, and ``allow`` has that repository
    of Docker Hub. Raises ``InvalidRequest``."""
    asked = parse_image(image)
    return bool(asked.name) and not asked.registry and is_allowed(as_pulled(image), "", allow)


def complete(image: str, own: str) -> ImageReference:
    """Parse a request's image. ``own``: URI of the service's repository, which is added to a tag, a
    digest or a name alone. Raises ``InvalidRequest``."""
    asked = parse_image(image)
    registry, _, name = own.partition("/")
    if not asked.registry and asked.name not in ("", name):
        raise InvalidRequest(
            f"image: {image!r} has no registry and does not match this service's repository {own}; "
            "use the full image URI"
        )
    return replace(asked, registry=asked.registry or registry, name=asked.name or name)


def repository(reference: ImageReference) -> str:
    """``host/name``, to compare repositories."""
    private = private_registry(reference.registry)
    return f"{private.host if private else reference.registry.lower()}/{reference.name}"


def repository_of(image: str) -> str:
    """Return ``host/name`` of a task definition's image, which may lack a tag; empty if invalid."""
    name = re.sub(r":[^:/]*$", "", image.partition("@")[0])
    try:
        return repository(as_pulled(f"{name}:any"))
    except InvalidRequest:
        return ""


def is_own(reference: ImageReference, own: str) -> bool:
    """Whether an image is from the service's own repository (URI), by any of its hosts."""
    return repository(reference) == _plain(own)


def is_allowed(reference: ImageReference, own: str, allow: Sequence[str]) -> bool:
    """Whether an image's repository is ``own``, or in ``allow``. An entry there is
    ``registry/name``, or ``registry/…/*`` for all repositories below."""
    asked = repository(reference)
    return asked == _plain(own) or any(_covers(_plain(one), asked) for one in allow)


def refuse_stranger(reference: ImageReference, image: str, own: str, allow: Sequence[str]) -> None:
    """Raises ``InvalidRequest`` if the repository is not allowed."""
    if is_allowed(reference, own, allow):
        return
    raise InvalidRequest(
        f"image: {image!r} is in repository {repository(reference)}, but this service only allows "
        f"images from {', '.join((own, *allow))}. Push the image to an allowed repository, or add "
        "its repository to [images] allow in quorumshift.toml and deploy the stack"
    )


def refuse_unpinned(reference: ImageReference, image: str, own: str) -> None:
    """Raises ``InvalidRequest`` for a tag whose digest cannot be looked up, because the tag may
    change between the first task and the last."""
    if reference.digest or is_own(reference, own):
        return
    raise InvalidRequest(
        f"image: cannot look up the digest of {image!r} because the image is not in {own}; specify "
        f"it as {reference.registry}/{reference.name}@sha256:…"
    )


def digest_of(image: str) -> str:
    """Return the digest that a reference names; empty: it names a tag."""
    return image.partition("@")[2]


def with_digest(image: str, digest: str) -> str:
    """Return the reference with this digest in place of its tag."""
    return f"{re.sub(r':[^:/]*$', '', image.partition('@')[0])}@{digest}"


def is_mutable(tag: str, mutability: str, exclusions: Sequence[str]) -> bool:
    """Whether a push can move this tag. ``mutability``: the repository's, which the tags that match
    one of ``exclusions`` have reversed (ECR API Reference, PutImageTagMutability)."""
    excluded = any(fnmatch.fnmatchcase(tag, one) for one in exclusions)
    return mutability.startswith("IMMUTABLE") == (excluded and mutability.endswith("EXCLUSION"))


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


def _plain(entry: str) -> str:
    host, slash, path = entry.partition("/")
    private = private_registry(host)
    return f"{private.host if private else host.lower()}{slash}{path}"


def _covers(entry: str, asked: str) -> bool:
    return asked.startswith(entry[:-1]) if entry.endswith("/*") else asked == entry


def lacking(needed: Mapping[str, str], variables: Mapping[str, str]) -> list[str]:
    """Return the names of the ``needed`` environment variables that a container lacks, or has with
    another value."""
    return [name for name, value in needed.items() if variables.get(name) != value]


def why_self_promoting(
    revision: str, needed: Mapping[str, str], variables: Mapping[str, str]
) -> str:
    """Return the refusal if the nodes would promote themselves, else empty. It quotes none of the
    container's ``variables``."""
    marks = [f"{name}={needed[name]}" for name in lacking(needed, variables)]
    if not marks:
        return ""
    return (
        f"{revision} does not set {and_list(marks)}, so new nodes would become voters before they "
        "are tested, and a rollback would stop voters. Register a revision that sets this in the "
        "container's environment variables, then run `quorumshift deploy --task-definition "
        "REVISION`"
    )

"""Resolves image tags to digests in ECR, and checks which images may be deployed."""

import json
from collections.abc import Sequence
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.images import (
    is_allowed_on_hub,
    is_archived,
    is_in_own_repository,
    is_mutable,
    parse_container_image,
    parse_ecr_host,
    qualify_image,
    refuse_archived,
    refuse_unpinned,
    require_allowed_repository,
    with_default_tag,
)
from quorumshift.domain.request.request import ImageReference, parse_image

_INDEX_MEDIA_TYPES = [
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
]


def fetch_image_tags(ecr: Any, region: str, image: str) -> list[str] | None:
    """Return the current tags of an image that's referenced only by digest, or ``None`` if the
    image is deleted or archived. The list is empty for a reference that has a tag, and for images
    outside this region's ECR."""
    repository, _, digest = with_default_tag(image).partition("@")
    host, _, path = repository.partition("/")
    name, _, tag = path.partition(":")
    registry = parse_ecr_host(host)
    if registry is None or registry.region != region:
        return []
    image_id = {"imageDigest": digest} if digest else {"imageTag": tag}
    try:
        images = ecr.describe_images(
            registryId=registry.account, repositoryName=name, imageIds=[image_id]
        )["imageDetails"]
    except ClientError as error:
        if aws_error_code(error) in ("ImageNotFoundException", "RepositoryNotFoundException"):
            return None
        raise
    if any(is_archived(details.get("imageStatus", "")) for details in images):
        return None
    current_tags = (entry for details in images for entry in details.get("imageTags", ()))
    return [] if tag else sorted(current_tags)


class EcrImages:
    """Implements ``ports.ImageResolver``.

    ``repository``: URI of the service's own repository, the only one that is queried.
    ``allow``: other repositories whose images may be deployed (``[images] allow``).
    ``any_tag``: their images need no digest.
    """

    def __init__(
        self, ecr: Any, repository: str, allow: Sequence[str] = (), *, any_tag: bool = False
    ) -> None:
        self._ecr = ecr
        self._own = repository
        self._allow = allow
        self._any_tag = any_tag

    def resolve(self, image: str) -> str:
        """Resolve a request's image reference, bare tag or bare digest to
        ``registry/name@sha256:…``.

        An image from another repository is returned unchanged, because its tag may show the
        server's version. Raises ``InvalidRequest`` if the image is missing, archived or not
        allowed, or if it needs a digest that can't be looked up.
        """
        reference = (
            parse_container_image(image)
            if self._refers_to_docker_hub(image)
            else qualify_image(image, self._own)
        )
        self._require_allowed(reference, image)
        if not is_in_own_repository(reference, self._own):
            return image
        return f"{reference.registry}/{reference.name}@{self._fetch_digest(image, reference)}"

    def can_look_up(self, image: str) -> bool:
        """Whether a task definition's image is in the service's own repository."""
        return is_in_own_repository(parse_container_image(with_default_tag(image)), self._own)

    def check(self, image: str) -> None:
        """Raise ``InvalidRequest`` if a task definition's image may not be deployed, or has no
        digest by which :meth:`matches_digest` could recognise it."""
        reference = self._parse_reference(image)
        self._require_allowed(reference, image)
        if is_in_own_repository(reference, self._own):
            self._fetch_digest(image, reference)

    def matches_digest(self, image: str, digest: str) -> bool:
        """Whether a task's ``digest`` (empty if unknown) matches its task definition's ``image``.

        For a multi-platform image, ECS may report one platform's digest. If the digest is unknown
        or the image is in another repository, only a reference with a digest matches: the runtime
        verifies it, so nothing else can have been pulled.
        """
        reference = self._parse_reference(image)
        if not digest or not is_in_own_repository(reference, self._own):
            return bool(reference.digest)
        expected_digest = reference.digest or self._fetch_digest(image, reference)
        return digest == expected_digest or digest in self._fetch_platform_digests(
            reference, expected_digest
        )

    def has_mutable_tag(self, image: str) -> bool:
        """Whether the image's tag is mutable. Assume that it is if ECR can't be queried."""
        try:
            reference = parse_container_image(image)
            if not is_in_own_repository(reference, self._own):
                return True
            arguments = self._build_repository_arguments(reference)
            names = [arguments.pop("repositoryName")]
            response = self._ecr.describe_repositories(repositoryNames=names, **arguments)
            (repository,) = response["repositories"]
        except InvalidRequest, ClientError:
            return True
        exclusions = [
            exclusion["filter"]
            for exclusion in repository.get("imageTagMutabilityExclusionFilters") or ()
        ]
        return is_mutable(reference.tag, str(repository.get("imageTagMutability")), exclusions)

    def _refers_to_docker_hub(self, image: str) -> bool:
        """Whether the reference means an allowed Docker Hub image. A service is often named after
        its official image, so its own ECR repository of that name takes precedence if it exists."""
        if not is_allowed_on_hub(image, self._allow):
            return False
        if (name := parse_image(image).name) != self._own.partition("/")[2]:
            return True
        try:
            self._ecr.describe_repositories(repositoryNames=[name])
        except ClientError as error:
            if aws_error_code(error) != "RepositoryNotFoundException":
                raise
            return True
        return False

    def _parse_reference(self, image: str) -> ImageReference:
        """Parse a task definition's image. With ``any_tag``, a missing tag gets the default."""
        return parse_container_image(with_default_tag(image) if self._any_tag else image)

    def _require_allowed(self, reference: ImageReference, image: str) -> None:
        """Raise ``InvalidRequest`` if the repository isn't allowed, or a required digest is
        missing."""
        require_allowed_repository(reference, image, self._own, self._allow)
        if not self._any_tag:
            refuse_unpinned(reference, image, self._own)

    def _fetch_digest(self, image: str, reference: ImageReference) -> str:
        """Look up the digest in ECR. Raises ``InvalidRequest``, which quotes ``image``, if the
        image is missing or archived."""
        image_id = (
            {"imageDigest": reference.digest} if reference.digest else {"imageTag": reference.tag}
        )
        try:
            response = self._ecr.describe_images(
                **self._build_repository_arguments(reference), imageIds=[image_id]
            )
            details = response["imageDetails"]
        except ClientError as error:
            if aws_error_code(error) not in (
                "ImageNotFoundException",
                "RepositoryNotFoundException",
            ):
                raise
            details = []
        if not details:
            raise InvalidRequest(
                f"image: {image!r} was not found in repository {reference.name}; push the image "
                "first, or use an existing tag"
            )
        digest = str(details[0]["imageDigest"])
        refuse_archived(reference, image, digest, str(details[0].get("imageStatus") or ""))
        return digest

    def _fetch_platform_digests(self, reference: ImageReference, index: str) -> set[str]:
        """Return the digests in a multi-platform image's index, or none for a single image."""
        images = self._ecr.batch_get_image(
            **self._build_repository_arguments(reference),
            imageIds=[{"imageDigest": index}],
            acceptedMediaTypes=_INDEX_MEDIA_TYPES,
        )["images"]
        manifests = [json.loads(image["imageManifest"]) for image in images]
        return {
            str(part["digest"])
            for manifest in manifests
            for part in manifest.get("manifests") or ()
            if part
        }

    def _build_repository_arguments(self, reference: ImageReference) -> dict[str, str]:
        """Identify the repository for an ECR call, with its account if the host name has one."""
        private = parse_ecr_host(reference.registry)
        account = {"registryId": private.account} if private else {}
        return {"repositoryName": reference.name, **account}

"""Container images in ECR: tags become digests."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.images import (
    as_pulled,
    complete,
    is_allowed_on_hub,
    is_mutable,
    is_own,
    private_registry,
    refuse_archived,
    refuse_stranger,
    refuse_unpinned,
    with_tag,
)
from quorumshift.domain.request.request import ImageReference, parse_image

_INDEXES = [
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
]


def tags_of(ecr: Any, region: str, image: str) -> list[str]:
    """Return the tags that an image has now, if it is in this region's ECR and only a digest names
    it."""
    repository, _, digest = image.partition("@")
    host, _, name = repository.partition("/")
    registry = private_registry(host)
    if not digest or ":" in name or registry is None or registry.region != region:
        return []
    found = ecr.describe_images(
        registryId=registry.account, repositoryName=name, imageIds=[{"imageDigest": digest}]
    )
    return sorted(tag for details in found["imageDetails"] for tag in details.get("imageTags", ()))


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
        """``registry/name@sha256:…`` for a request's reference, bare tag or bare digest. An image
        of another repository stays as it is written, because its tag may tell a server's version.

        Raises ``InvalidRequest`` if the image does not exist or is archived, if its repository is
        not allowed, or if that repository cannot be asked for the digest of a tag.
        """
        asked = as_pulled(image) if self._means_hub(image) else complete(image, self._own)
        self._refuse(asked, image)
        if not is_own(asked, self._own):
            return image
        return f"{asked.registry}/{asked.name}@{self._digest(image, asked)}"

    def can_look_up(self, image: str) -> bool:
        """Whether this image of a task definition is of the service's own repository."""
        return is_own(as_pulled(with_tag(image)), self._own)

    def check(self, image: str) -> None:
        """Raises ``InvalidRequest`` if this image of a task definition may not be deployed, or has
        no digest by which :meth:`runs` could recognise it."""
        asked = self._parse(image)
        self._refuse(asked, image)
        if is_own(asked, self._own):
            self._digest(image, asked)

    def runs(self, image: str, digest: str) -> bool:
        """Whether a task whose task definition names ``image`` may run ``digest`` (empty: not
        known).

        For an image with several platforms, ECS may report the digest of the platform that runs. If
        the reference has a digest itself, nothing else can have been pulled, because the runtime
        checks it. So the answer is yes when the platforms cannot be looked up.
        """
        asked = self._parse(image)
        if not digest or not is_own(asked, self._own):
            return bool(asked.digest)
        wanted = asked.digest or self._digest(image, asked)
        return digest == wanted or digest in self._platforms(asked, wanted)

    def can_move(self, image: str) -> bool:
        """Whether a push can move the tag of this image; yes if that cannot be looked up."""
        try:
            asked = as_pulled(image)
            if not is_own(asked, self._own):
                return True
            which = self._repository(asked)
            names = [which.pop("repositoryName")]
            (found,) = self._ecr.describe_repositories(repositoryNames=names, **which)[
                "repositories"
            ]
        except (InvalidRequest, ClientError):
            return True
        exclusions = [
            one["filter"] for one in found.get("imageTagMutabilityExclusionFilters") or ()
        ]
        return is_mutable(asked.tag, str(found.get("imageTagMutability")), exclusions)

    def _means_hub(self, image: str) -> bool:
        """A service is often named after its official image. If it has a repository of that name,
        the name means that one."""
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

    def _parse(self, image: str) -> ImageReference:
        return as_pulled(with_tag(image) if self._any_tag else image)

    def _refuse(self, asked: ImageReference, image: str) -> None:
        refuse_stranger(asked, image, self._own, self._allow)
        if not self._any_tag:
            refuse_unpinned(asked, image, self._own)

    def _digest(self, image: str, asked: ImageReference) -> str:
        wanted = {"imageDigest": asked.digest} if asked.digest else {"imageTag": asked.tag}
        try:
            found = self._ecr.describe_images(**self._repository(asked), imageIds=[wanted])[
                "imageDetails"
            ]
        except ClientError as error:
            if aws_error_code(error) not in (
                "ImageNotFoundException",
                "RepositoryNotFoundException",
            ):
                raise
            found = []
        if not found:
            raise InvalidRequest(
                f"image: {image!r} was not found in repository {asked.name}; push the image first, "
                "or use an existing tag"
            )
        digest = str(found[0]["imageDigest"])
        refuse_archived(asked, image, digest, str(found[0].get("imageStatus") or ""))
        return digest

    def _platforms(self, asked: ImageReference, index: str) -> set[str]:
        """The digests that an index lists; none for a single image, or with the IAM policy of
        0.1.0. The image then counts as another one, which is the safe side."""
        try:
            found = self._ecr.batch_get_image(
                **self._repository(asked),
                imageIds=[{"imageDigest": index}],
                acceptedMediaTypes=_INDEXES,
            )["images"]
        except ClientError as error:
            if aws_error_code(error) != "AccessDeniedException":
                raise
            found = []
        manifests = [json.loads(one["imageManifest"]) for one in found]
        return {
            str(part["digest"]) for one in manifests for part in one.get("manifests") or () if part
        }

    def _repository(self, asked: ImageReference) -> dict[str, str]:
        private = private_registry(asked.registry)
        account = {"registryId": private.account} if private else {}
        return {"repositoryName": asked.name, **account}

"""The image repository, its images, and the build project."""

from __future__ import annotations

from quorumshift.doctor.checks import Fact
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.facts import Definition, Identity, Repository
from quorumshift.doctor.lookup import Clients, look_up
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.images import as_pulled, is_archived, private_registry

_NO_REPOSITORY = "RepositoryNotFoundException"


def repository(clients: Clients, expected: Expected) -> Fact[Repository]:
    """The repository. It counts as immutable even if some tags are excepted."""

    def ask() -> Repository:
        names = [expected.names.repository]
        (found,) = clients("ecr").describe_repositories(repositoryNames=names)["repositories"]
        mutability = str(found.get("imageTagMutability") or "MUTABLE")
        return Repository(mutability.startswith("IMMUTABLE"), str(found["repositoryUri"]))

    return look_up(ask, _NO_REPOSITORY)


def image(clients: Clients, repository: str, registry: str | None, which: str) -> Fact[str]:
    """The digest of an image that can be pulled. ``which``: its tag or ``sha256:…``. ``registry``:
    the id of an account; ``None``: this one."""
    wanted = {"imageDigest" if which.startswith("sha256:") else "imageTag": which}
    where = {"registryId": registry} if registry else {}

    def ask() -> str | None:
        found = clients("ecr").describe_images(
            repositoryName=repository, imageIds=[wanted], **where
        )["imageDetails"]
        if not found or is_archived(str(found[0].get("imageStatus") or "")):
            return None
        return str(found[0]["imageDigest"])

    return look_up(ask, "ImageNotFoundException", _NO_REPOSITORY)


def project(clients: Clients, expected: Expected) -> Fact[str]:
    """The repository that the build project builds."""

    def ask() -> str | None:
        found = clients("codebuild").batch_get_projects(names=[expected.names.project])["projects"]
        return str(found[0]["source"].get("location") or "") if found else None

    return look_up(ask)


def live_image(
    identity: Identity, definition: Definition, container: str
) -> tuple[str, str, str] | None:
    """Account, repository, and tag or digest of the image that a container runs. ``None``: it does
    not come from ECR in this region."""
    image = next((one.image for one in definition.containers if one.name == container), "")
    try:
        found = as_pulled(image)
    except InvalidRequest:
        return None
    private = private_registry(found.registry)
    if private is None or private.region != identity.region:
        return None
    return private.account, found.name, found.digest or found.tag

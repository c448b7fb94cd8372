"""Tests resolving and validating image references, and matching them to running digests.

``check`` raises unless the image may be deployed. ``matches_digest(image, digest)`` takes the
digest that a task reports, or "" if it reports none.
"""

import json
from typing import Any

import pytest
from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.ecr import EcrImages
from quorumshift.domain.errors import InvalidRequest
from tests.adapters.aws.api import Api, make_client_error

OWN_REPOSITORY = "111122223333.dkr.ecr.us-east-1.amazonaws.com/app"
INDEX, PLATFORM, OTHER = ("sha256:" + digit * 64 for digit in "123")


def make_adapter(*allow: str) -> tuple[EcrImages, Api]:
    """Return the adapter and its fake ECR client. ``allow`` lists other permitted repositories.

    Tag 7 is a multi-platform image with digest ``INDEX``. ``PLATFORM`` is one platform's digest.
    """

    def describe(imageIds: list[dict[str, str]], **_: Any) -> Any:
        if imageIds[0] in ({"imageTag": "7"}, {"imageDigest": INDEX}):
            return {"imageDetails": [{"imageDigest": INDEX}]}
        return make_client_error("ImageNotFoundException")

    manifest = json.dumps({"manifests": [{"digest": PLATFORM}, {"digest": "sha256:" + "9" * 64}]})
    api = Api(
        "ecr",
        describe_images=describe,
        batch_get_image={"images": [{"imageManifest": manifest}]},
    )
    return EcrImages(Client(lambda: api), OWN_REPOSITORY, allow), api


EXPECTED_ERRORS = {
    "nginx": "no valid tag",
    "nginx:1.27": "is in repository docker.io/library/nginx",
    "public.ecr.aws/x/y:1.0": "is in repository public.ecr.aws/x/y",
    "111122223333.dkr.ecr.eu-west-1.amazonaws.com/app:7": "eu-west-1.amazonaws.com/app, but",
    "111122223333.dkr.ecr-fips.us-east-1.amazonaws.com/app:7": "",
    "111122223333.dkr-ecr.us-east-1.on.aws/app:7": "",
    f"ghcr.io/o/r:sha-1@{OTHER}": "is in repository ghcr.io/o/r",
    f"{OWN_REPOSITORY}:8": "was not found in repository app",
    "app:7": "docker.io/library/app",  # means the ECR repository only in a request
}
"""Maps each image reference to its expected error, or to "" if it is accepted."""


@pytest.mark.parametrize(("image", "refused"), EXPECTED_ERRORS.items())
def test_check_accepts_only_existing_images_in_the_services_repository(
    image: str, refused: str
) -> None:
    adapter, api = make_adapter()
    if not refused:
        adapter.check(image)
        assert adapter.matches_digest(image, INDEX)
        return
    with pytest.raises(InvalidRequest, match=refused):
        adapter.check(image)
    assert all(asked["repositoryName"] == "app" for _, asked in api.calls)


@pytest.mark.parametrize(
    "image", ["nginx:1.27", "public.ecr.aws/x/y:1.0", "ghcr.io/o/r:7"], ids=str
)
def test_image_from_an_allowed_external_repository_must_be_pinned_by_digest(image: str) -> None:
    adapter, api = make_adapter("docker.io/library/nginx", "public.ecr.aws/*", "ghcr.io/o/r")
    with pytest.raises(InvalidRequest, match=r"specify it as .*@sha256:"):
        adapter.check(image)
    pinned = f"{image}@{OTHER}"
    adapter.check(pinned)
    assert adapter.matches_digest(pinned, "")
    assert adapter.matches_digest(pinned, PLATFORM), (
        "a runtime checks what it pulls against the digest"
    )
    assert not api.calls


def test_resolve_applies_the_repository_allowlist_without_calling_ecr() -> None:
    adapter, api = make_adapter("ghcr.io/o/*")
    with pytest.raises(InvalidRequest, match=r"images from .*/app, ghcr\.io/o/\*"):
        adapter.resolve(f"evil.example/o/r@{OTHER}")
    assert adapter.resolve(f"ghcr.io/o/r:7@{OTHER}") == f"ghcr.io/o/r:7@{OTHER}"
    assert not api.calls


def test_resolve_keeps_a_fips_hostname_and_passes_the_registry_id() -> None:
    adapter, api = make_adapter()
    fips = "111122223333.dkr.ecr-fips.us-east-1.amazonaws.com/app"
    assert adapter.resolve(f"{fips}:7") == f"{fips}@{INDEX}"
    assert api.asked("describe_images")[0]["registryId"] == "111122223333"


@pytest.mark.parametrize("image", [f"{OWN_REPOSITORY}:7", f"{OWN_REPOSITORY}@{INDEX}"])
def test_multi_platform_image_matches_its_index_and_platform_digests(image: str) -> None:
    adapter, api = make_adapter()
    assert adapter.matches_digest(image, INDEX)
    assert not api.asked("batch_get_image")
    assert adapter.matches_digest(image, PLATFORM)
    assert not adapter.matches_digest(image, OTHER)


def test_unreported_digest_matches_only_an_image_pinned_by_digest() -> None:
    adapter, _ = make_adapter()
    assert adapter.matches_digest(f"{OWN_REPOSITORY}@{INDEX}", "")
    assert not adapter.matches_digest(f"{OWN_REPOSITORY}:7", "")


@pytest.mark.parametrize(
    ("status", "says"),
    [
        ("ARCHIVED", f"--repository-name app --image-id imageDigest={INDEX} .* STANDARD"),
        ("ACTIVATING", "is being restored"),
    ],
)
def test_an_image_that_cannot_be_pulled_from_the_archive_is_refused(status: str, says: str) -> None:
    adapter, api = make_adapter()
    detail = {"imageDigest": INDEX, "imageStatus": status}
    api.answers["describe_images"] = {"imageDetails": [detail]}
    with pytest.raises(InvalidRequest, match=says):
        adapter.resolve("7")
    with pytest.raises(InvalidRequest, match=says):
        adapter.check(f"{OWN_REPOSITORY}@{INDEX}")
    detail["imageStatus"] = "ACTIVE"
    assert adapter.resolve("7") == f"{OWN_REPOSITORY}@{INDEX}"


def test_a_denied_batch_get_image_is_an_error_and_not_a_mismatch() -> None:
    adapter, api = make_adapter()
    api.answers["batch_get_image"] = make_client_error("AccessDeniedException")
    assert adapter.matches_digest(f"{OWN_REPOSITORY}:7", INDEX)  # needs no such call
    with pytest.raises(ClientError, match="AccessDenied"):
        adapter.matches_digest(f"{OWN_REPOSITORY}:7", PLATFORM)


# Tags become digests, in moto.


ACCOUNT = "123456789012"


REGISTRY = f"{ACCOUNT}.dkr.ecr.us-east-1.amazonaws.com"


def make_manifest(version: str) -> str:
    return json.dumps(
        {
            "schemaVersion": 2,
            "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "config": {"mediaType": "x", "size": 1, "digest": "sha256:" + "0" * 64},
            "layers": [],
            "annotations": {"version": version},
        }
    )


def test_every_form_of_image_reference_resolves_to_the_digest_uri(client: Any) -> None:
    ecr = client("ecr")
    ecr.create_repository(repositoryName="sample")
    image = ecr.put_image(
        repositoryName="sample", imageManifest=make_manifest("2"), imageTag="v2", registryId=ACCOUNT
    )["image"]
    digest = image["imageId"]["imageDigest"]
    images = EcrImages(ecr, f"{REGISTRY}/sample")
    whole = f"{REGISTRY}/sample@{digest}"
    for text in ("v2", digest, "sample:v2", f"{REGISTRY}/sample:v2", whole):
        assert images.resolve(text) == whole


def test_missing_image_is_an_invalid_request(client: Any) -> None:
    ecr = client("ecr")
    ecr.create_repository(repositoryName="sample")
    images = EcrImages(ecr, f"{REGISTRY}/sample")
    for text in ("v9", "sha256:" + "9" * 64, f"{REGISTRY}/sample:v1"):
        with pytest.raises(InvalidRequest, match="was not found in repository"):
            images.resolve(text)
    with pytest.raises(InvalidRequest, match="has no registry"):
        images.resolve("other:v1")

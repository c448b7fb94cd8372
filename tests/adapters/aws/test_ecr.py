"""Images behind the port: what is looked up, what is refused in time, and what may run."""

from __future__ import annotations

import json
from typing import Any

import pytest

from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.ecr import EcrImages
from quorumshift.domain.errors import InvalidRequest
from tests.adapters.aws.api import Api, refusal

OWN = "111122223333.dkr.ecr.us-east-1.amazonaws.com/app"
INDEX, PLATFORM, OTHER = ("sha256:" + digit * 64 for digit in "123")


def images(*allow: str) -> tuple[EcrImages, Api]:
    """Tag 7 is an image for two platforms; ``PLATFORM`` is one of them."""

    def describe(imageIds: list[dict[str, str]], **_: Any) -> Any:
        if imageIds[0] in ({"imageTag": "7"}, {"imageDigest": INDEX}):
            return {"imageDetails": [{"imageDigest": INDEX}]}
        return refusal("ImageNotFoundException")

    manifest = json.dumps({"manifests": [{"digest": PLATFORM}, {"digest": "sha256:" + "9" * 64}]})
    api = Api(
        "ecr",
        describe_images=describe,
        batch_get_image={"images": [{"imageManifest": manifest}]},
    )
    return EcrImages(Client(lambda: api), OWN, allow), api


AS_PEOPLE_HAVE_THEM = {
    "nginx": "no valid tag",
    "nginx:1.27": "is in repository docker.io/library/nginx",
    "public.ecr.aws/x/y:1.0": "is in repository public.ecr.aws/x/y",
    "111122223333.dkr.ecr.eu-west-1.amazonaws.com/app:7": "eu-west-1.amazonaws.com/app, but",
    "111122223333.dkr.ecr-fips.us-east-1.amazonaws.com/app:7": "",
    "111122223333.dkr-ecr.us-east-1.on.aws/app:7": "",
    f"ghcr.io/o/r:sha-1@{OTHER}": "is in repository ghcr.io/o/r",
    f"{OWN}:8": "was not found in repository app",
    "app:7": "docker.io/library/app",  # the service's own only where a request says it
}


@pytest.mark.parametrize(("image", "refused"), AS_PEOPLE_HAVE_THEM.items())
def test_what_serves_is_taken_or_refused_before_anything_starts(image: str, refused: str) -> None:
    ours, api = images()
    if not refused:
        ours.check(image)
        assert ours.matches_digest(image, INDEX)
        return
    with pytest.raises(InvalidRequest, match=refused):
        ours.check(image)
    assert all(asked["repositoryName"] == "app" for _, asked in api.calls)


@pytest.mark.parametrize(
    "image", ["nginx:1.27", "public.ecr.aws/x/y:1.0", "ghcr.io/o/r:7"], ids=str
)
def test_what_is_allowed_needs_its_digest(image: str) -> None:
    ours, api = images("docker.io/library/nginx", "public.ecr.aws/*", "ghcr.io/o/r")
    with pytest.raises(InvalidRequest, match=r"specify it as .*@sha256:"):
        ours.check(image)
    pinned = f"{image}@{OTHER}"
    ours.check(pinned)
    assert ours.matches_digest(pinned, "")
    assert ours.matches_digest(pinned, PLATFORM), (
        "a runtime checks what it pulls against the digest"
    )
    assert not api.calls


def test_a_request_for_another_repository_is_refused_and_nothing_is_asked() -> None:
    ours, api = images("ghcr.io/o/*")
    with pytest.raises(InvalidRequest, match=r"images from .*/app, ghcr\.io/o/\*"):
        ours.resolve(f"evil.example/o/r@{OTHER}")
    assert ours.resolve(f"ghcr.io/o/r:7@{OTHER}") == f"ghcr.io/o/r:7@{OTHER}"
    assert not api.calls


def test_the_host_that_was_named_stays_and_the_account_is_asked() -> None:
    ours, api = images()
    fips = "111122223333.dkr.ecr-fips.us-east-1.amazonaws.com/app"
    assert ours.resolve(f"{fips}:7") == f"{fips}@{INDEX}"
    assert api.asked("describe_images")[0]["registryId"] == "111122223333"


@pytest.mark.parametrize("image", [f"{OWN}:7", f"{OWN}@{INDEX}"])
def test_the_digest_of_one_platform_is_of_the_index(image: str) -> None:
    ours, api = images()
    assert ours.matches_digest(image, INDEX)
    assert not api.asked("batch_get_image")
    assert ours.matches_digest(image, PLATFORM)
    assert not ours.matches_digest(image, OTHER)


def test_a_digest_that_ecs_does_not_tell_is_known_where_it_is_pinned() -> None:
    ours, _ = images()
    assert ours.matches_digest(f"{OWN}@{INDEX}", "")
    assert not ours.matches_digest(f"{OWN}:7", "")


@pytest.mark.parametrize(
    ("status", "says"),
    [
        ("ARCHIVED", f"--repository-name app --image-id imageDigest={INDEX} .* STANDARD"),
        ("ACTIVATING", "is being restored"),
    ],
)
def test_an_image_that_cannot_be_pulled_from_the_archive_is_refused(status: str, says: str) -> None:
    ours, api = images()
    detail = {"imageDigest": INDEX, "imageStatus": status}
    api.answers["describe_images"] = {"imageDetails": [detail]}
    with pytest.raises(InvalidRequest, match=says):
        ours.resolve("7")
    with pytest.raises(InvalidRequest, match=says):
        ours.check(f"{OWN}@{INDEX}")
    detail["imageStatus"] = "ACTIVE"
    assert ours.resolve("7") == f"{OWN}@{INDEX}"


def test_a_policy_that_cannot_list_platforms_takes_the_image_for_another() -> None:
    """That of 0.1.0 lacks BatchGetImage, and `rollback` must go on working with it."""
    ours, api = images()
    api.answers["batch_get_image"] = refusal("AccessDeniedException")
    assert ours.matches_digest(f"{OWN}:7", INDEX)
    assert not ours.matches_digest(f"{OWN}:7", PLATFORM)


# Tags become digests, in moto.


ACCOUNT = "123456789012"


REGISTRY = f"{ACCOUNT}.dkr.ecr.us-east-1.amazonaws.com"


def manifest(text: str) -> str:
    return json.dumps(
        {
            "schemaVersion": 2,
            "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "config": {"mediaType": "x", "size": 1, "digest": "sha256:" + "0" * 64},
            "layers": [],
            "annotations": {"version": text},
        }
    )


def test_a_tag_becomes_a_digest_however_it_is_written(client: Any) -> None:
    ecr = client("ecr")
    ecr.create_repository(repositoryName="sample")
    image = ecr.put_image(
        repositoryName="sample", imageManifest=manifest("2"), imageTag="v2", registryId=ACCOUNT
    )["image"]
    digest = image["imageId"]["imageDigest"]
    images = EcrImages(ecr, f"{REGISTRY}/sample")
    whole = f"{REGISTRY}/sample@{digest}"
    for text in ("v2", digest, "sample:v2", f"{REGISTRY}/sample:v2", whole):
        assert images.resolve(text) == whole


def test_an_image_that_is_not_there_is_an_invalid_request(client: Any) -> None:
    ecr = client("ecr")
    ecr.create_repository(repositoryName="sample")
    images = EcrImages(ecr, f"{REGISTRY}/sample")
    for text in ("v9", "sha256:" + "9" * 64, f"{REGISTRY}/sample:v1"):
        with pytest.raises(InvalidRequest, match="was not found in repository"):
            images.resolve(text)
    with pytest.raises(InvalidRequest, match="has no registry"):
        images.resolve("other:v1")

"""Tests how image references are parsed and allowed, and when a build's image is ready."""

from dataclasses import replace

import pytest

from quorumshift.domain.errors import BuildFailed, InvalidRequest
from quorumshift.domain.request.builds import BuildStatus, check_image_ready
from quorumshift.domain.request.images import (
    EcrRegistry,
    is_allowed,
    is_archived,
    is_in_own_repository,
    normalize_repository,
    parse_container_image,
    parse_ecr_host,
    qualify_image,
    refuse_archived,
    refuse_unpinned,
    require_allowed_repository,
)
from quorumshift.domain.request.request import parse_image

OWN_REPOSITORY = "111122223333.dkr.ecr.us-east-1.amazonaws.com/app"
DIGEST = "sha256:" + "2" * 64


@pytest.mark.parametrize(
    ("image", "whose"),
    [
        ("nginx:1.27", "docker.io/library/nginx"),
        ("app:7", "docker.io/library/app"),
        ("someone/app:7", "docker.io/someone/app"),
        (f"nginx@{DIGEST}", "docker.io/library/nginx"),
        ("public.ecr.aws/x/y:1.0", "public.ecr.aws/x/y"),
        ("localhost:5000/app:7", "localhost:5000/app"),
        ("localhost/app:7", "localhost/app"),
        (f"ghcr.io/o/r:sha-1@{DIGEST}", "ghcr.io/o/r"),
        ("111122223333.dkr.ecr-fips.us-east-1.amazonaws.com/app:7", OWN_REPOSITORY),
        ("111122223333.dkr-ecr.us-east-1.on.aws/app:7", OWN_REPOSITORY),
        ("111122223333.dkr-ecr-fips.us-east-1.on.aws/app:7", OWN_REPOSITORY),
        (f"{OWN_REPOSITORY}:7", OWN_REPOSITORY),
    ],
)
def test_image_repository_is_normalized_as_a_container_runtime_would(
    image: str, whose: str
) -> None:
    found = parse_container_image(image)
    assert normalize_repository(found) == whose
    assert is_in_own_repository(found, OWN_REPOSITORY) is (whose == OWN_REPOSITORY)


@pytest.mark.parametrize(
    "image",
    [
        "111122223333.dkr.ecr.eu-west-1.amazonaws.com/app:7",
        "444455556666.dkr.ecr.us-east-1.amazonaws.com/app:7",
        "111122223333.dkr.ecr.us-east-1.amazonaws.com/app/x:7",
        "111122223333.dkr.ecr.us-east-1.amazonaws.com.evil.example/app:7",
        "evil.example/111122223333.dkr.ecr.us-east-1.amazonaws.com/app:7",
    ],
)
def test_a_lookalike_of_the_services_repository_is_rejected(image: str) -> None:
    assert not is_in_own_repository(parse_container_image(image), OWN_REPOSITORY)
    with pytest.raises(InvalidRequest, match=r"add its repository to \[images\] allow"):
        require_allowed_repository(parse_container_image(image), image, OWN_REPOSITORY, ())


@pytest.mark.parametrize(
    ("image", "says"),
    [
        ("nginx", "Docker Hub image .* has no valid tag"),
        ("ghcr.io/o/r", "does not default to 'latest'"),
    ],
)
def test_an_image_without_a_tag_or_digest_is_rejected(image: str, says: str) -> None:
    with pytest.raises(InvalidRequest, match=says):
        parse_container_image(image)


@pytest.mark.parametrize(
    ("entry", "image", "allowed"),
    [
        ("ghcr.io/o/r", f"ghcr.io/o/r@{DIGEST}", True),
        ("ghcr.io/o/r", f"ghcr.io/o/r2@{DIGEST}", False),
        ("ghcr.io/o/*", f"ghcr.io/o/r@{DIGEST}", True),
        ("ghcr.io/o/*", f"ghcr.io/o/r/deep@{DIGEST}", True),
        ("ghcr.io/o/*", f"ghcr.io/o2/r@{DIGEST}", False),
        ("ghcr.io/*", f"ghcr.io.evil.example/o/r@{DIGEST}", False),
        ("docker.io/library/nginx", f"nginx@{DIGEST}", True),
        (
            "111122223333.dkr.ecr.eu-west-1.amazonaws.com/*",
            f"111122223333.dkr-ecr.eu-west-1.on.aws/app@{DIGEST}",
            True,
        ),
        (
            "111122223333.dkr-ecr.eu-west-1.on.aws/*",
            f"111122223333.dkr.ecr.eu-west-1.amazonaws.com/app@{DIGEST}",
            True,
        ),
    ],
)
def test_allow_entry_matches_an_exact_repository_or_everything_under_a_wildcard(
    entry: str, image: str, allowed: bool
) -> None:
    try:
        require_allowed_repository(parse_container_image(image), image, OWN_REPOSITORY, (entry,))
        taken = True
    except InvalidRequest:
        taken = False
    assert taken is allowed


def test_an_image_from_another_repository_must_be_pinned_to_a_digest() -> None:
    image = "111122223333.dkr.ecr.eu-west-1.amazonaws.com/app:7"
    with pytest.raises(InvalidRequest, match=r"specify it as 1111.*/app@sha256:"):
        refuse_unpinned(parse_container_image(image), image, OWN_REPOSITORY)
    # Neither raises: the service's own repository needs no digest, and the other image has one.
    refuse_unpinned(
        parse_container_image(f"{OWN_REPOSITORY}:7"), f"{OWN_REPOSITORY}:7", OWN_REPOSITORY
    )
    refuse_unpinned(parse_container_image(f"ghcr.io/o/r:7@{DIGEST}"), "", OWN_REPOSITORY)


@pytest.mark.parametrize("image", ["v7", "app:v7", DIGEST, f"app@{DIGEST}", f"{OWN_REPOSITORY}:v7"])
def test_a_short_reference_resolves_to_the_services_repository(image: str) -> None:
    assert is_in_own_repository(qualify_image(image, OWN_REPOSITORY), OWN_REPOSITORY)


@pytest.mark.parametrize(
    ("host", "region"),
    [
        ("111122223333.dkr.ecr.cn-north-1.amazonaws.com.cn", "cn-north-1"),
        ("111122223333.dkr-ecr.cn-north-1.on.amazonwebservices.com.cn", "cn-north-1"),
        ("111122223333.dkr-ecr-fips.us-gov-west-1.on.aws", "us-gov-west-1"),
    ],
)
def test_china_dual_stack_and_fips_ecr_hosts_are_recognized(host: str, region: str) -> None:
    found = parse_ecr_host(host)
    assert found == EcrRegistry("111122223333", region)
    assert found.host == f"111122223333.dkr.ecr.{region}.amazonaws.com"


@pytest.mark.parametrize(
    "host",
    [
        "",
        "public.ecr.aws",
        "docker.io",
        "11112222333.dkr.ecr.us-east-1.amazonaws.com",  # the account ID has only 11 digits
        f"x{OWN_REPOSITORY}",
    ],
)
def test_hosts_other_than_private_ecr_parse_to_none(host: str) -> None:
    assert parse_ecr_host(host) is None


def test_allow_list_compares_hosts_case_insensitively() -> None:
    assert is_allowed(
        parse_container_image(f"GHCR.io/o/r@{DIGEST}"), OWN_REPOSITORY, ("ghcr.io/o/r",)
    )
    assert is_allowed(
        parse_container_image(f"ghcr.io/o/r@{DIGEST}"), OWN_REPOSITORY, ("GHCR.io/o/*",)
    )
    assert is_allowed(parse_container_image(f"{OWN_REPOSITORY}:7"), OWN_REPOSITORY, ())
    assert not is_allowed(parse_container_image(f"ghcr.io/o/r@{DIGEST}"), OWN_REPOSITORY, ())


@pytest.mark.parametrize("image", ["other:v7", f"other@{DIGEST}", "team/app:v7"])
def test_a_short_reference_to_another_repository_is_refused(image: str) -> None:
    with pytest.raises(
        InvalidRequest, match="has no registry and does not match this service's repository"
    ):
        qualify_image(image, OWN_REPOSITORY)


def test_a_fully_qualified_reference_is_unchanged() -> None:
    found = qualify_image("ghcr.io/o/r:7", OWN_REPOSITORY)
    assert (found.registry, found.name, found.tag) == ("ghcr.io", "o/r", "7")


def test_error_for_a_disallowed_image_lists_the_allowed_repositories() -> None:
    image = f"ghcr.io/o/r@{DIGEST}"
    with pytest.raises(
        InvalidRequest,
        match=f"only allows images from {OWN_REPOSITORY}. Push the image to an allowed repository",
    ):
        require_allowed_repository(parse_container_image(image), image, OWN_REPOSITORY, ())
    with pytest.raises(InvalidRequest, match=f"images from {OWN_REPOSITORY}, a.io/b, c.io/d. Push"):
        require_allowed_repository(
            parse_container_image(image), image, OWN_REPOSITORY, ("a.io/b", "c.io/d")
        )


@pytest.mark.parametrize(
    ("status", "said"), [("ARCHIVED", f"imageDigest={DIGEST}"), ("ACTIVATING", "being restored")]
)
def test_an_archived_image_is_refused_until_it_is_restored(status: str, said: str) -> None:
    image = f"{OWN_REPOSITORY}:7"
    assert is_archived(status)
    with pytest.raises(InvalidRequest, match=said):
        refuse_archived(parse_image(image), image, DIGEST, status)
    refuse_archived(parse_image(image), image, DIGEST, "ACTIVE")  # doesn't raise


# Polling a CodeBuild build.


COMMIT = "0a1b2c3d" * 5
FINISHED_BUILD = BuildStatus(
    "b:1", False, True, COMMIT, "r@sha256:1", "COMPLETED", "SUCCEEDED", "https://log"
)
RUNNING_BUILD = replace(
    FINISHED_BUILD, running=True, succeeded=False, commit="", image="", phase="BUILD"
)
DEADLINE = 3600


def test_image_is_ready_after_a_successful_build_but_not_while_it_runs() -> None:
    """The last two arguments are the seconds waited and the deadline."""
    assert check_image_ready(FINISHED_BUILD, COMMIT, 15, DEADLINE)
    assert check_image_ready(FINISHED_BUILD, COMMIT[:7], DEADLINE, DEADLINE), (
        "late, and there all the same"
    )
    assert not check_image_ready(RUNNING_BUILD, COMMIT, DEADLINE - 1, DEADLINE)


@pytest.mark.parametrize(
    ("build", "says"),
    [
        (RUNNING_BUILD, "the build timed out after 60 minutes"),
        (
            replace(FINISHED_BUILD, succeeded=False, phase="BUILD", failure_reason="exit 2"),
            r"\(phase BUILD\): exit 2",
        ),
        (replace(FINISHED_BUILD, commit="f" * 40), f"checked out {'f' * 40} instead of {COMMIT}"),
        (replace(FINISHED_BUILD, commit=""), "an unknown commit"),
        (replace(FINISHED_BUILD, image=""), "did not report an image"),
    ],
)
def test_a_build_without_the_image_that_was_asked_for_has_failed(
    build: BuildStatus, says: str
) -> None:
    with pytest.raises(BuildFailed, match=says) as failed:
        check_image_ready(build, COMMIT, DEADLINE, DEADLINE)
    assert "b:1" in str(failed.value)
    assert "https://log" in str(failed.value)
    with pytest.raises(BuildFailed, match="in the CodeBuild console"):
        check_image_ready(replace(build, log=""), COMMIT, DEADLINE, DEADLINE)

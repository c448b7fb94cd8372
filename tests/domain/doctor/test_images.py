"""What the doctor says of images, and of what builds them."""

from __future__ import annotations

from quorumshift.doctor.diagnose import Fact
from quorumshift.doctor.images import build, images
from tests.domain.doctor.pages import case, compare
from tests.domain.doctor.spoilt import container


def test_the_image_that_serves_must_be_there_and_be_allowed() -> None:
    cases = {
        "the first image is gone": case({"first_image": Fact()}),
        "allowed, but by a tag": case(
            container(image="ghcr.io/owner/app:v1"), images={"allow": ("ghcr.io/owner/app",)}
        ),
    }
    compare(lambda expected, facts, _: images(expected, facts), cases)


def test_the_project_must_build_the_repository_that_is_configured() -> None:
    cases = {
        "nothing is built": case({"project": Fact()}, build={"repository": ""}),
        "configured with .git": case({}, build={"repository": "https://github.com/owner/app.git"}),
    }
    compare(build, cases)

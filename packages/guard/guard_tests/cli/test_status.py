"""Tests how ``quorumshift status`` shows a guarded cluster's images."""

import pytest

from guard_tests.simulations.terminal import terminal
from tests.adapters.aws.api import make_client_error
from tests.sample import REPOSITORY

pytestmark = pytest.mark.extended


def test_status_shows_image_tags_beside_the_digest_and_succeeds_if_ecr_denies_access(tmp_path):
    def denied(**_):
        raise make_client_error("AccessDeniedException")

    with terminal("static", tmp_path) as cli:  # a guarded cluster with static membership
        cli.run(0, "deploy --image v2 --yes")
        ecr = cli.world.aws.operations["ecr"]
        ecr["describe_images"] = lambda **_: {"imageDetails": [{"imageTags": ["v2", "latest"]}]}
        assert f"tag latest, tag v2, {REPOSITORY}@sha256:" in cli.run(0, "status")
        assert cli.json(0, "status")["serving"]["imageTags"] == ["latest", "v2"]
        ecr["describe_images"] = denied
        assert "Could not look up the image tags: your credentials lack" in cli.run(0, "status")


@pytest.mark.extended
@pytest.mark.parametrize("code", ["ImageNotFoundException", "RepositoryNotFoundException"])
def test_status_reports_a_deleted_serving_image_with_the_next_step(tmp_path, code):
    def not_found(**_):
        raise make_client_error(code)

    with terminal("static", tmp_path) as cli:
        cli.run(0, "deploy --image v2 --yes")
        assert "missingImage" not in cli.json(0, "status")
        cli.world.aws.operations["ecr"]["describe_images"] = not_found
        output, status = cli.run(0, "status"), cli.json(0, "status")
    assert "MISSING: deleted or archived in ECR" in output
    assert code not in output
    assert status["missingImage"] == status["serving"]["image"]
    assert status["nextCommand"] == "quorumshift deploy --image TAG"

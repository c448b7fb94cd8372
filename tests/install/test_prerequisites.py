"""Tests that ``install`` creates the ECR repository, GitHub's identity provider and the first
image, on the miniature stacks."""

import io
import tarfile
from concurrent.futures import Future

import pytest

from awsstage.codebuild.builds import CommandFailed
from awsstage.ecr import images
from awsstage.testing.service import engine
from quorumshift.adapters.aws.codebuild import CodeBuilds
from quorumshift.doctor.account import find_github_provider
from quorumshift.install.assembly import FIRST_IMAGE_SOURCE
from tests.install.miniature import miniature

__all__ = ["engine", "miniature"]

INSTALL, BROKEN, INTERRUPTED = "install --yes", 1, 130


class Builder:
    """Records each build's files, and pushes an image unless ``outcome`` replaces that."""

    def __init__(self, miniature):
        self.miniature, self.uploads, self.outcome = miniature, [], None

    def __call__(self, _project, _commit):
        source = self.miniature.client("s3").get_object(Bucket=self.bucket, Key=FIRST_IMAGE_SOURCE)
        with tarfile.open(fileobj=io.BytesIO(source["Body"].read())) as archive:
            self.uploads.append(archive.getnames())
        if self.outcome:
            return self.outcome()
        world = self.miniature.stage.world
        return images.push(world, self.miniature.name, "v1", "module").partition("@")[2]

    @property
    def bucket(self):
        return f"{self.miniature.name}-guard-123456789012-us-east-1"

    def list_objects(self):
        listing = self.miniature.client("s3").list_objects_v2(Bucket=self.bucket)
        return [item["Key"] for item in listing.get("Contents", ())]


@pytest.fixture
def builder(aws, miniature, monkeypatch):
    builder = Builder(miniature)
    monkeypatch.setattr(aws.builds, "builder", builder)
    monkeypatch.setattr("quorumshift.cli.commands.install.first_image.PAUSE_SECONDS", 0.1)
    miniature.file.with_name("Dockerfile").write_text("FROM scratch\n")
    miniature.edit({"service.image_tag": "v1"})
    return builder


def describe_repository(miniature):
    repositories = miniature.client("ecr").describe_repositories()["repositories"]
    return next((one for one in repositories if one["repositoryName"] == miniature.name), None)


def test_install_creates_what_is_missing_once_and_uninstall_keeps_it(miniature, builder):
    iam = miniature.client("iam")
    if provider := find_github_provider(iam):  # the tests share an account
        iam.delete_open_id_connect_provider(OpenIDConnectProviderArn=provider)
    miniature.edit({"github.repository": "example-org/orders"})

    preview = miniature.refuse("install --dry-run", 0)
    assert f"creates the ECR repository {miniature.name} and the IAM identity provider" in preview
    assert "from Dockerfile and 1 other file" in preview
    assert not any((describe_repository(miniature), find_github_provider(iam), builder.uploads))

    miniature.run(INSTALL)
    assert builder.uploads == [["Dockerfile", "quorumshift.toml"]]
    assert miniature.count_events().keys() == {"network", "service", "deployment"}
    assert FIRST_IMAGE_SOURCE not in builder.list_objects()

    miniature.run(f"uninstall --yes --delete-service {miniature.name}")
    assert describe_repository(miniature)["imageTagMutability"] == "IMMUTABLE"
    assert find_github_provider(iam)
    preview = miniature.refuse("install --dry-run", 0)
    assert f"starts with the image {miniature.name}:v1 from ECR" in preview
    assert "also creates" not in preview


def test_a_failed_build_creates_no_service_and_uninstall_removes_its_stack(miniature, builder):
    def fail():
        raise CommandFailed("exit status 1", "main.go:3: undefined: x\n")

    builder.outcome = fail
    output = miniature.run(INSTALL, BROKEN)
    assert "undefined: x" in output
    assert miniature.count_events().keys() == {"first-image"}
    assert not builder.list_objects()

    miniature.run("uninstall --yes")
    assert not miniature.count_events()


def test_after_ctrl_c_install_stops_the_old_build_and_starts_over(miniature, builder, monkeypatch):
    describe, interrupted = CodeBuilds.describe, []

    def press_ctrl_c_once(builds, build):
        if builder.uploads and not interrupted:
            interrupted.append(build)
            raise KeyboardInterrupt
        return describe(builds, build)

    monkeypatch.setattr(CodeBuilds, "describe", press_ctrl_c_once)
    builder.outcome = Future  # never finishes
    assert "again to continue" in miniature.run(INSTALL, INTERRUPTED)

    builder.outcome = None
    miniature.run(INSTALL)
    (old,) = miniature.client("codebuild").batch_get_builds(ids=interrupted)["builds"]
    assert (old["buildStatus"], len(builder.uploads)) == ("STOPPED", 2)


def test_a_refused_build_names_the_quota(aws, miniature, builder, monkeypatch):
    """``doctor`` usually reports this first, but may not be allowed to read the quota."""
    monkeypatch.setattr(aws.builds, "quota", 0)
    assert "request a higher quota in Service Quotas" in miniature.run(INSTALL, BROKEN)
    assert not builder.uploads

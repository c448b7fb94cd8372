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
from quorumshift.cli.main import main
from quorumshift.config import load
from quorumshift.doctor.account import find_github_provider
from quorumshift.install.assembly import FIRST_IMAGE_SOURCE
from tests.cli.test_init_git import git
from tests.install.miniature import miniature

__all__ = ["engine", "miniature"]

INSTALL, BROKEN, USAGE, INTERRUPTED = "install --yes", 1, 2, 130


class Builder:
    """Records each build's files, and pushes an image unless ``outcome`` replaces that."""

    def __init__(self, miniature):
        self.miniature, self.uploads, self.outcome = miniature, [], None

    def __call__(self, project, _commit):
        source = self.miniature.client("s3").get_object(Bucket=self.bucket, Key=FIRST_IMAGE_SOURCE)
        with tarfile.open(fileobj=io.BytesIO(source["Body"].read())) as archive:
            self.uploads.append([entry.name for entry in archive if entry.isfile()])
        if self.outcome:
            return self.outcome()
        world = self.miniature.stage.world
        (tag,) = (variable["value"] for variable in project["environment"]["environmentVariables"])
        return images.push(world, self.miniature.name, tag, tag).partition("@")[2]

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
    git(miniature.file.parent, "init")
    git(miniature.file.parent, "add", "Dockerfile")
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
    miniature.file.with_name(".env").write_text("PASSWORD=made-up")

    preview = miniature.refuse("install --dry-run", 0)
    assert f"creates the ECR repository {miniature.name} and the IAM identity provider" in preview
    assert "from Dockerfile and 1 other file" in preview
    assert "Git doesn't track them: .env. Run `git add`" in preview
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


def read_digest(miniature, tag):
    found = miniature.client("ecr").describe_images(
        repositoryName=miniature.name, imageIds=[{"imageTag": tag}]
    )
    return found["imageDetails"][0]["imageDigest"]


def test_a_reinstall_builds_changed_files_and_keeps_the_old_image(miniature, builder):
    dockerfile = miniature.file.with_name("Dockerfile")
    miniature.run(INSTALL)
    old = read_digest(miniature, "v1")
    dockerfile.write_text("FROM corrected\n")
    assert "CodeBuild" not in miniature.run(INSTALL)  # a running service's tag never moves
    miniature.run(f"uninstall --yes --delete-service {miniature.name}")

    assert "The tag v1 moves" in miniature.run(INSTALL)
    assert (read_digest(miniature, "v1") != old, len(builder.uploads)) == (True, 2)
    miniature.run(f"uninstall --yes --delete-service {miniature.name}")
    dockerfile.write_text("FROM scratch\n")
    assert "built from these files earlier" in miniature.refuse("install --dry-run", 0)


def test_the_tag_stays_while_a_service_without_its_deployment_stack_runs_it(miniature, builder):
    miniature.run(INSTALL)
    old = read_digest(miniature, "v1")
    stacks, name = miniature.client("cloudformation"), f"{miniature.name}-deployment"
    stacks.update_termination_protection(StackName=name, EnableTerminationProtection=False)
    stacks.delete_stack(StackName=name)
    stacks.get_waiter("stack_delete_complete").wait(StackName=name, WaiterConfig={"Delay": 1})
    miniature.file.with_name("Dockerfile").write_text("FROM unfinished\n")

    assert "already running, so no image is built" in miniature.run(INSTALL)
    assert (read_digest(miniature, "v1"), len(builder.uploads)) == (old, 1)


def test_a_reinstall_refuses_an_image_that_a_deployment_had_replaced(miniature, builder):
    world, name = miniature.stage.world, miniature.name
    images.push(world, name, "v1", "old")
    deployed = images.push(world, name, "v2", "new")
    assert f"starts with the image {name}:v1" in miniature.refuse("install --dry-run", 0)
    for image in (deployed, f"{name}:v1"):  # a stack update follows the deployment
        container = {"name": "app", "image": image, "memory": 128}
        miniature.client("ecs").register_task_definition(
            family=load(miniature.file).names.family, containerDefinitions=[container]
        )
    assert 'Set service.image_tag to "v2"' in miniature.refuse(INSTALL, USAGE)
    options = ["--config", str(miniature.file), "--region", "us-east-1"]
    assert main(["install", "--dry-run", "--skip-check", "first image", *options]) == 0
    miniature.edit({"service.image_tag": "v2"})
    assert f"starts with the image {name}:v2" in miniature.refuse("install --dry-run", 0)
    assert not builder.uploads


def test_another_services_first_image_is_neither_started_nor_replaced(miniature, builder):
    for tag in ("v1", "first-billing-0123456789ab"):
        images.push(miniature.stage.world, miniature.name, tag, "module")
    assert "the first image of the service billing" in miniature.refuse(INSTALL, USAGE)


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

"""Tests how each ``[build]`` setting affects the image that is pushed to the registry."""

import base64
import json
import uuid

import pytest

from infra.deployment.buildspec import make_buildspec
from quorumshift.config.deployment import Build
from tests.images.builder import start_builder

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

COMMIT = "0a1b2c3d" * 5
DOCKERFILE = """\
FROM scratch AS first
COPY file /
LABEL stage=first
FROM first
ARG VALUE=default
LABEL stage=last value="$VALUE"
"""


class Project:
    """One commit, and an empty ECR repository with immutable tags."""

    def __init__(self, world, builder, source):
        self.world, self.builder, self.source = world, builder, source
        self.repository = f"images-{uuid.uuid4().hex}"
        ecr = world.client("ecr")
        ecr.create_repository(repositoryName=self.repository, imageTagMutability="IMMUTABLE")
        source.mkdir()
        (source / "Dockerfile").write_text(DOCKERFILE)
        (source / "file").write_text("root")

    def build(self, architecture="x86_64", secrets=None, **settings):
        return self.run(make_buildspec(Build(**settings), architecture), architecture, secrets)

    def run(self, buildspec, architecture, secrets=None, **variables):
        variables |= {
            "REPOSITORY": self.repository,
            "CODEBUILD_RESOLVED_SOURCE_VERSION": COMMIT,
            "MACHINE": {"x86_64": "amd64", "arm64": "arm64"}[architecture],
        }
        self.builder.run("rmi", "--all", "--force")  # every build gets a new machine
        result = self.builder.build(self.world, buildspec, self.source, variables, secrets)
        assert not result.error, result.log
        assert result.digest == self.builder.read_digest(self.repository, result.tag)
        return result

    def read_image(self, result):
        return self.builder.read_image(self.repository, result.digest)

    def read_label(self, result, name):
        return self.read_image(result)["config"]["Labels"][name]


@pytest.fixture
def project(world, tmp_path):
    with start_builder(tmp_path / "builder") as builder:
        yield Project(world, builder, tmp_path / "source")


def test_build_argument_with_shell_syntax_reaches_the_image_unchanged(project):
    value = '--it\'s "$HOME" $(touch ran) `touch ran`; a,b=c \\n * é\n{{resolve:ssm:name}}\n'
    assert project.read_label(project.build(args={"VALUE": value}), "value") == value
    assert not (project.source / "ran").exists()  # a shell would have run `touch ran`


def test_an_image_is_reused_only_for_the_same_arguments(project):
    first = project.build(args={"VALUE": "1"})
    assert project.read_label(project.build(args={"VALUE": "2"}), "value") == "2"
    assert project.build(args={"VALUE": "1"}).digest == first.digest


def test_another_target_context_or_dockerfile_gets_its_own_image(project):
    context = project.source / "-it's $a folder"
    context.mkdir()
    (context / "only-here").touch()
    (context / "file").write_text("other")
    (project.source / "-other").write_text(DOCKERFILE + "LABEL stage=other\n")
    plain = project.build()
    assert plain.tag == COMMIT
    assert project.build().digest == plain.digest

    assert project.read_label(project.build(target="first"), "stage") == "first"
    assert project.read_label(project.build(dockerfile="-other"), "stage") == "other"
    (project.source / "Dockerfile").write_text(DOCKERFILE + "COPY only-here /\n")
    assert project.build(context=context.name).digest != plain.digest


def test_an_unlabelled_image_from_0_6_0_is_reused_only_for_its_architecture(project):
    unlabelled = make_buildspec(Build(), "arm64")
    unlabelled["phases"]["build"]["commands"][0] = 'docker build --tag "$IMAGE" .'
    old = project.run(unlabelled, "arm64")
    assert old.tag == COMMIT

    assert project.build("arm64").digest == old.digest
    assert project.read_image(project.build("x86_64"))["architecture"] == "amd64"


def test_the_docker_hub_password_reaches_the_login_but_not_the_log_or_the_image(project):
    password = "-n 'hunter2' \"$HOME\" %s \\t"
    secrets = {"ci/hub:username": "team", "ci/hub:password": password}
    result = project.build(docker_hub_secret="ci/hub", secrets=secrets)

    logins = json.loads((project.builder.folder / "auth.json").read_text())["auths"]
    login = logins[f"{project.builder.registry}/docker-hub"]["auth"]
    assert base64.b64decode(login).decode() == f"team:{password}"
    assert "hunter2" not in result.log
    assert "hunter2" not in json.dumps(project.read_image(result))


def test_allowing_another_registry_logs_in_to_it_and_still_reuses_the_image(project):
    host = "210987654321.dkr.ecr.eu-west-1.amazonaws.com"
    first = project.build()
    second = project.run(make_buildspec(Build(), "x86_64", [f"{host}/base"]), "x86_64")
    assert second.digest == first.digest
    logins = json.loads((project.builder.folder / "auth.json").read_text())["auths"]
    assert base64.b64decode(logins[f"{project.builder.registry}/{host}"]["auth"]).startswith(
        b"AWS:"
    )

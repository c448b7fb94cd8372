"""Tests which image the buildspec pushes and reports, by running it in a real shell.

``aws`` and ``docker`` are fake scripts that keep a repository with immutable tags in a folder.
``tests/images`` uses a real builder and registry.
"""

import json
import os
from pathlib import Path

import pytest

from infra.deployment.buildspec import make_buildspec
from quorumshift.config import load
from quorumshift.config.deployment import Build
from quorumshift.install.build_files import pack_entries
from quorumshift.install.tracked_files import FILE, Entry
from tests.images.buildspec_runner import run_buildspec
from tests.infra.template import Template, merge_stacks
from tests.synthesized import (
    ACCOUNT_RESTRICTIONS,
    ETCD,
    NINE_SERVICE_GUARD,
    OTHER_IMAGES,
    ROLLING,
    ROOT,
    synthesized,
)

COMMIT = "0a1b2c3d" * 5
FIRST_DIGEST, SECOND_DIGEST = f"sha256:{'1' * 64}", f"sha256:{'2' * 64}"
OTHER_REGISTRY = "210987654321.dkr.ecr.eu-west-1.amazonaws.com"
FAKE_AWS_SCRIPT = """#!/bin/sh
case "$1 $2" in
"ecr get-login-password") test "$4" != "${DENIED-none}" && echo "token-$4" ;;
"ecr-public get-login-password") echo "public-$4" ;;
"s3 cp") cat "$3" ;;
"ecr describe-images") cat "$TAGS/${6#imageTag=}" 2>/dev/null || exit 254 ;;
*) exit 2 ;;
esac
"""
FAKE_DOCKER_SCRIPT = """#!/bin/sh
case "$1" in
login) token=$(cat) && test -n "$token" && echo "$5 $token" >>"$TAGS/../logins" ;;
build)
    echo >>"$TAGS/../built"; printf '%s\\0' "$@" >"$TAGS/../arguments"
    if [ "$(wc -l <"$TAGS/../built")" -le "${FAILURES-0}" ]; then echo "$ERROR" >&2; exit 1; fi ;;
pull) test -e "$TAGS/${3##*:}" ;;
image) echo "${INSPECTED-amd64:}" ;;
push)
    if [ -n "$ANOTHER" ]; then echo "$ANOTHER" >"$TAGS/${2##*:}"; fi
    if [ -n "$REFUSED" ] || [ -e "$TAGS/${2##*:}" ]; then echo refused >&2; exit 1; fi
    echo "$OURS" >"$TAGS/${2##*:}" ;;
*) exit 2 ;;
esac
"""


class FakeCodeBuild:
    """Runs builds in ``folder``. The ``tags`` folder is the repository, with one file per tag."""

    def __init__(self, folder: Path, template: Template) -> None:
        project = template.one("AWS::CodeBuild::Project")
        self.buildspec = json.loads(template.text(project["Source"]["BuildSpec"]))
        self.folder, self.tags = folder, folder / "tags"
        self.tags.mkdir()
        for name, text in (
            ("aws", FAKE_AWS_SCRIPT),
            ("docker", FAKE_DOCKER_SCRIPT),
            ("sleep", "#!/bin/sh"),
        ):
            (folder / name).write_text(text)
            (folder / name).chmod(0o755)

    def run(self, **variables: str) -> tuple[int, str]:
        """Run the buildspec, and return the exit code and the exported digest.

        These variables control the fake scripts:

        - ``OURS``: the digest that this build produces.
        - ``ANOTHER``: a digest that a concurrent build pushes first.
        - ``REFUSED``: if set, the push fails.
        - ``INSPECTED``: the existing image's architecture and build settings label.
        - ``DENIED``: a region in which the ECR login fails.
        - ``FAILURES``, ``ERROR``: how many builds fail at first, and with what message.
        """
        environment = {
            "PATH": f"{self.folder}:{os.environ['PATH']}",
            "TAGS": str(self.tags),
            "OURS": FIRST_DIGEST,
            "REGISTRY": "r.example",
            "REPOSITORY": "sample",
            "CODEBUILD_RESOLVED_SOURCE_VERSION": COMMIT,
            **variables,
        }
        secrets = {"ci/hub:username": "team", "ci/hub:password": "hunter2"}
        self.result = run_buildspec(self.buildspec, environment, self.folder, secrets)
        return 1 if self.result.error else 0, self.result.digest

    @property
    def built(self) -> int:
        """How often an image was built."""
        log = self.folder / "built"
        return len(log.read_text().splitlines()) if log.exists() else 0


@pytest.fixture
def building(tmp_path: Path, template: Template) -> FakeCodeBuild:
    return FakeCodeBuild(tmp_path, template)


def test_the_tag_is_the_commit_that_was_checked_out_and_never_moves(
    building: FakeCodeBuild,
) -> None:
    assert building.run() == (0, FIRST_DIGEST)
    assert [file.name for file in building.tags.iterdir()] == [COMMIT]
    # Somebody builds it once more by hand, and wants another tag.
    assert building.run(OURS=SECOND_DIGEST, IMAGE="r.example/sample:latest") == (0, FIRST_DIGEST)
    assert [file.name for file in building.tags.iterdir()] == [COMMIT]
    assert building.built == 1


def test_build_reports_the_digest_of_a_concurrent_build_that_pushed_first(
    building: FakeCodeBuild,
) -> None:
    assert building.run(OURS=FIRST_DIGEST, ANOTHER=SECOND_DIGEST) == (0, SECOND_DIGEST)


def test_a_push_that_fails_fails_the_build(building: FakeCodeBuild) -> None:
    assert building.run(REFUSED="yes") == (1, "")
    assert building.built == 1


@pytest.mark.parametrize(
    ("error", "failures", "exit_code", "attempts"),
    [
        ("toomanyrequests: Rate exceeded", 2, 0, 3),
        ("unexpected status code: 429 Too Many Requests", 9, 1, 4),
        ("main.go:3: undefined: x", 1, 1, 1),
    ],
)
def test_only_a_throttled_build_is_tried_again(building, error, failures, exit_code, attempts):
    assert building.run(ERROR=error, FAILURES=str(failures))[0] == exit_code
    assert building.built == attempts
    assert error in building.result.log


def test_the_first_image_is_built_from_the_upload_with_every_setting(building, tmp_path_factory):
    local = tmp_path_factory.mktemp("local")
    (local / "upload").write_bytes(pack_entries({"Prod": Entry(FILE, b"FROM scratch")}))
    build = Build(dockerfile="Prod", context="server", target="runtime", args={"A": "1"})
    building.buildspec = make_buildspec(build, "x86_64", is_first=True)
    assert building.run(SOURCE=str(local / "upload"), TAG="v1") == (0, FIRST_DIGEST)
    assert building.result.tag == "v1"
    assert (building.folder / "Prod").read_text() == "FROM scratch"
    arguments = (building.folder / "arguments").read_text().split("\0")[4:-1]
    assert arguments == ["--file=./Prod", "--target=runtime", "--build-arg=A=1", "./server"]


def test_losing_the_push_to_a_build_with_other_settings_fails_the_build(building):
    assert building.run(ANOTHER=SECOND_DIGEST, INSPECTED="arm64:") == (1, "")


@pytest.mark.parametrize("inspected", ["arm64:", "amd64:0123456789ab", ""])
def test_an_image_with_other_or_unreadable_settings_is_not_reused(building, inspected):
    (building.tags / COMMIT).write_text(SECOND_DIGEST)
    assert building.run(INSPECTED=inspected) == (0, FIRST_DIGEST)
    assert building.run(INSPECTED=inspected) == (0, FIRST_DIGEST)
    assert building.built == 1


@pytest.mark.parametrize("name", ["etcd", "snaketron"])
@pytest.mark.parametrize("architecture", ["x86_64", "arm64"])
def test_a_configuration_from_0_6_0_keeps_its_tags(building, name, architecture):
    build = load(ROOT / f"tests/releases/0.6.0/{name}.toml").build
    building.buildspec = make_buildspec(build, architecture)
    building.run()
    assert building.result.tag == COMMIT


@pytest.mark.extended
@pytest.mark.parametrize(
    ("changed", "architecture", "builds"),
    [
        ({"args": {"A": "1", "B": "3"}}, "x86_64", 2),
        ({"target": "test"}, "x86_64", 2),
        ({"context": "server"}, "x86_64", 2),
        ({"dockerfile": "other"}, "x86_64", 2),
        ({"submodules": True}, "x86_64", 2),
        ({}, "arm64", 2),
        ({"args": {"B": "2", "A": "1"}, "context": "./"}, "x86_64", 1),
        ({"size": "large", "docker_hub_secret": "ci/hub"}, "x86_64", 1),
    ],
)
def test_only_settings_that_affect_the_image_rebuild_it(building, changed, architecture, builds):
    settings = {"args": {"A": "1", "B": "2"}}
    building.buildspec = make_buildspec(Build(**settings), "x86_64")
    building.run()
    building.buildspec = make_buildspec(Build(**settings | changed), architecture)
    assert building.run() == (0, FIRST_DIGEST)
    assert building.built == builds


@pytest.mark.extended
@pytest.mark.parametrize(
    ("file", "keys"), [(ETCD, ACCOUNT_RESTRICTIONS), (ROLLING, NINE_SERVICE_GUARD)]
)
def test_every_build_setting_reaches_the_codebuild_project_its_role_or_docker(tmp_path, file, keys):
    """Both configurations include ``PRIVATE_BUILD`` (tests/synthesized.py), which supplies the
    expected values."""
    template = Template(merge_stacks(synthesized(file, keys)))
    project, connection = template.one("AWS::CodeBuild::Project"), keys["build.connection"]
    assert project["Source"]["Auth"] == {"Type": "CODECONNECTIONS", "Resource": connection}
    assert project["Source"]["GitSubmodulesConfig"] == {"FetchSubmodules": True}
    assert project["Environment"]["ComputeType"] == "BUILD_GENERAL1_MEDIUM"
    granted = template.granted(template.target(project["ServiceRole"]))
    assert granted["codeconnections:GetConnectionToken"] == [connection]
    (secret,) = granted["secretsmanager:GetSecretValue"]
    assert secret.endswith(":secret:ci/hub-??????")

    functions = template.of("AWS::Lambda::Function").values()
    (poll,) = (one for one in functions if "poll_build" in one["Handler"])
    readable = template.granted(template.target(poll["Role"]))["logs:GetLogEvents"]
    assert any(arn.endswith(f"/aws/codebuild/{project['Name']}:*") for arn in readable)

    building = FakeCodeBuild(tmp_path, template)
    assert building.run() == (0, FIRST_DIGEST)
    assert "hunter2" not in building.result.log  # the Docker Hub password
    assert (tmp_path / "arguments").read_text().split("\0")[4:-1] == [
        "--file=./Dockerfile",
        "--target=runtime",
        "--build-arg=EMPTY=",
        f"--build-arg=TEXT={keys['build.args']['TEXT']}",
        "./-it's $here",
    ]


def test_the_build_logs_in_once_to_each_allowed_ecr_registry_with_its_regions_token(building):
    allowed = [f"{OTHER_REGISTRY}/base/*", f"{OTHER_REGISTRY}/proxy", "docker.io/library/nginx"]
    building.buildspec = make_buildspec(Build(), "x86_64", allowed)
    assert building.run() == (0, FIRST_DIGEST)
    logins = (building.folder / "logins").read_text().splitlines()
    # The login to the service's own registry passes no region.
    assert logins == [
        "r.example token-",
        "public.ecr.aws public-us-east-1",
        f"{OTHER_REGISTRY} token-eu-west-1",
    ]


def test_a_failed_login_to_an_allowed_registry_does_not_fail_the_build(building):
    building.buildspec = make_buildspec(Build(), "x86_64", [f"{OTHER_REGISTRY}/proxy"])
    assert building.run(DENIED="eu-west-1") == (0, FIRST_DIGEST)
    assert f"\nCould not log in to {OTHER_REGISTRY}" in building.result.log


@pytest.mark.extended
def test_the_project_can_pull_from_allowed_repositories_but_not_push_to_them():
    """``OTHER_IMAGES`` lists the two expected repositories in ``images.allow``."""
    template = Template(merge_stacks(synthesized(ETCD, OTHER_IMAGES)))
    project = template.one("AWS::CodeBuild::Project")
    granted = template.granted(template.target(project["ServiceRole"]))
    (own,) = granted["ecr:PutImage"]
    for action in ("ecr:BatchGetImage", "ecr:GetDownloadUrlForLayer"):
        assert {arn.partition(":ecr:")[2] for arn in granted[action] if arn != own} == {
            "eu-west-1:210987654321:repository/built",
            "us-east-1:123456789012:repository/team/*",
        }
    assert f"--password-stdin {OTHER_REGISTRY}" in template.text(project["Source"]["BuildSpec"])

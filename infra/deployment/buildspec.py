"""Writes the buildspec that builds a commit and pushes its image.

A tag never moves. An image is tagged with its commit, or with ``<commit>-<fingerprint>``, where
the fingerprint is a hash of the settings that affect the image. If the tag exists already, nothing
is built. The digest behind the tag is what gets deployed.

Each command is one line, and the commands share only exported variables. ``Build`` is the
``[build]`` table of the configuration.
"""

import base64
import hashlib
import json
import posixpath
import shlex
from collections.abc import Sequence
from typing import Any

from quorumshift.config.deployment import Build
from quorumshift.config.keys import ARM64, X86_64
from quorumshift.domain.request.images import parse_ecr_host

_LABEL = "quorumshift.build"
_DOCKER_ARCHITECTURES = {X86_64: "amd64", ARM64: "arm64"}
_PRINT_DIGEST = (
    'aws ecr describe-images --repository-name "$REPOSITORY" --image-ids "imageTag=${IMAGE##*:}"'
    " --query 'imageDetails[0].imageDigest' --output text"
)
_IMAGE_EXISTS = f"{_PRINT_DIGEST} >/dev/null 2>&1"
_LOG_IN_TO_ECR = (
    'aws ecr get-login-password | docker login --username AWS --password-stdin "$REGISTRY"'
)
_LOG_IN_TO_ECR_PUBLIC = (
    "aws ecr-public get-login-password --region us-east-1"
    " | docker login --username AWS --password-stdin public.ecr.aws"
    ' || echo "Could not log in to ECR Public, so this build pulls from it anonymously"'
)
"""ECR Public allows one anonymous pull a second, and ten after a login (its service quotas)."""
_DOCKER_BUILD = (
    'log=$(mktemp); for pause in 0 5 20 60; do sleep "$pause"; { echo "$OPTIONS" | base64 -d'
    ' | xargs -0 docker build --tag "$IMAGE" 2>&1 && touch "$log.ok"; } | tee "$log";'
    ' [ -e "$log.ok" ] && exit 0;'
    ' grep -Eqi "toomanyrequests|429 Too Many Requests" "$log" || break; done; exit 1'
)
"""A script that builds the image, and tries again if a registry throttled a base image. A file
records its success, because ``tee`` hides the exit code."""
_PULL_LFS_FILES = (
    "git lfs version || dnf install -y git-lfs || (apt-get update && apt-get install -y git-lfs)",
    "git lfs install && git lfs pull",
)
"""CodeBuild clones only the pointers. Its ARM image has dnf, and its x86 image has apt."""
_LOG_IN_TO_DOCKER_HUB = (
    'printf %s "$DOCKER_HUB_PASSWORD"'
    ' | docker login --username="$DOCKER_HUB_USERNAME" --password-stdin'
)


def make_buildspec(
    build: Build,
    architecture: str,
    allowed_repositories: Sequence[str] = (),
    *,
    is_first: bool = False,
) -> dict[str, Any]:
    """Return the buildspec. The project must set ``REGISTRY`` and ``REPOSITORY``.

    ``allowed_repositories`` is ``images.allow``, from which the Dockerfile may pull base images.
    With ``is_first``, it builds the archive at the S3 URL in ``SOURCE``, and tags it ``TAG``.
    """
    options = _list_docker_options(build)
    settings = json.dumps(
        [architecture, build.submodules, options] + (["lfs"] if build.lfs else [])
    )
    fingerprint = hashlib.sha256(settings.encode()).hexdigest()[:12]
    image_matches = _build_image_match_command(architecture, fingerprint)

    choose_tag = f'export IMAGE="$IMAGE-{fingerprint}"'
    if _prefers_commit_tag(build):
        # Add the fingerprint only if an image with other settings already has the plain tag.
        choose_tag = f"if {_IMAGE_EXISTS} && ! {image_matches}; then {choose_tag}; fi"
    prepare = [
        'export IMAGE="$REGISTRY/$REPOSITORY:$CODEBUILD_RESOLVED_SOURCE_VERSION"',
        choose_tag,
    ]
    environment: dict[str, Any] = {"exported-variables": ["IMAGE", "IMAGE_DIGEST"]}
    if is_first:
        prepare = [
            'aws s3 cp "$SOURCE" - | tar -xzmf -',
            'export IMAGE="$REGISTRY/$REPOSITORY:$TAG"',
        ]
    elif build.lfs:
        environment["git-credential-helper"] = "yes"  # shares the clone's credentials
        prepare += _PULL_LFS_FILES
        if build.submodules:
            prepare.append("git submodule foreach --recursive git lfs pull")

    logins = [_LOG_IN_TO_ECR, _LOG_IN_TO_ECR_PUBLIC, *_list_base_image_logins(allowed_repositories)]
    if build.docker_hub_secret:
        logins.append(_LOG_IN_TO_DOCKER_HUB)
        environment["secrets-manager"] = {
            "DOCKER_HUB_USERNAME": f"{build.docker_hub_secret}:username",
            "DOCKER_HUB_PASSWORD": f"{build.docker_hub_secret}:password",
        }
    phases = {
        "pre_build": [
            *logins,
            *prepare,
            f'if {_IMAGE_EXISTS}; then export REUSE=true; echo "$IMAGE was built before";'
            " else export REUSE=false; fi",
            f"export OPTIONS={_encode_arguments([f'--label={_LABEL}={fingerprint}', *options])}",
            f"export DOCKER_BUILD={shlex.quote(_DOCKER_BUILD)}",
        ],
        "build": [
            '$REUSE || sh -c "$DOCKER_BUILD"',
            # If two builds run at once, the repository accepts only the first push.
            f'$REUSE || docker push "$IMAGE" || {image_matches}',
        ],
        "post_build": [
            f'IMAGE_DIGEST="$({_PRINT_DIGEST})" && export IMAGE_DIGEST',
            'echo "image $IMAGE has the digest $IMAGE_DIGEST"',
        ],
    }
    return {
        "version": "0.2",
        "env": environment,
        "phases": {
            name: {"on-failure": "ABORT", "commands": commands} for name, commands in phases.items()
        },
    }


def _list_base_image_logins(allowed_repositories: Sequence[str]) -> list[str]:
    """Return a ``docker login`` command for each private ECR registry among these repositories.

    Docker stores credentials per host, and an ECR token is valid only in its own region. A failed
    login doesn't fail the build, because the Dockerfile may not use that registry.
    """
    hosts = sorted({entry.partition("/")[0] for entry in allowed_repositories})
    return [
        f"aws ecr get-login-password --region {registry.region}"
        f" | docker login --username AWS --password-stdin {host}"
        f' || echo "Could not log in to {host}, so this build cannot pull its images"'
        for host in hosts
        if (registry := parse_ecr_host(host))
    ]


def _list_docker_options(build: Build) -> list[str]:
    options = [f"--file={_as_local_path(build.dockerfile)}"]
    if build.target:
        options.append(f"--target={build.target}")
    options += [f"--build-arg={name}={value}" for name, value in sorted(build.args.items())]
    return [*options, _as_local_path(build.context)]


def _as_local_path(path: str) -> str:
    """Start a path with ``./``, so that Docker can't mistake it for an option or a Git URL."""
    return posixpath.join(".", posixpath.normpath(path))


def _encode_arguments(arguments: list[str]) -> str:
    """Encode arguments for ``base64 -d | xargs -0``. Shell quoting wouldn't be enough, because
    CloudFormation would still expand ``{{resolve:...}}`` in a value."""
    return base64.b64encode("\0".join(arguments).encode()).decode()


def _prefers_commit_tag(build: Build) -> bool:
    """Whether to try the plain commit tag before a tag with a fingerprint.

    This applies to a plain build of the repository's root, whose tag the manual promises.
    """
    has_context = posixpath.normpath(build.context) != "."
    return not (has_context or build.target or build.args or build.submodules or build.lfs)


def _build_image_match_command(architecture: str, fingerprint: str) -> str:
    """Return a command that succeeds if the registry's ``$IMAGE`` was built with these settings.
    An image from 0.6.0 or from another tool has no label, so only its architecture is compared."""
    template = '{{.Architecture}}:{{index .Config.Labels "' + _LABEL + '"}}'
    expected = f"{_DOCKER_ARCHITECTURES[architecture]}:({fingerprint})?"
    return (
        f"""{{ docker pull --quiet "$IMAGE" && docker image inspect --format '{template}'"""
        f""" "$IMAGE" | grep -Eqx '{expected}'; }}"""
    )

"""Simulates container images as manifests in moto's ECR.

Images have no layers. A manifest's annotations specify the Python module or program to run, and its
environment variables, like ``ENV`` in a Dockerfile.

The only public image is BusyBox, which uses this machine's shell.
"""

import contextlib
import hashlib
import json
import re
import shutil
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from types import MappingProxyType

from awsstage.core.world import ACCOUNT, REGION, World

_MANIFEST_MEDIA_TYPE = "application/vnd.oci.image.manifest.v1+json"
_MODULE_KEY = "awsstage.module"
_ENTRYPOINT_KEY = "awsstage.entrypoint"
_ENV_KEY_PREFIX = "awsstage.env."
BUSYBOX = "public.ecr.aws/docker/library/busybox"
_REFERENCE = re.compile(
    r"(?:(?P<registry>[a-z0-9-]+\.[a-z0-9.-]+)/)?"
    r"(?P<repository>[a-z0-9][a-z0-9._/-]*)"
    r"(?::(?P<tag>[A-Za-z0-9_.-]+))?(?:@(?P<digest>sha256:[0-9a-f]{64}))?"
)


class CannotPull(Exception):
    """There is no such image; the message names the reference and what to do."""


@dataclass(frozen=True, slots=True)
class Image:
    """What a container runs.

    ``module``: the module to run with ``python -m``.
    ``environment``: the variables that the image sets.
    ``digest``: the manifest's ``sha256:…`` digest.
    ``entrypoint``: a program and its first arguments, to run instead of a module.
    ``has_shell``: whether a container's ``entryPoint`` can run instead of the module.
    ``is_built``: whether it's a real image, whose containers have only its own files.
    """

    module: str
    environment: Mapping[str, str]
    digest: str
    entrypoint: tuple[str, ...] = ()
    has_shell: bool = False
    is_built: bool = False

    @property
    def simulates_curl(self) -> bool:
        """Whether the simulator may send a health check's request in place of the image's curl."""
        path = self.environment.get("PATH")
        return not self.is_built and (path is None or bool(shutil.which("curl", path=path)))


def registry() -> str:
    """The host name of the account's ECR registry."""
    return f"{ACCOUNT}.dkr.ecr.{REGION}.amazonaws.com"


def push(
    world: World,
    repository: str,
    tag: str,
    module: str,
    environment: Mapping[str, str] = MappingProxyType({}),
) -> str:
    """Push an image that runs ``python -m module``, creating the ECR repository if necessary.

    Returns the reference ``<registry>/<repository>@sha256:…``. You can push the same image twice.
    """
    return _push(world, repository, tag, {_MODULE_KEY: module}, environment)


def push_program(
    world: World,
    repository: str,
    tag: str,
    entrypoint: Sequence[str],
    environment: Mapping[str, str] = MappingProxyType({}),
) -> str:
    """Like :func:`push`, but the image runs ``entrypoint`` followed by the container's command.

    The program is looked up on the PATH in ``environment``, or else on the simulator's. Raises
    ``ValueError`` if ``entrypoint`` is empty or a single string.
    """
    if isinstance(entrypoint, str) or not entrypoint:
        raise ValueError(
            f"{repository}:{tag}: the entrypoint is {entrypoint!r}; give a list of the program"
            " and its arguments"
        )
    return _push(
        world, repository, tag, {_ENTRYPOINT_KEY: json.dumps(list(entrypoint))}, environment
    )


def _push(
    world: World,
    repository: str,
    tag: str,
    command_annotations: dict[str, str],
    environment: Mapping[str, str],
) -> str:
    env_annotations = {f"{_ENV_KEY_PREFIX}{name}": value for name, value in environment.items()}
    manifest = _build_manifest(command_annotations | env_annotations)
    digest = "sha256:" + hashlib.sha256(manifest.encode()).hexdigest()
    ecr = world.client("ecr")
    with contextlib.suppress(ecr.exceptions.RepositoryAlreadyExistsException):
        ecr.create_repository(repositoryName=repository)
    with contextlib.suppress(ecr.exceptions.ImageAlreadyExistsException):  # a repeated push
        ecr.put_image(
            repositoryName=repository,
            imageManifest=manifest,
            imageManifestMediaType=_MANIFEST_MEDIA_TYPE,
            imageTag=tag,
            imageDigest=digest,
        )
    return f"{registry()}/{repository}@{digest}"


def pull(world: World, reference: str) -> Image:
    """Read an image: ``[<registry>/]<repository>[:<tag>][@<digest>]``; no tag means ``latest``.

    Raises :class:`CannotPull`.
    """
    if re.split("[:@]", reference)[0] == BUSYBOX:
        digest = hashlib.sha256(reference.partition("@")[0].encode()).hexdigest()
        return Image("awsstage.ecr.busybox", {}, f"sha256:{digest}", has_shell=True)
    match = _REFERENCE.fullmatch(reference)
    if match is None or match["registry"] not in (None, registry()):
        raise CannotPull(f"{reference} is not in {registry()}; push it there")
    image_id = (
        {"imageDigest": match["digest"]}
        if match["digest"]
        else {"imageTag": match["tag"] or "latest"}
    )
    ecr = world.client("ecr")
    try:
        response = ecr.batch_get_image(repositoryName=match["repository"], imageIds=[image_id])
    except ecr.exceptions.RepositoryNotFoundException:
        raise CannotPull(f"{reference}: there is no repository {match['repository']}") from None
    if not response["images"]:
        raise CannotPull(f"{reference}: not found; push it to {match['repository']} first")
    image = response["images"][0]
    image_annotations = json.loads(image["imageManifest"]).get("annotations", {})
    if _MODULE_KEY not in image_annotations and _ENTRYPOINT_KEY not in image_annotations:
        raise CannotPull(
            f"{reference}: its manifest has no annotation {_MODULE_KEY} or {_ENTRYPOINT_KEY}"
        )
    environment = {
        name.removeprefix(_ENV_KEY_PREFIX): value
        for name, value in image_annotations.items()
        if name.startswith(_ENV_KEY_PREFIX)
    }
    entrypoint = tuple(json.loads(image_annotations.get(_ENTRYPOINT_KEY, "[]")))
    return Image(
        image_annotations.get(_MODULE_KEY, ""),
        environment,
        image["imageId"]["imageDigest"],
        entrypoint,
    )


def _build_manifest(image_annotations: dict[str, str]) -> str:
    empty_config = {"mediaType": "application/vnd.oci.empty.v1+json", "size": 2}
    empty_config["digest"] = "sha256:" + hashlib.sha256(b"{}").hexdigest()
    return json.dumps(
        {
            "schemaVersion": 2,
            "mediaType": _MANIFEST_MEDIA_TYPE,
            "config": empty_config,
            "layers": [],
            "annotations": image_annotations,
        },
        sort_keys=True,
    )

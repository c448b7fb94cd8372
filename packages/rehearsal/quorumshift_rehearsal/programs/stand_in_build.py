"""Stands in for ``docker build`` in the simulated CodeBuild, without running the Dockerfile."""

import io
import tarfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from botocore.exceptions import ClientError

from awsstage.core.preflight import CannotStart
from awsstage.core.world import World
from quorumshift import registry, starter
from quorumshift.install.assembly import FIRST_IMAGE_SOURCE
from quorumshift_rehearsal.programs import images
from quorumshift_rehearsal.programs.choice import CRASH_COMMAND
from quorumshift_rehearsal.programs.dockerfile import list_base_images


class StandInBuilder:
    """Pushes an image of the etcd starter if the uploaded files are that starter's. Any other image
    runs ``command``, or else the sample service.

    There's no GitHub to clone from, so the build of a commit reuses the first image's files.
    """

    def __init__(self, world: World, command: Sequence[str] = ()) -> None:
        self._world = world
        self._command = command
        self._dockerfiles: dict[str, Path | None] = {}
        """Each ECR repository's Dockerfile, if it's the etcd starter's."""

    def __call__(self, project: dict[str, Any], commit: str) -> str:
        """Push the project's image, and return its digest. Raises ``RuntimeError``."""
        entries = project["environment"]["environmentVariables"]
        variables = {entry["name"]: entry["value"] for entry in entries}
        repository = variables["REPOSITORY"]
        try:
            if commit:
                return self._push(repository, commit, commit)
            is_first = repository not in self._dockerfiles
            self._dockerfiles[repository] = _find_etcd_starter(self._download(variables["SOURCE"]))
            digest = self._push(repository, variables["TAG"], "1")
            if is_first:  # two more images to deploy
                self._push(repository, images.NEW_TAG, images.NEW_TAG.removeprefix("v"))
                images.push_command(self._world, repository, "bad", "bad", CRASH_COMMAND)
        except (CannotStart, ClientError) as error:  # an interrupted `install` deletes its upload
            raise RuntimeError(str(error)) from error
        return digest

    def _download(self, url: str) -> Path:
        bucket = url.split("/")[2]
        response = self._world.client("s3").get_object(Bucket=bucket, Key=FIRST_IMAGE_SOURCE)
        folder = self._world.directory / "sources" / str(response["ETag"]).strip('"')
        with tarfile.open(fileobj=io.BytesIO(response["Body"].read())) as archive:
            archive.extractall(folder, filter="tar")
        return folder

    def _push(self, repository: str, tag: str, version: str) -> str:
        target = (self._world, repository, tag, version)
        if dockerfile := self._dockerfiles.get(repository):
            image = images.push_launcher(*target, dockerfile)
        elif self._command:
            image = images.push_command(*target, self._command)
        else:
            image = images.push(*target)
        return image.partition("@")[2]


def _find_etcd_starter(source: Path) -> Path | None:
    """Return the Dockerfile that is based on etcd, if there is one. Raises ``CannotStart`` for
    another built-in server's starter."""
    dockerfile = min(
        source.rglob(starter.DOCKERFILE), key=lambda path: len(path.parts), default=None
    )
    for image in list_base_images(dockerfile) if dockerfile else ():
        server = image.rpartition("/")[2].partition(":")[0]
        if server == "etcd":
            return dockerfile
        if server in registry.SERVERS:
            raise CannotStart(f"the playground can't run {server}; use `quorumshift rehearse`")
    return None

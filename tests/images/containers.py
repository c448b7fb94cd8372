"""Makes the simulated ECS pull a built image from the registry, and run it with buildah."""

import contextlib
import shutil
from pathlib import Path
from unittest import mock

from awsstage.cloudmap import hosts
from awsstage.ecr import images
from awsstage.ecs.tasks.container import Container
from quorumshift_rehearsal.programs.etcd import build_loopback_tls_variables

_IMAGE = "BUILT_IMAGE"


@contextlib.contextmanager
def run_built_images(builder):
    """Images that aren't in the builder's registry still run as plain processes."""
    pull_simulated = images.pull

    def pull(world, reference):
        name, _, digest = reference.partition("@")
        repository, _, tag = name.rpartition("/")[2].partition(":")
        ecr = world.client("ecr")
        if tag and not digest:  # `install` adds a tag through ECR's API, unseen by the registry
            with contextlib.suppress(ecr.exceptions.RepositoryNotFoundException):
                found = ecr.batch_get_image(repositoryName=repository, imageIds=[{"imageTag": tag}])
                digest = next((image["imageId"]["imageDigest"] for image in found["images"]), "")
        if not (digest := builder.read_digest(repository, digest or tag)):
            return pull_simulated(world, reference)
        entrypoint = builder.read_image(repository, digest)["config"]["Entrypoint"]
        variables = {_IMAGE: f"{builder.registry}/{repository}@{digest}"}
        variables |= build_loopback_tls_variables()
        return images.Image("", variables, digest, tuple(entrypoint), is_built=True)

    def make_container(world, reaper, variables, *paths):
        if _IMAGE not in variables:
            return Container(world, reaper, variables, *paths)
        return BuildahContainer(builder, world, reaper, variables, *paths)

    with (
        mock.patch("awsstage.ecr.images.pull", pull),
        mock.patch("awsstage.ecs.tasks.life.Container", make_container),
    ):
        yield


class BuildahContainer(Container):
    """The entry point and the health command get the image's files, user and working directory."""

    def __init__(self, builder, world, reaper, variables, *paths):
        super().__init__(world, reaper, variables | builder.variables, *paths)
        container = builder.run("from", "--quiet", "--pull-always", variables[_IMAGE])
        passed = {name: value for name, value in variables.items() if name not in ("PATH", "HOME")}
        # These two folders stand in for Cloud Map's DNS.
        shared = (Path(variables[hosts.HOSTS_VARIABLE]).parent, variables["PYTHONPATH"])
        shared[0].chmod(0o711)
        self._prefix = [
            *(shutil.which("buildah"), "run"),
            *(f"--env={name}={value}" for name, value in passed.items()),
            *(f"--volume={folder}:{folder}:ro" for folder in shared),
        ]
        self._container = container

    def _start(self, command, log):
        return super()._start([*self._prefix, self._container, "--", *command], log)

    def start_program(self, command, cloud_map, volumes):
        self._reaper.watch(self._mark)
        if cloud_map.etc.exists():  # Cloud Map's DNS, for programs other than Python
            self._prefix += [
                f"--volume={file}:/etc/{file.name}:ro" for file in cloud_map.etc.iterdir()
            ]
        process = self._start(command, self._log)
        self._session = process.pid
        return process

"""Lets the simulated CodeBuild run a project's own buildspec with a real builder."""

import contextlib
import json
import subprocess
import uuid
from concurrent.futures import ThreadPoolExecutor

from awsstage.codebuild.builds import CommandFailed
from awsstage.stage import Stage
from quorumshift_rehearsal.playground import prepare_empty_account
from tests.images.builder import start_builder
from tests.images.containers import run_built_images


class RealBuilds:
    """A ``BuildsEngine.builder``. The Git repository ``remote`` stands in for the one on GitHub."""

    def __init__(self, world, builder, remote):
        self._world, self._builder, self._remote = world, builder, remote
        self._machine = ThreadPoolExecutor(1)

    def __call__(self, project, commit):
        return self._machine.submit(self._build, project, commit)

    def _build(self, project, commit):
        """Run the buildspec in an empty folder or a fresh clone, with the project's IAM role."""
        key = "ASIA" + uuid.uuid4().hex[:16].upper()
        self._world.task_roles[key] = (project["serviceRole"], "build")
        source = self._builder.folder / key
        source.mkdir()
        entries = project["environment"]["environmentVariables"]
        variables = {entry["name"]: entry["value"] for entry in entries}
        variables["AWS_ACCESS_KEY_ID"] = key
        if commit:
            subprocess.run(["git", "clone", "--quiet", "-n", self._remote, source], check=True)
            subprocess.run(["git", "checkout", "--quiet", commit], cwd=source, check=True)
            variables["CODEBUILD_RESOLVED_SOURCE_VERSION"] = commit
        buildspec = json.loads(project["source"]["buildspec"])
        result = self._builder.build(self._world, buildspec, source, variables)
        print(result.log, flush=True)
        if result.error:
            raise CommandFailed(result.error, result.log)
        return result.digest


@contextlib.contextmanager
def open_building_account(folder, remote, speed):
    """Start the empty playground, with real builds and containers. Yield it and the builder."""
    (folder / "account").mkdir()
    with (
        start_builder(folder / "builder") as builder,
        run_built_images(builder),
        Stage(folder / "account", speed) as stage,
    ):
        prepare_empty_account(stage, RealBuilds(stage.world, builder, remote))
        yield stage, builder

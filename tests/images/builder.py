"""Provides buildah and docker-registry as stand-ins for Docker and ECR. Requires root."""

import contextlib
import http.client
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from awsstage.core.world import REGION
from awsstage.testing.isolation import NO_ACCOUNT
from awsstage.testing.service import until
from tests.images.buildspec_runner import run_buildspec


class Builder:
    """Keeps its images, containers and credentials in ``folder``."""

    def __init__(self, folder, registry):
        self.folder = folder
        self.registry = registry
        (folder / "docker").symlink_to(Path(__file__).with_name("docker.sh"))
        (folder / "auth.json").write_text('{"auths": {}}')
        (folder / "storage.conf").write_text(
            f'[storage]\ndriver = "vfs"\ngraphroot = "{folder}/images"\nrunroot = "{folder}/run"\n'
        )
        (folder / "registries.conf").write_text(
            f'[[registry]]\nlocation = "{registry}"\ninsecure = true\n'
        )
        self.variables = {
            **NO_ACCOUNT,
            "HOME": str(folder),
            "PATH": f"{folder}:{Path(sys.executable).parent}:{os.environ['PATH']}",
            "BUILDAH_ISOLATION": "chroot",
            "CONTAINERS_STORAGE_CONF": f"{folder}/storage.conf",
            "CONTAINERS_REGISTRIES_CONF": f"{folder}/registries.conf",
            "REGISTRY_AUTH_FILE": f"{folder}/auth.json",
        }

    def run(self, *arguments):
        """Run buildah, and return its output."""
        command = ["buildah", *arguments]
        return subprocess.check_output(command, env=self.variables, text=True).strip()

    def build(self, world, buildspec, source, variables, secrets=None):
        """Run a buildspec with the real AWS CLI, against the simulated account."""
        account = {
            "AWS_ENDPOINT_URL": world.endpoint,
            "AWS_DEFAULT_REGION": REGION,
            "AWS_ACCESS_KEY_ID": "build",
            "AWS_SECRET_ACCESS_KEY": "build",
        }
        variables = self.variables | account | variables | {"REGISTRY": self.registry}
        return run_buildspec(buildspec, variables, source, secrets)

    def read_digest(self, repository, tag):
        """Ask the registry for a tag's digest. Return ``None`` if there is no such tag."""
        return self._get(f"{repository}/manifests/{tag}")[0]

    def read_image(self, repository, digest):
        """Ask the registry for an image's configuration."""
        _, manifest = self._get(f"{repository}/manifests/{digest}")
        return self._get(f"{repository}/blobs/{manifest['config']['digest']}")[1]

    def _get(self, path):
        accept = {"Accept": "application/vnd.docker.distribution.manifest.v2+json"}
        with contextlib.closing(http.client.HTTPConnection(self.registry)) as connection:
            connection.request("GET", f"/v2/{path}", headers=accept)
            response = connection.getresponse()
            return response.getheader("Docker-Content-Digest"), json.load(response)


@contextlib.contextmanager
def start_builder(folder):
    """Start a registry on a free loopback port. Afterwards, stop it and delete ``folder``."""
    for program in ("buildah", "docker-registry"):
        assert shutil.which(program), f"{program} is missing; run `make test-full PART=build`"
    assert os.geteuid() == 0, "these tests run containers as other users, which requires root"
    folder.mkdir()
    settings, log = folder / "registry.yml", folder / "registry.log"
    settings.write_text(
        'version: 0.1\nhttp: {addr: "127.0.0.1:0"}\n'
        f'storage: {{filesystem: {{rootdirectory: "{folder}/registry"}}}}\n'
    )

    def find_addresses():
        return re.findall(r"listening on (127\.0\.0\.1:\d+)", log.read_text())

    command = ["setpriv", "--pdeathsig", "KILL", "docker-registry", "serve", settings]
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as server:
        try:
            until(find_addresses, 60)
            yield Builder(folder, find_addresses()[0])
        finally:
            server.kill()
            shutil.rmtree(folder, ignore_errors=True)

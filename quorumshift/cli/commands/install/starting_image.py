"""Decides which image a new service starts with, so that it's never an earlier attempt's or an
earlier installation's code.

``install`` tags each image that it builds ``first-<service.name>-<hash of the files>``, and then
adds ``service.image_tag``. That's the only tag that ever moves, and only while no service runs it.
An image without such a tag is the team's own.
"""

import re
from collections.abc import Mapping
from itertools import islice
from typing import Any

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.adapters.aws.client import paginate
from quorumshift.cli.output import tell
from quorumshift.cli.service import Service
from quorumshift.config.folders import find_build_root
from quorumshift.doctor.queries import look_up
from quorumshift.domain.errors import InvalidRequest, ObservationFailed
from quorumshift.domain.request.images import digest_of
from quorumshift.domain.text import format_count
from quorumshift.install.build_files import BuildFiles
from quorumshift.starter import list_image_files

_BUILT_TAG = re.compile(r"first-(.+)-[0-9a-f]{12}")
_CHECK = "first image"
_REVISIONS_TO_SEARCH = 20


class StartingImage:
    """Compares ``service.image_tag`` in ECR with the local files. Raises ``InvalidRequest`` if the
    service must not start with that image, and ``install`` can't replace it.

    ``is_running``: the ECS service exists already, and only its deployment stack is missing.
    """

    def __init__(self, service: Service, *, is_running: bool) -> None:
        self._service, self._is_running = service, is_running
        self._configuration = configuration = service.configuration
        self._ecr = service.client("ecr")
        self._repository, self._tag = (
            configuration.names.repository,
            configuration.service.image_tag,
        )
        self._name = f"{self._repository}:{self._tag}"
        self.files: BuildFiles | None = None
        """The local files, if the service should run them and ``image_tag`` has other code."""
        self.tag_to_build = ""
        """The tag that CodeBuild has to push, if any."""
        self._files_tag = ""
        self._existing: Mapping[str, Any] = {}
        try:
            with readable_errors(service.names):
                self._decide()
        except ObservationFailed as error:
            self._refuse(f"cannot tell which code {self._name} has: {error}")
            self.files = None

    def _decide(self) -> None:
        self._existing = self._describe({"imageTag": self._tag})
        if self._existing and self._is_running:
            return
        tags = self._existing.get("imageTags", ())
        builders = {match[1] for tag in tags if (match := _BUILT_TAG.fullmatch(tag))}
        if others := builders - {self._service.names.root}:
            self._refuse(
                f"{self._name} is the first image of the service {min(others)}. Set "
                "service.image_tag to a new tag"
            )
        elif builders or not self._existing:
            self._read_files()
        if self._files_tag in tags:
            self.files = None
        if self._existing and not self.files:
            self._check_not_outdated()
        if self.files and not self._describe({"imageTag": self._files_tag}):
            self.tag_to_build = self._files_tag

    def _describe(self, image_id: Mapping[str, str]) -> Mapping[str, Any]:
        """Return the image's details, which are empty if it doesn't exist."""
        found = look_up(
            lambda: self._ecr.describe_images(repositoryName=self._repository, imageIds=[image_id]),
            "ImageNotFoundException",
            "RepositoryNotFoundException",
        )
        if found.unknown:
            raise ObservationFailed(found.unknown)
        return found.value["imageDetails"][0] if found.value else {}

    def _read_files(self) -> None:
        file, build = self._service.options.config, self._configuration.build
        if (find_build_root(file, build) / build.dockerfile).is_file():  # or else `doctor` fails
            starter_names = list_image_files(self._configuration.raft.dialect)
            self.files = BuildFiles(file, self._configuration, starter_names)
            self._files_tag = f"first-{self._service.names.root}-{self.files.compute_hash()}"

    def _check_not_outdated(self) -> None:
        """Refuse an image that an earlier installation had replaced, because the new service would
        load that installation's data."""
        digest = self._find_last_deployed_digest()
        last = self._describe({"imageDigest": digest}) if digest else {}
        if last and digest != self._existing["imageDigest"]:
            if last["imagePushedAt"] < self._existing["imagePushedAt"]:
                return
            tag = min(last.get("imageTags", ()), key=len, default="")
            fix = f'to "{tag}"' if tag else f"to a tag that you add to {digest}"
            self._refuse(
                f"{self._name} is older than the last image that was deployed to "
                f"{self._service.names.root}, and may misread its data. Set service.image_tag "
                f"{fix}, or to a new tag to build your local files"
            )

    def _find_last_deployed_digest(self) -> str:
        """``uninstall`` keeps the task definition's revisions. A deployment's revision names its
        image by digest, unlike the stack's."""
        ecs, family = self._service.client("ecs"), self._service.names.family
        listing = paginate(
            ecs.list_task_definitions, "taskDefinitionArns", familyPrefix=family, sort="DESC"
        )
        revisions = (arn for arn in listing if f"/{family}:" in arn)
        for arn in islice(revisions, _REVISIONS_TO_SEARCH):
            definition = ecs.describe_task_definition(taskDefinition=arn)["taskDefinition"]
            images = {one["name"]: one["image"] for one in definition["containerDefinitions"]}
            if digest := digest_of(images.get(self._configuration.service.container, "")):
                return digest
        return ""

    def _refuse(self, reason: str) -> None:
        if _CHECK not in (self._service.options.skip_check or ()):
            raise InvalidRequest(f"{reason}. To start it anyway, add `--skip-check '{_CHECK}'`")

    def show(self) -> None:
        """Print where the image comes from, as part of the preview."""
        if not self.files:
            if self._is_running:
                tell("The service is already running, so no image is built.")
            else:
                tell(f"The service starts with the image {self._name} from ECR.")
            return
        if self.tag_to_build:
            others = sum(bool(entry.mode & 0o100000) for entry in self.files.entries.values()) - 1
            tell(
                f"CodeBuild builds the first image, {self._name}, from "
                f"{self._configuration.build.dockerfile} and {format_count(others, 'other file')} "
                f"in {self.files.root}."
            )
        else:
            tell(f"The service starts with {self._name}, which was built from these files earlier.")
        if self._existing:
            tell(f"The tag {self._tag} moves from an image that `install` built from other files.")
        for sentence in self.files.describe_omissions():
            tell(sentence)

    def add_tag(self) -> None:
        """Point ``service.image_tag`` to the image of the local files, once that is built."""
        if not self.files:
            return
        ecr, repository = self._ecr, self._repository
        built = ecr.batch_get_image(
            repositoryName=repository, imageIds=[{"imageTag": self._files_tag}]
        )["images"][0]
        if self._existing:  # an immutable tag can't be overwritten. The image keeps its other tag.
            ecr.batch_delete_image(repositoryName=repository, imageIds=[{"imageTag": self._tag}])
        ecr.put_image(
            repositoryName=repository,
            imageManifest=built["imageManifest"],
            imageDigest=built["imageId"]["imageDigest"],
            imageTag=self._tag,
        )

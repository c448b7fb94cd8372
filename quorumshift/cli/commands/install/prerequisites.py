"""Creates what a service's stacks need but don't own: its ECR repository, GitHub's identity
provider and its first image. Other services may share these, so ``uninstall`` keeps them."""

from quorumshift.cli.commands.install.first_image import build_first_image, delete_build_stack
from quorumshift.cli.commands.install.installer import Installer
from quorumshift.cli.service import tell
from quorumshift.config.folders import find_build_root
from quorumshift.config.github_trust import AUDIENCE, ISSUER
from quorumshift.doctor.account import find_github_provider
from quorumshift.doctor.queries import look_up
from quorumshift.domain.text import and_list, format_count
from quorumshift.install.build_files import list_build_files, pack_files
from quorumshift.install.creation import ignore_existing

_NO_REPOSITORY = "RepositoryNotFoundException"


class Prerequisites:
    """Finds out what is missing. Anything that can't be read is assumed to exist.

    An update creates only what an edit has made necessary, so that it never fails over something
    else that is missing. It may be the fix for an incident.
    """

    def __init__(self, installer: Installer, *, is_first: bool) -> None:
        self._installer = installer
        self._configuration = configuration = installer.service.configuration
        self._repository = configuration.names.repository
        self._image = f"{self._repository}:{configuration.service.image_tag}"
        self._creates_service = is_first and not configuration.adopt.service

        def is_new(key: str, value: str) -> bool:
            return bool(value) and (is_first or key in installer.changed_keys)

        ecr, iam = map(installer.service.client, ("ecr", "iam"))
        self._lacks_repository = (
            self._creates_service or is_new("build.repository", configuration.build.repository)
        ) and look_up(
            lambda: ecr.describe_repositories(repositoryNames=[self._repository]), _NO_REPOSITORY
        ).absent
        self._lacks_provider = (
            is_new("github.repository", configuration.github.repository)
            and look_up(lambda: find_github_provider(iam)).absent
        )
        self._files: list[str] = []
        if self._creates_service and self._lacks_image():
            self._root = find_build_root(installer.options.config, configuration.build)
            if (self._root / configuration.build.dockerfile).is_file():  # or else `doctor` fails
                self._files = list_build_files(self._root, configuration.build)

    def _lacks_image(self) -> bool:
        ecr = self._installer.service.client("ecr")
        image_ids = [{"imageTag": self._configuration.service.image_tag}]
        return look_up(
            lambda: ecr.describe_images(repositoryName=self._repository, imageIds=image_ids),
            "ImageNotFoundException",
            _NO_REPOSITORY,
        ).absent

    @property
    def builds_image(self) -> bool:
        return bool(self._files)

    def show(self) -> None:
        """Print what ``create`` would do, as part of the preview."""
        shared = [f"the ECR repository {self._repository}"] if self._lacks_repository else []
        if self._lacks_provider:
            shared.append("the IAM identity provider for GitHub Actions")
        if shared:
            tell(f"This also creates {and_list(shared)}, which `uninstall` keeps.")
        if self._files:
            build = self._configuration.build
            tell(
                f"CodeBuild builds the first image, {self._image}, from {build.dockerfile} and "
                f"{format_count(len(self._files) - 1, 'other file')} in {self._root}."
            )
        elif self._creates_service:
            tell(f"The service starts with the image {self._image} from ECR.")

    def create(self) -> None:
        """Create what is missing. Raises ``StackFailed``."""
        client = self._installer.service.client
        source = pack_files(self._root, self._files) if self._files else b""
        if self._lacks_repository:
            tags = self._configuration.environment.tags.items()
            with ignore_existing():
                client("ecr").create_repository(
                    repositoryName=self._repository,
                    imageTagMutability="IMMUTABLE",
                    tags=[{"Key": key, "Value": value} for key, value in tags],
                )
        if self._lacks_provider:
            with ignore_existing():
                client("iam").create_open_id_connect_provider(
                    Url=f"https://{ISSUER}", ClientIDList=[AUDIENCE]
                )
        if self._creates_service:
            delete_build_stack(self._installer)
        if stack := self._installer.build_stack:
            build_first_image(self._installer, stack, source)

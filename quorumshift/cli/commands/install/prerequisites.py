"""Creates what a service's stacks need but don't own: its ECR repository, GitHub's identity
provider and its first image. Other services may share these, so ``uninstall`` keeps them."""

from quorumshift.cli.commands.install.first_image import build_first_image, delete_build_stack
from quorumshift.cli.commands.install.installer import Installer
from quorumshift.cli.commands.install.starting_image import StartingImage
from quorumshift.cli.output import tell
from quorumshift.config.github_trust import AUDIENCE, ISSUER
from quorumshift.doctor.account import find_github_provider
from quorumshift.doctor.queries import look_up
from quorumshift.domain.text import and_list
from quorumshift.install.creation import ignore_existing

_NO_REPOSITORY = "RepositoryNotFoundException"


class Prerequisites:
    """Finds out what is missing. A repository or provider that can't be read is assumed to exist.

    An update creates only what an edit has made necessary, so that it never fails over something
    else that is missing. It may be the fix for an incident.
    """

    def __init__(self, installer: Installer, *, is_first: bool) -> None:
        self._installer = installer
        self._configuration = configuration = installer.service.configuration
        self._repository = configuration.names.repository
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
        self._image: StartingImage | None = None
        if self._creates_service:
            stack = installer.stacks.describe(f"{installer.name}-service")
            self._image = StartingImage(installer.service, is_running=bool(stack and stack.works))

    @property
    def tag_to_build(self) -> str:
        """The first image's tag, or an empty string if nothing has to be built."""
        return self._image.tag_to_build if self._image else ""

    def show(self) -> None:
        """Print what ``create`` would do, as part of the preview."""
        shared = [f"the ECR repository {self._repository}"] if self._lacks_repository else []
        if self._lacks_provider:
            shared.append("the IAM identity provider for GitHub Actions")
        if shared:
            tell(f"This also creates {and_list(shared)}, which `uninstall` keeps.")
        if self._image:
            self._image.show()

    def create(self) -> None:
        """Create what is missing. Raises ``StackFailed``."""
        client = self._installer.service.client
        files = self._image.files if self._image else None
        source = files.pack() if files and self.tag_to_build else b""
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
        if self._image:
            delete_build_stack(self._installer)
            if stack := self._installer.build_stack:
                build_first_image(self._installer, stack, source)
            self._image.add_tag()

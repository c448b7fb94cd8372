"""Builds a service's first image from the local files.

The service's own CodeBuild project can't do that: it's created after the service, which needs the
image, and it clones from GitHub, where nothing may have been pushed yet. So a temporary stack has a
project with the same settings (``infra/first_image.py``). After a failure, the stack stays for the
sake of its log, until the next ``install`` or ``uninstall``.
"""

import math
import uuid

from quorumshift.adapters import clock
from quorumshift.adapters.aws.codebuild import CodeBuilds
from quorumshift.cli.commands.install.installer import Installer
from quorumshift.cli.options import command_line
from quorumshift.cli.output import tell
from quorumshift.domain.errors import BuildFailed
from quorumshift.domain.request.builds import BuildStatus, describe_build_failure
from quorumshift.install.assembly import FIRST_IMAGE_SOURCE, Stack
from quorumshift.install.stacks import PAUSE_SECONDS, StackFailed

_MARK = "install"


def build_first_image(installer: Installer, stack: Stack, source: bytes) -> None:
    """Create the stack, build the archive ``source``, and delete both. Raises ``StackFailed``."""
    install = command_line("install", installer.options, with_file=True)
    with installer.stacks.prepared(stack, None) as plan:
        if plan:
            installer.apply(plan)
    tell(f"Uploading the first image's files ({math.ceil(len(source) / 1000):,} kB)...")
    try:
        installer.bucket.upload_missing({FIRST_IMAGE_SOURCE: source})
        build = _run_build(_open_builds(installer))
    except BuildFailed as error:
        raise StackFailed(f"{error}. Then run `{install}` again") from error
    except KeyboardInterrupt:
        tell(f"The first image isn't ready. Run `{install}` again to continue.")
        raise
    finally:
        installer.bucket.delete_objects([FIRST_IMAGE_SOURCE, *stack.objects])
    if not build.succeeded:
        tell(describe_build_failure(build, build.failure_reason))
        raise StackFailed(
            "the first image wasn't built, so the service wasn't created. Fix the error above, "
            f"then run `{install}` again"
        )
    tell(f"Built {build.image}")
    delete_build_stack(installer)


def _run_build(builds: CodeBuilds) -> BuildStatus:
    """Start a build, and print its phases until it ends."""
    build_id = builds.start_build(_MARK, idempotencyToken=uuid.uuid4().hex)
    phase = ""
    while (build := builds.describe(build_id)).running:
        if build.phase != phase:
            phase = build.phase
            log = f"; its log is at {build.log}" if phase == "BUILD" else ""
            tell(f"  CodeBuild phase {phase}{log}")
        clock.SystemClock().sleep(PAUSE_SECONDS)
    return build


def delete_build_stack(installer: Installer) -> None:
    """Delete the stack and the files that a build has left, if any. This stops a build that is
    still running, because the local files may have changed since."""
    if stack := installer.find_stack(installer.service.names.first_image):
        if stack.works:
            _open_builds(installer).stop(_MARK)
        installer.stacks.delete(stack)
        if FIRST_IMAGE_SOURCE in (installer.bucket.list_keys() or ()):
            installer.bucket.delete_objects([FIRST_IMAGE_SOURCE])


def delete_bucket(installer: Installer) -> None:
    """Delete the package bucket if there is one, with the stack of an unfinished build."""
    if not installer.service.configuration.adopt.service:
        delete_build_stack(installer)
    installer.bucket.keep_only(None)


def _open_builds(installer: Installer) -> CodeBuilds:
    client, names = installer.service.client, installer.service.names
    return CodeBuilds(client("codebuild"), names.first_image, names.repository, client("logs"))

"""Supplies what a command needs for the rule of which releases work together
(``domain/releases.py``)."""

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.domain.releases import UNREPORTED, VERSION, StackRelease, is_too_old
from quorumshift.report.read.live_service import LiveService

ALWAYS_ALLOWED = (
    *("unlock", "install", "uninstall", "doctor", "policy"),
    *("history", "report", "watch", "logs", "recover"),
)
"""The commands that run whatever the stacks' release. ``recover`` makes the check itself if the
cluster has a quorum, and the buttons of ``watch --web`` make it too."""


def read_release(service: LiveService, stack_version: str) -> StackRelease:
    """Use the template's ``stack_version`` if the command has read it, or else ask ``Observe``.
    Only that function knows which CLIs a later release supports. Raises ``ObservationFailed``."""
    if stack_version and not is_too_old(VERSION, stack_version):
        return StackRelease(stack_version)
    with readable_errors(service.names):
        return service.observe_at_once.observe(None).release or StackRelease(UNREPORTED)

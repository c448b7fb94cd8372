"""The steps of a first ``install`` that blue/green and the guard share."""

from collections.abc import Sequence

from quorumshift.cli.commands.install.installer import Installer
from quorumshift.cli.service import Service
from quorumshift.config.clients import CLIENT_GROUP_OUTPUT, list_clients
from quorumshift.config.packages import list_package_conflicts
from quorumshift.doctor.checks import CheckState, Group
from quorumshift.doctor.notifications import SUBSCRIPTIONS_CHECK
from quorumshift.doctor.package_copies import find_built_copies
from quorumshift.domain.text import and_list
from quorumshift.install.changes import Obstacle
from quorumshift.install.connecting import describe_connection
from quorumshift.report.wrapping import get_page_width, wrap_with_prefix


def check_access(installer: Installer) -> list[Obstacle]:
    """Return an obstacle if an older format's defaults would open a new service to everyone. The
    network stack refuses that too, for ``cdk deploy``."""
    refusal = installer.service.configuration.service.creation_refusal
    if not refusal:
        return []
    network = installer.stacks.describe(f"{installer.name}-network")
    return [] if network and network.works else [Obstacle(refusal)]


def check_package(service: Service) -> list[Obstacle]:
    """Return an obstacle for each setting that the Raft package in the image can't follow. Only a
    first installation may call this, because an update may be the fix for an incident."""
    conflicts = list(list_package_conflicts(service.configuration))
    if not (conflicts and find_built_copies(service.options.config, service.configuration)):
        return []
    return [Obstacle(f"{problem}. To fix this, {fix}.") for problem, fix in conflicts]


def explain_missing_recipient(service: Service, groups: Sequence[Group]) -> str:
    """Return a refusal if nobody would receive a new production installation's alerts, or else an
    empty string. ``groups`` are ``doctor``'s results, which show whether the team's own topic has a
    subscriber."""
    configuration = service.configuration
    notifications = configuration.notifications
    is_declined = SUBSCRIPTIONS_CHECK in (service.options.skip_check or ())
    has_subscriber = any(
        check.name == SUBSCRIPTIONS_CHECK and check.state is CheckState.OK
        for group in groups
        for check in group.checks
    )
    has_recipient = notifications.email or notifications.slack_secret or has_subscriber
    if has_recipient or is_declined or not configuration.environment.is_kept:
        return ""
    fix = (
        f"Make sure that the topic {notifications.topic} has a confirmed subscriber"
        if notifications.topic
        else f"Set notifications.email or notifications.slack_secret in {service.options.config}"
    )
    return (
        "No one would be alerted to an outage or a rollback in the "
        f"{configuration.environment.name} environment. {fix}. To install without a recipient, "
        f"add `--skip-check {SUBSCRIPTIONS_CHECK}`."
    )


def read_client_group(installer: Installer) -> str:
    """Return the ID of the client security group, or an empty string if the stacks have none."""
    if installer.service.configuration.adopt.service:
        return ""
    network = installer.stacks.describe(f"{installer.name}-network")
    return network.outputs.get(CLIENT_GROUP_OUTPUT, "") if network else ""


def describe_access(service: Service, client_group: str) -> list[str]:
    """Return the lines that say how to let a client in, and how it connects."""
    configuration, width, lines = service.configuration, get_page_width(), []
    if client_group:
        text = f"Attach the security group {client_group} to each client."
        if listed := list_clients(configuration):
            text += f" Clients in {and_list(listed)} can connect without it."
        lines += wrap_with_prefix("clients  ", text, width)
    if connection := describe_connection(configuration, service.account):
        sentence, *commands = connection
        lines += [*wrap_with_prefix("connect  ", sentence, width), *commands]
    return lines

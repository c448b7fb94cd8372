"""Refuses a new version if the stacks lack a safeguard that its request requires, or if they're a
protected environment and the request was made for another one.

The GitHub action's role can't read the stacks, so the action sends its configuration file's
safeguards as ``requireSafeguards``. They're checked twice. A new image is refused before it's built
or replaces another deployment. The alarms and the serving revision are known only later.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace

from quorumshift.config.safeguards import safeguards_of_settings
from quorumshift.config.settings import Settings
from quorumshift.domain.deployment.progress import Alarm
from quorumshift.domain.environments import is_protected
from quorumshift.domain.errors import DeploymentRefused
from quorumshift.domain.execution_state import DeployState, RevisionChange
from quorumshift.domain.request.provenance import revision_number
from quorumshift.domain.request.request import Request
from quorumshift.domain.request.safeguards import UPDATE_STACKS, Safeguards
from quorumshift.domain.text import and_list


def require_safeguards_for_image(request: Request, settings: Settings) -> None:
    """Raise ``DeploymentRefused`` if the request's image or commit would miss a safeguard."""
    if request.require_safeguards and request.has_image:
        _require_environment(request.require_safeguards, settings)
        _require_safeguards(request.require_safeguards, safeguards_of_settings(settings))


def require_environment_for_revision(state: DeployState, settings: Settings) -> None:
    """Raise ``DeploymentRefused`` if anything but a rollback was meant for another environment."""
    request = state.known_request
    if request and request.require_safeguards and not may_roll_back(request, state.revision):
        _require_environment(request.require_safeguards, settings)


def require_safeguards_for_revision(
    state: DeployState, settings: Settings, read_alarms: Callable[[], Iterable[Alarm]]
) -> None:
    """Raise ``DeploymentRefused`` if the chosen revision is new and would miss a safeguard."""
    require_environment_for_revision(state, settings)
    request = state.known_request  # None if the execution's request can't be read
    if not (request and request.require_safeguards and is_new_version(request, state.revision)):
        return
    deployed = safeguards_of_settings(settings)
    if request.require_safeguards.alarms:
        deployed = replace(deployed, alarms=tuple(alarm.name for alarm in read_alarms()))
    _require_safeguards(request.require_safeguards, deployed)


def may_roll_back(request: Request, revision: RevisionChange) -> bool:
    """Return whether the request is marked as a rollback, or names an older revision."""
    target = request.task_definition or ""
    are_revisions = ":" in target and ":" in revision.old
    is_older = are_revisions and revision_number(target) < revision_number(revision.old)
    return request.is_rollback or is_older


def is_new_version(request: Request, revision: RevisionChange) -> bool:
    """Return whether the request deploys something new, as opposed to a rollback or a redeployment.

    That means an image or a commit, an image tag that has moved, a later revision, or changed
    settings.
    """
    if request.is_rollback:
        return False
    if request.has_image or revision.moved:
        return True
    # The GitHub action can't mark a request as a rollback (asServed), so it rolls further back by
    # naming an older family:revision.
    if request.task_definition and ":" in request.task_definition:
        return revision_number(request.task_definition) > revision_number(revision.old)
    return bool(request.apply_settings) and revision.new != revision.old


def _require_environment(required: Safeguards, settings: Settings) -> None:
    installed = settings.environment_name
    differs = required.environment and installed and required.environment != installed
    if not (differs and is_protected(installed)):
        return
    _, _, _, region, account, *_ = settings.deploy.split(":")
    raise DeploymentRefused(
        f"the configuration file is for the {required.environment} environment, but the service in "
        f"account {account}, {region}, is {installed}. Check the action's config, state-machine "
        "and role-to-assume inputs"
    )


def _require_safeguards(required: Safeguards, deployed: Safeguards) -> None:
    if missing := required.list_missing_from(deployed):
        raise DeploymentRefused(
            "the configuration file has safeguards that the deployed stacks lack: "
            f"{and_list(missing)}. Either {UPDATE_STACKS}, or undo that edit to deploy without them"
        )

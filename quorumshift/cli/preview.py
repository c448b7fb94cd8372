"""Gathers what a deployment would do, without changing anything, and fits a request to the release
of the deployed stacks."""

from __future__ import annotations

import re
import time
from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from typing import Any

from quorumshift import registry
from quorumshift.cli.definition_file import placeholder_containers, warn_of_unexpanded_variables
from quorumshift.cli.service import Service
from quorumshift.config.deployment import Deployment
from quorumshift.config.drift import Drift
from quorumshift.domain.deployment.ownership import describe_busy_owner
from quorumshift.domain.deployment.progress import Alarm
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.execution import ExecutionResult, ending
from quorumshift.domain.messages.unfinished_release import warn_of_unfinished_release
from quorumshift.domain.releases import ALWAYS_KNOWN
from quorumshift.domain.request.containers import (
    PENDING_IMAGE,
    find_containers,
    set_image,
    warn_of_old_sidecars,
)
from quorumshift.domain.request.freeze import why_frozen
from quorumshift.domain.request.images import with_digest, with_tag
from quorumshift.domain.request.preview import Change, Preview, changes
from quorumshift.domain.request.provenance import revision_number
from quorumshift.domain.request.request import CURRENT, PREVIOUS, REPLACE, Request, parse_request
from quorumshift.domain.request.safeguards import UPDATE_STACKS
from quorumshift.domain.rules import Rule
from quorumshift.guard.decisions.rules import RISKS_OF_SKIPPING
from quorumshift.usecases.revisions import Choice, Revisions
from quorumshift.usecases.serving_image import SKIP_REFUSAL, is_serving_image

_NOT_BUILT = "(not built yet)"
_LOOKS_BACK = 5
"""How many executions are searched for a rollback of the same image. Each costs two calls, and a
repeat usually follows soon."""


@dataclass(frozen=True, slots=True)
class DefinitionFile:
    """A task definition that is registered once the operator has confirmed."""

    path: str
    contents: dict[str, Any]


def gather(service: Service, request: Request, file: DefinitionFile | None = None) -> Preview:
    """Preview what ``request`` would do now. ``file`` gets the digest of its image.

    Raises ``InvalidRequest`` when what it names does not exist, and ``ObservationFailed``.
    """
    if request.allow_degraded and (why := service.engine.refusals.get("--allow-degraded")):
        raise InvalidRequest(f"--allow-degraded: {why}")
    views = service.views
    choice, differ = _of_file(service, request, file) if file else _of_request(service, request)
    live, after = choice.live, None if choice.needs_copy else choice.base
    hold = views.hold()
    active = None if hold else service.deployments.active()
    replaces = bool(active) and request.when_busy == REPLACE
    refusals, notes = ([], []) if replaces else _check_busy(service, request, active)
    refusals += choice.refusals or _check_skipped_steps(service, request, choice)
    refusals += _frozen(service, request)
    if choice.image and choice.image != service.definitions.image(live):
        notes += _rolled_back(service, choice.image)
    if request.skip_snapshot:
        notes.append("no snapshot will be saved before this deployment")
    if request.skip_bake:
        notes.append(f"the bake time is skipped, so {RISKS_OF_SKIPPING[Rule.BAKING]}")
    notes += _pre_deploy_notes(service, request)
    rings = ringing(service)
    if request.allow_degraded:
        ignored = [] if active else service.find_blue_alarms()
        rings = tuple(alarm for alarm in rings if alarm.name not in ignored)
        names = f" ({', '.join(ignored)})" if ignored else ""
        notes.append(
            f"the old nodes need only a quorum, and their target group's alarms are ignored{names}"
        )
    if request.ignore_alarms:
        notes += _ignored(rings)
    elif request.ignore_firing_alarms:
        notes += [f"alarm {one.name} is already firing and will be ignored" for one in rings]
    elif (hold and not hold.frozen) or (rings and views.repairs(replace(request, as_served=False))):
        notes += [f"alarm {one.name} is already firing, so it will be ignored" for one in rings]
    elif replaces:
        notes += [_must_end(alarm) for alarm in rings]
    else:
        refusals += [_stops(alarm) for alarm in rings]
    handover = ""
    if hold:
        notes.append(f"this deployment replaces {hold.deployment}, which is held: {hold.cause}")
    elif active is None:
        order = views.order(request)
        handover = order.summary
        refusals += [_busy(order.busy)] if order.busy else order.refusals
        notes += order.waits
        choice = replace(choice, warnings=(*choice.warnings, *order.warnings))
    found = Preview(
        before=live,
        after=after,
        image=choice.image or None,
        changes=differ,
        config=request.deployment_config,
        steps=(),
        termination_minutes=0,
        handover=handover,
        irreversible=request.irreversible and (after != live or choice.tag_moved),
        bake_minutes=service.configuration.deployment.bake_minutes,
        approve=request.approval,
        replaces=f"deployment {active}{_whose(service)}" if replaces else "",
        refusals=tuple(refusals),
        notes=tuple(notes),
        warnings=(
            *_warn_of_second_rollback(service, request, choice),
            *_warn_of_needless_rollback(service, request, choice),
            *choice.warnings,
        ),
        account=service.account.id,
        region=service.account.region,
        asked=_asked(request, file),
        as_served=choice.as_served,
    )
    return views.preview(found, request, choice, file=file.contents if file else None)


def report_drift(
    preview: Preview, drift: Drift, request: dict[str, Any], *, is_rollback: bool
) -> Preview:
    """Warn if the file differs from the stacks, and refuse a new version that would skip one of
    the file's safeguards. Redeploying stays possible, because a stack update may require it."""
    if difference := drift.describe_differences():
        warning = f"{difference}. This deployment uses the stacks' settings"
        preview = replace(preview, warnings=(*preview.warnings, warning))
    is_new_version = not is_rollback and preview.changes != ()
    # A bare --approval selects the stacks' approval points, which may not be the file's.
    explicit = [key for key, value in request.items() if (key, value) != ("approval", True)]
    if is_new_version and (missing := drift.describe_missing_safeguards(explicit)):
        why = f"{missing}. Either {UPDATE_STACKS}, or undo that edit to deploy without them"
        preview = replace(preview, refusals=(*preview.refusals, why))
    return preview


def _warn_of_second_rollback(service: Service, request: Request, choice: Choice) -> list[str]:
    """Return a warning if this rollback would undo a recent rollback."""
    if not request.is_rollback:
        return []
    for past in _read_recent_executions(service):
        revision, asked = past["revision"] or {}, past["request"]
        if (revision.get("from"), revision.get("to")) != (choice.base, choice.live):
            continue
        went_down = revision_number(choice.live) < revision_number(choice.base)
        if went_down or asked.get("asServed") or asked.get("taskDefinition") == PREVIOUS:
            return [
                f"this would restore {choice.base.rpartition('/')[2]}, the version that was just "
                "rolled back. To go further back, find a revision with `quorumshift history`, and "
                "run `quorumshift rollback --to REVISION`"
            ]
    return []


def _warn_of_needless_rollback(service: Service, request: Request, choice: Choice) -> list[str]:
    """Return a warning if this rollback would undo the version before the latest release."""
    if not request.is_rollback or choice.base == choice.live:
        return []
    return warn_of_unfinished_release(_read_recent_states(service), choice.live, choice.base)


def _read_recent_states(service: Service) -> Iterator[tuple[ExecutionResult, DeployState]]:
    for execution in service.executions.newest(_LOOKS_BACK):
        place = service.executions.place(execution.id)
        yield ending(execution.status, place), DeployState.read(place.document)


def _check_skipped_steps(service: Service, request: Request, choice: Choice) -> list[str]:
    """Return a refusal if a new image would skip its pre-deploy steps."""
    if not request.must_keep_image:
        return []
    serving_image = service.definitions.image(choice.live)
    if is_serving_image(service.images, choice.image, serving_image, choice.serving_digest):
        return []
    return [SKIP_REFUSAL]


def _pre_deploy_notes(service: Service, request: Request) -> list[str]:
    what = "runs before any new task starts" if request.runs_pre_deploy else "is skipped"
    steps = (check for check in service.configuration.checks if check.is_pre_deploy)
    return [f'pre-deploy step "{step.name}" {what}' for step in steps]


def _asked(request: Request, file: DefinitionFile | None) -> str:
    if file:
        return f"{request.what()} in {file.path}" if request.has_image else file.path
    return re.sub(r"arn:\S*/", "", request.what())


def _of_request(service: Service, request: Request) -> tuple[Choice, tuple[Change, ...] | None]:
    definitions = service.definitions
    revisions = Revisions(definitions, service.images)
    choice = revisions.choose(request)
    if request.task_definition in (None, CURRENT) and not request.apply_settings:
        choice = replace(
            choice, warnings=(*choice.warnings, *revisions.warn_of_newer_revision(choice.live))
        )
    if request.source and choice.base == choice.live and not choice.image_containers:
        return choice, None
    if request.source:
        return choice, changes(
            definitions.contents(choice.live), revisions.render(choice, _NOT_BUILT)
        )
    before = (
        with_digest(definitions.image(choice.live), choice.serving_digest)
        if choice.tag_moved
        else ""
    )
    image = service.images.resolve(with_tag(choice.image)) if choice.tag_moved else choice.image
    differ = changes(definitions.contents(choice.live, before), revisions.render(choice, image))
    if choice.needs_copy and not differ and not definitions.is_active(choice.live):
        differ = (Change("status", "deregistered", "active"),)
    return choice, differ


def pin_file(
    service: Service, file: DefinitionFile, image: str | None
) -> tuple[str, dict[str, Any]]:
    """Check the file, and put the digest of ``image``, or of its own image, into it. Returns that
    image, and the contents without their tags. ``image`` is ``PENDING_IMAGE`` before a build.
    Raises ``InvalidRequest``."""
    container = service.definitions.container_of_file(file.contents, file.path)
    placeholders = placeholder_containers(file.contents, file.path, has_image=bool(image))
    if placeholders and container not in placeholders:
        raise InvalidRequest(
            f"{file.path}: the sidecar {placeholders[0]['name']} has no image; set its image in "
            "the file"
        )
    try:
        if not image:
            service.images.check(container.get("image", ""))
    except InvalidRequest as error:
        raise InvalidRequest(f"{file.path}: {error}. Alternatively, pass --image") from error
    containers = file.contents["containerDefinitions"]
    sharing = [one for one in containers if image and one.get("image") == container.get("image")]
    if image == PENDING_IMAGE:
        container["image"] = image
    elif image or service.images.can_look_up(container["image"]):
        container["image"] = service.images.resolve(image or with_tag(container["image"]))
    for other in (*placeholders, *sharing):
        other["image"] = container["image"]
    return container["image"], {key: one for key, one in file.contents.items() if key != "tags"}


def _of_file(
    service: Service, request: Request, file: DefinitionFile
) -> tuple[Choice, tuple[Change, ...]]:
    definitions, images, live = service.definitions, service.images, service.definitions.live()
    image, contents = pin_file(service, file, PENDING_IMAGE if request.source else request.image)
    shown = set_image(contents, find_containers(contents, PENDING_IMAGE), _NOT_BUILT)
    differ = changes(definitions.contents(live), shown)
    refusals = tuple(filter(None, [definitions.why_file_self_promoting(contents, file.path)]))
    revisions, serves = Revisions(definitions, images), definitions.serving_digest(live)
    warnings = (
        *warn_of_unexpanded_variables(contents, file.path),
        *revisions.warn_of_mutable_tags(contents),
    )
    if request.source:
        return Choice(live, live, "", needs_copy=True, refusals=refusals, warnings=warnings), differ
    if request.image:
        warnings += tuple(warn_of_old_sidecars(contents, image, request.image))
    choice = Choice(live, live, image, bool(differ), serves, refusals=refusals, warnings=warnings)
    return revisions.check_replaced_image(choice), differ


def _check_busy(
    service: Service, request: Request, active: str | None
) -> tuple[list[str], list[str]]:
    """Return the refusals and the notes about a deployment that is running or being prepared."""
    if active is not None:
        return [_busy(active, _whose(service))], []
    last = service.executions.latest()
    if last is None or not last.running:
        return [], []
    other = DeployState.read(service.executions.place(last.id).document)
    if other.deployment.id:
        return [], [f"execution {last.name} is still finishing, but its deployment has ended"]
    if not other.claim.owns:  # a guard or an older stack
        return [], [
            f"execution {last.name} is running but has not created a deployment yet. If it "
            "creates one first, your deployment will be refused"
        ]
    if not request.replaces_preparation:
        return [describe_busy_owner(last.name)], []
    note = f"execution {last.name} is preparing a deployment, and will be cancelled"
    if other.awaits_pre_deploy and request.runs_pre_deploy:
        note += ". If its pre-deploy steps have started, your deployment will wait for them"
    return [], [note]


def _rolled_back(service: Service, image: str) -> list[str]:
    """A note if this image was rolled back when it was deployed last."""
    from quorumshift.report.pages import last_rollback

    return list(filter(None, [last_rollback(_read_recent_executions(service), image)]))


def _read_recent_executions(service: Service) -> Iterator[dict[str, Any]]:
    from quorumshift.report.record import record

    ended = (one for one in service.executions.newest(_LOOKS_BACK) if not one.running)
    return (record(one, service.executions.place(one.id), time.time()) for one in ended)


def _whose(service: Service) -> str:
    """The execution that the running deployment most likely belongs to, in brackets."""
    last = service.executions.latest()
    return f" ({last.name})" if last is not None and last.running else ""


def _frozen(service: Service, request: Request) -> list[str]:
    """Describe the freeze in effect now, as the deployed settings define it."""
    usual = service.configuration.deployment
    why = why_frozen(usual.freezes, usual.freeze_time_zone, time.time())
    return [f"{why}; to deploy anyway, add --override-freeze WHY"] * bool(
        why and not (request.override_freeze or request.goes_back)
    )


def _busy(active: str, whose: str = "") -> str:
    return (
        f"deployment {active} is in progress{whose}. Wait for it to finish (quorumshift watch), "
        "stop it (quorumshift stop), or replace it (quorumshift deploy --replace)"
    )


def ringing(service: Service) -> tuple[Alarm, ...]:
    """The alarms of the deployment group that fire now."""
    return tuple(one for one in service.alarms.describe() if one.firing)


def _stops(alarm: Alarm) -> str:
    return (
        f"alarm {alarm.name} is in ALARM state ({alarm.reason}), so the deployment would be "
        "rolled back immediately. To deploy a fix, add --ignore-firing-alarms. To return to the "
        "previous revision, run `quorumshift rollback`"
    )


def _must_end(alarm: Alarm) -> str:
    return (
        f"alarm {alarm.name} is in ALARM state ({alarm.reason}). If it is still firing when the "
        "other deployment ends, yours will be rolled back immediately, unless you add "
        "--ignore-firing-alarms"
    )


def _ignored(rings: tuple[Alarm, ...]) -> list[str]:
    names = "; ".join(f"{one.name} ({one.reason})" for one in rings)
    now = f". Currently in ALARM state: {names}" if rings else ""
    return [f"this deployment ignores all alarms, so monitor it yourself{now}"]


def checked(request: dict[str, Any], usual: Deployment) -> Request:
    """Read the request as a stack with this configuration would. Raises ``InvalidRequest``."""
    return parse_request(
        request,
        usual.config,
        irreversible=usual.irreversible,
        approval=usual.approve,
        check_strategy=registry.engine(usual.engine).check_strategy,
        minutes=usual.deadline_minutes - usual.minutes_after_traffic,
    )


def adapt_request_to_stacks(
    service: Service, request: dict[str, Any]
) -> tuple[dict[str, Any], str]:
    """Return what to send, and why the stacks cannot take it; empty: they can.

    If their release cannot be found out, they decide themselves: the first state of an execution
    refuses an unknown key.
    """
    if request.keys() <= ALWAYS_KNOWN:
        return request, ""
    stack = service.release
    known = stack.request_keys if stack else ()
    sent = without_defaults(request, service.configuration.deployment, known)
    return sent, stack.refusal(sent) if stack else ""


def why_not_copied(service: Service, request: dict[str, Any], preview: Preview) -> str:
    """Return why the stacks cannot copy the revision that the request names; empty: they can, or
    need not. Copying came in the same release as ``asServed``."""
    if preview.after and "image" not in request:
        return ""
    stack = service.release
    if stack is None or "asServed" in stack.request_keys:
        return ""
    return (
        f"{stack.lacks('copying a named revision')}, or register the copy yourself: "
        "`quorumshift deploy --task-definition FILE.json`"
    )


def check_source_with_definition(service: Service) -> str:
    """Return why the stacks can't combine a commit with a task definition, or an empty string.
    That combination came in the same release as ``updateSidecars``."""
    stack = service.release
    if stack is None or "updateSidecars" in stack.request_keys:
        return ""
    return f"{stack.lacks('--source with --task-definition')}, or build the image and use --image"


def without_defaults(
    request: dict[str, Any], usual: Deployment, keep: Collection[str]
) -> dict[str, Any]:
    """Leave out the keys that change nothing with this configuration.

    ``keep``: those that the stacks are known to read. They may have been deployed from another
    file, and a rollback must not wait for an approval or a freeze that this one lacks.
    """
    for key in sorted(request.keys() - ALWAYS_KNOWN - set(keep)):
        rest = {other: value for other, value in request.items() if other != key}
        if (key == "overrideFreeze" and not usual.freezes) or _same(request, rest, usual):
            request = rest
    return request


def _same(one: dict[str, Any], other: dict[str, Any], usual: Deployment) -> bool:
    try:
        return checked(one, usual) == checked(other, usual)
    except InvalidRequest:  # another key needs the one that is missing
        return False

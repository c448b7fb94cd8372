"""Parses and validates a *request*: the ``deploy`` state machine's input, which says what to
deploy.

A request can't choose the cluster, service or deployment group. Those come from the configuration.
The parsing and validation functions raise ``InvalidRequest``.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from quorumshift.domain.deployment.approval import APPROVALS, BEFORE_TRAFFIC
from quorumshift.domain.deployment.strategy import get_shift_minutes
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.safeguards import Safeguards
from quorumshift.domain.serialization import from_json

MAX_DESCRIPTION_LENGTH = 200
"""CodeDeploy accepts 256 characters, and the rest is reserved for the deployment's metadata."""
_MAX_TEXT_LENGTH = 256

KEYS = (
    *("source", "image", "taskDefinition", "description", "deploymentConfig", "initiator"),
    *("applySettings", "updateSidecars", "skipPreDeploy", "requireSafeguards", "taskSettings"),
    *("whenBusy", "ignoreAlarms", "irreversible", "approval", "overrideFreeze", "skipSnapshot"),
    *("asServed", "skipBake", "everyNode", "ignoreFiringAlarms", "allowDegraded"),
    "acceptDataLoss",
)
_OVERRIDE_KEYS = (
    *("ignoreAlarms", "ignoreFiringAlarms", "overrideFreeze", "skipSnapshot", "skipBake"),
    *("allowDegraded", "skipPreDeploy", "acceptDataLoss"),
)
"""Keys that switch a safeguard off. They are never suggested."""
_SOURCE_KEYS = ("repository", "commit")

_DIGEST = re.compile(r"sha256:[0-9a-f]{64}")
_TAG = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}")
_NAME = re.compile(r"[a-z0-9]+(?:[._/-]+[a-z0-9]+)*")
_REGISTRY = re.compile(r"[A-Za-z0-9.-]+(?::[0-9]+)?")
_REVISION = re.compile(r"[A-Za-z0-9_-]{1,255}:[1-9][0-9]*")
_REVISION_ARN = re.compile(
    r"arn:aws[a-z-]*:ecs:[a-z0-9-]+:[0-9]{12}:task-definition/[A-Za-z0-9_-]{1,255}:[1-9][0-9]*"
)
_REPOSITORY = re.compile(r"[A-Za-z0-9_.-]+(?:/[A-Za-z0-9_.-]+)+")
_COMMIT = re.compile(r"[0-9a-f]{7,40}")

BUILD_DEADLINE_SECONDS = 3600
"""How long a build may take."""

CURRENT = "current"
PREVIOUS = "previous"
SCHEDULE = "schedule"
"""The initiator of the scheduled redeployment that checks whether deployments still work."""
MAINTENANCE = "AWS"
"""The initiator of the redeployments that we start for a task retirement or a zone rebalance."""
FOR_ROLLBACK, FOR_MAINTENANCE = AUTOMATIC_OVERRIDES = (
    "a rollback",
    "AWS is going to stop the nodes",
)
"""The values of ``overrideFreeze`` that we send ourselves, whether or not there is a freeze."""
FAIL, SKIP, REPLACE = "fail", "skip", "replace"
"""What to do while another deployment is in progress. ``REPLACE``: stop it first."""
WHEN_BUSY = (FAIL, SKIP, REPLACE)
FOLLOWS = "a deployment started in ECS"


@dataclass(frozen=True, slots=True)
class Source:
    """A commit to build. ``repository``: ``owner/name``; ``commit``: 7 to 40 hex digits."""

    repository: str
    commit: str


@dataclass(frozen=True, slots=True)
class Request:
    """A valid request. It has at most one of ``source``, ``image`` and ``task_definition``, except
    that a numbered revision can be combined with either of the others. Without any of them, the
    current revision is deployed again.

    ``deployment_config``: how the traffic moves.
    ``source``: a commit to build and deploy.
    ``image``: an image to deploy.
    ``task_definition``: a revision to deploy.
    ``description``: a line for the operator.
    ``initiator``: who requested the deployment.
    ``when_busy``: what to do while another deployment runs.
    ``ignore_alarms``: no alarm stops the deployment.
    ``irreversible``: the revision that serves cannot read what the new one stores.
    ``approval``: where it waits for an approval.
    ``override_freeze``: the reason for deploying during a freeze.
    ``skip_snapshot``: the cluster's data are not saved before it.
    ``as_served``: the revision gets the digest that it served, even if its tag has moved.
    ``apply_settings``: deploy the task settings of the stack's latest revision.
    ``follow``: deploy nothing, and guard the rolling deployment that ECS makes.
    ``restart``: the one service to deploy again, if each node has a service.
    ``skip_bake``: a rolling deployment does not wait for the bake of its first node.
    ``every_node``: what the revision changes in the first service is changed in the others too.
    ``ignore_firing_alarms``: alarms that fire before the deployment starts don't roll it back.
    ``allow_degraded``: the old nodes need only a quorum.
    ``accept_data_loss``: the new nodes need not have the same data as the old ones.
    ``update_sidecars``: containers with the same image as the service's also get the new image.
    ``skip_pre_deploy``: run no pre-deploy steps. The image must be the one that is serving.
    ``require_safeguards``: a new version is refused unless the stacks have these safeguards.
    ``task_settings``: hashes of the settings that the stacks must have, and that the image gets.
    """

    deployment_config: str
    source: Source | None = None
    image: str | None = None
    task_definition: str | None = None
    description: str = ""
    initiator: str = ""
    when_busy: str = FAIL
    ignore_alarms: bool = False
    irreversible: bool = False
    approval: tuple[str, ...] = ()
    override_freeze: str = ""
    skip_snapshot: bool = False
    as_served: bool = False
    apply_settings: bool | None = None
    follow: bool | None = None
    restart: str | None = None
    skip_bake: bool | None = None
    every_node: bool | None = None
    ignore_firing_alarms: bool | None = None
    allow_degraded: bool | None = None
    update_sidecars: bool | None = None
    skip_pre_deploy: bool | None = None
    require_safeguards: Safeguards | None = None
    task_settings: Mapping[str, str] | None = None
    accept_data_loss: bool | None = None

    @property
    def has_image(self) -> bool:
        """Whether the request supplies the image, directly or as a commit to build."""
        return bool(self.image or self.source)

    @property
    def is_explicit_rollback(self) -> bool:
        """Whether the request asks for the previous revision or ignores all alarms, which only a
        rollback may do."""
        return self.task_definition == PREVIOUS or self.ignore_alarms

    @property
    def is_rollback(self) -> bool:
        """Whether the request returns to a revision that has served before."""
        return self.is_explicit_rollback or self.as_served

    @property
    def is_maintenance(self) -> bool:
        """Whether we started this redeployment, for a task retirement or a zone rebalance."""
        has_target = self.source or self.image or self.task_definition or self.apply_settings
        return self.initiator == MAINTENANCE and not has_target

    @property
    def is_canary(self) -> bool:
        """Whether this is the scheduled redeployment of the serving revision."""
        has_target = self.has_image or self.apply_settings
        is_current = (self.task_definition or CURRENT) == CURRENT
        return self.initiator == SCHEDULE and is_current and not has_target

    @property
    def runs_pre_deploy(self) -> bool:
        """Whether pre-deploy steps apply. An old image's migration can fail on a newer database, or
        undo its changes, so neither a rollback nor an unattended redeployment runs it."""
        is_unattended = self.is_maintenance or self.is_canary
        return not (self.is_rollback or is_unattended or self.skip_pre_deploy)

    @property
    def must_keep_image(self) -> bool:
        """Whether the request is valid only for the serving image. A rollback skips the pre-deploy
        steps anyway, so ``skip_pre_deploy`` doesn't restrict it."""
        return bool(self.skip_pre_deploy) and not self.is_rollback

    @property
    def replaces_preparation(self) -> bool:
        """Whether the request takes over from an execution that has no deployment yet.

        A rollback does so even without ``replace``, unless it asks to be skipped.
        """
        return self.when_busy == REPLACE or (self.is_rollback and self.when_busy != SKIP)

    def describe(self) -> str:
        """Describe what is requested, in a few words."""
        if self.follow:
            return FOLLOWS
        if self.restart:
            return f"a new task for {self.restart}"
        in_revision = f" in {self.task_definition}" if self.task_definition else ""
        if self.source:
            return f"commit {self.source.commit} of {self.source.repository}{in_revision}"
        if self.image:
            return f"image {self.image}{in_revision}"
        if self.apply_settings:
            return "the pending settings"
        return f"task definition {self.task_definition or CURRENT}"


@dataclass(frozen=True, slots=True)
class ImageReference:
    """The parts of ``registry/name:tag@digest``. A missing part is an empty string.

    An image without a registry is in the service's own repository, and may be just a tag or digest.
    """

    registry: str
    name: str
    tag: str
    digest: str


def parse_request(
    document: Any,
    default_config: str,
    *,
    irreversible: bool = False,
    approval: tuple[str, ...] = (),
    check_strategy: Callable[[str], object] = str,
    minutes: int | None = None,
) -> Request:
    """Validate an execution's input. Raises ``InvalidRequest`` with the key, the value and the fix.

    ``default_config``, ``irreversible`` and ``approval`` are the configured defaults.
    ``check_strategy`` raises ``ValueError`` for a strategy that the engine doesn't support.
    ``minutes`` is the time that the deadline leaves for the traffic shift, if there's a limit.
    """
    if not isinstance(document, dict):
        raise InvalidRequest(
            f"the input must be a JSON object, not {_describe_json_type(document)}; use {{}} "
            f'or a request such as {{"taskDefinition": "previous"}}'
        )
    _reject_unknown_keys(document, KEYS, key_prefix="")
    _reject_conflicting_targets(document)
    document = _narrow_alarm_override(document)
    _validate_ignore_alarms(document)
    is_fix = _read_flag(document, "allowDegraded") or _read_flag(document, "ignoreFiringAlarms")
    if not is_fix or document.get("whenBusy") == SKIP:
        _allow_only_in_rollback(document, "skipSnapshot", "decide to skip the snapshot")
    _allow_only_in_rollback(document, "asServed", "decide to roll back")
    _allow_only_in_rollback(document, "skipBake", "decide to skip the bake")
    ignores_alarms = _read_flag(document, "ignoreAlarms")
    return Request(
        deployment_config=_read_deployment_config(document, check_strategy, minutes)
        or default_config,
        source=_read_source(document),
        image=_read_image(document),
        task_definition=_read_task_definition(document),
        description=_read_string(document, "description", MAX_DESCRIPTION_LENGTH) or "",
        initiator=_read_string(document, "initiator", _MAX_TEXT_LENGTH) or "",
        when_busy=_read_when_busy(document),
        ignore_alarms=ignores_alarms,
        # Only a rollback ignores alarms, and it doesn't get the configured default.
        irreversible=_read_flag(
            document, "irreversible", default=irreversible and not ignores_alarms
        ),
        approval=_parse_approval(document.get("approval", bool(approval)), approval),
        override_freeze=_read_string(document, "overrideFreeze", MAX_DESCRIPTION_LENGTH) or "",
        skip_snapshot=_read_flag(document, "skipSnapshot"),
        apply_settings=_read_flag(document, "applySettings") or None,
        as_served=_read_flag(document, "asServed"),
        skip_bake=_read_flag(document, "skipBake") or None,
        every_node=_read_flag(document, "everyNode") or None,
        ignore_firing_alarms=_read_flag(document, "ignoreFiringAlarms") or None,
        allow_degraded=_read_flag(document, "allowDegraded") or None,
        accept_data_loss=_read_flag(document, "acceptDataLoss") or None,
        update_sidecars=_read_update_sidecars(document) or None,
        skip_pre_deploy=_read_skip_pre_deploy(document) or None,
        require_safeguards=_read_generated(document, "requireSafeguards", Safeguards),
        task_settings=_read_generated(document, "taskSettings", dict[str, str]),
    )


def to_description(text: str) -> str:
    """Turn text such as a commit message into a valid description: its first line, truncated and
    without control characters."""
    line = next(iter(text.strip().splitlines()), "")
    line = "".join(char if char >= " " else " " for char in line).strip()
    return line if len(line) <= MAX_DESCRIPTION_LENGTH else f"{line[: MAX_DESCRIPTION_LENGTH - 1]}…"


def parse_image(text: str) -> ImageReference:
    """Split an image reference into its parts. Raises ``InvalidRequest`` if it is not valid."""
    rest, at, digest = text.partition("@")
    if at and not _DIGEST.fullmatch(digest):
        raise _build_value_error("image", text, "expected sha256: and 64 hex digits after the @")
    if _DIGEST.fullmatch(text):
        return ImageReference(registry="", name="", tag="", digest=text)
    if "/" not in rest and ":" not in rest and not at:
        if not _TAG.fullmatch(rest):
            raise _build_value_error(
                "image", text, "a tag can contain only letters, digits, '_', '.' and '-'"
            )
        return ImageReference(registry="", name="", tag=rest, digest="")
    return _parse_named_image(text, rest, digest)


def _parse_named_image(text: str, without_digest: str, digest: str) -> ImageReference:
    """Parse ``[registry/]name[:tag]``. ``text`` is the whole reference, for error messages.

    As in Docker, the first path component is a registry only if it looks like a host name.
    """
    head, slash, tail = without_digest.partition("/")
    is_registry = bool(slash) and ("." in head or ":" in head or head == "localhost")
    registry, path = (head, tail) if is_registry else ("", without_digest)
    name, colon, tag = path.partition(":")
    fix = "use <registry>/<name>:<tag>, <registry>/<name>@sha256:<digest>, a tag, or a digest"
    if not _NAME.fullmatch(name) or (registry and not _REGISTRY.fullmatch(registry)):
        raise _build_value_error("image", text, fix)
    if colon and not _TAG.fullmatch(tag):
        raise _build_value_error("image", text, fix)
    if not tag and not digest:
        raise _build_value_error(
            "image", text, "add a tag or a digest (the tag does not default to 'latest')"
        )
    return ImageReference(registry, name, tag, digest)


def _read_source(document: Mapping[str, Any]) -> Source | None:
    if "source" not in document:
        return None
    source = document["source"]
    if not isinstance(source, dict):
        raise InvalidRequest(
            f"source: expected an object, not {_describe_json_type(source)}; use "
            f'{{"repository": "owner/name", "commit": "<hex>"}}'
        )
    _reject_unknown_keys(source, _SOURCE_KEYS, "source.")
    for key in _SOURCE_KEYS:
        if key not in source:
            raise InvalidRequest(f"source.{key}: missing; both repository and commit are required")
    repository = _read_string(source, "repository", _MAX_TEXT_LENGTH, "source.") or ""
    commit = _read_string(source, "commit", _MAX_TEXT_LENGTH, "source.") or ""
    if not _REPOSITORY.fullmatch(repository):
        raise _build_value_error(
            "source.repository", repository, "use owner/name, without https:// or .git"
        )
    if not _COMMIT.fullmatch(commit):
        raise _build_value_error(
            "source.commit",
            commit,
            "use a commit SHA (7 to 40 lowercase hex digits), not a branch name",
        )
    return Source(repository.removesuffix(".git"), commit)


def _read_image(document: Mapping[str, Any]) -> str | None:
    text = _read_string(document, "image", max_length=512)
    if text is None:
        return None
    parse_image(text)  # raises if it's invalid
    return text


def _read_task_definition(document: Mapping[str, Any]) -> str | None:
    text = _read_string(document, "taskDefinition", max_length=512)
    if text is None or text in (CURRENT, PREVIOUS):
        return text
    if not _REVISION.fullmatch(text) and not _REVISION_ARN.fullmatch(text):
        raise _build_value_error(
            "taskDefinition",
            text,
            "use current, previous, family:revision or a task definition ARN",
        )
    return text


def _read_deployment_config(
    document: Mapping[str, Any], check_strategy: Callable[[str], object], minutes: int | None
) -> str | None:
    """Return the requested traffic strategy, if any. The engine must support it, and its shift must
    take less than ``minutes``."""
    text = _read_string(document, "deploymentConfig", _MAX_TEXT_LENGTH)
    if text is None:
        return None
    try:
        check_strategy(text)
    except ValueError as error:
        raise _build_value_error("deploymentConfig", text, str(error)) from None
    if minutes is None:
        return text
    shift_minutes = get_shift_minutes(text)
    if shift_minutes >= minutes:
        raise _build_value_error(
            "deploymentConfig",
            text,
            f"the traffic shift takes {shift_minutes} minutes, but deployment.deadline_minutes "
            f"leaves only {minutes}. Choose a faster shift, or increase the deadline",
        )
    return text


def _read_when_busy(document: Mapping[str, Any]) -> str:
    text = _read_string(document, "whenBusy", _MAX_TEXT_LENGTH) or FAIL
    if text not in WHEN_BUSY:
        raise _build_value_error(
            "whenBusy",
            text,
            "use fail, skip (exit without an error) or replace (stop the other deployment first)",
        )
    return text


def _read_string(
    document: Mapping[str, Any], key: str, max_length: int, key_prefix: str = ""
) -> str | None:
    """Return the validated one-line string at ``key``, or ``None`` if the key is absent.
    ``key_prefix`` names the enclosing object in error messages."""
    if key not in document:
        return None
    text = document[key]
    if not isinstance(text, str):
        raise InvalidRequest(
            f"{key_prefix}{key}: expected a string, not {_describe_json_type(text)}; quote the "
            "value or omit the key"
        )
    if len(text) > max_length:
        raise InvalidRequest(
            f"{key_prefix}{key}: too long ({len(text)} characters, limit {max_length})"
        )
    if not text.strip() and key in ("image", "taskDefinition"):
        raise InvalidRequest(
            f"{key}: must not be empty; specify what to deploy, or omit the key to redeploy the "
            "current revision"
        )
    if not text and key not in ("description", "initiator"):
        raise InvalidRequest(f"{key_prefix}{key}: must not be empty; set a value or omit the key")
    if any(ord(character) < 32 for character in text):
        raise InvalidRequest(f"{key_prefix}{key}: must be a single line without control characters")
    return text


def _reject_unknown_keys(
    document: Mapping[str, Any], allowed: tuple[str, ...], key_prefix: str
) -> None:
    for key in document:
        if key not in allowed:
            import difflib  # only here: most functions import this module

            similar = difflib.get_close_matches(key, allowed)
            hint = (
                f"did you mean {similar[0]}? "
                if similar and similar[0] not in _OVERRIDE_KEYS
                else ""
            )
            raise InvalidRequest(
                f"{key_prefix}{key[:60]}: unknown key; {hint}allowed: {', '.join(allowed)}"
            )


def _reject_conflicting_targets(document: Mapping[str, Any]) -> None:
    """Reject a request that selects what to deploy in incompatible ways."""
    if _read_flag(document, "applySettings") and "taskDefinition" in document:
        raise InvalidRequest(
            "applySettings and taskDefinition: cannot be used together, because each selects a "
            "revision; remove one"
        )
    keys = [key for key in ("source", "image", "taskDefinition") if key in document]
    # Only a specific revision (``family:N`` or an ARN) can be combined with a source or an image.
    numbered = ":" in str(document.get("taskDefinition"))
    if len(keys) > 1 and not (keys[1:] == ["taskDefinition"] and numbered):
        raise InvalidRequest(
            f"{' and '.join(keys)}: cannot be used together; keep only {keys[0]}, or omit them "
            "all to redeploy the current revision"
        )


def _find_image_key(document: Mapping[str, Any]) -> str | None:
    """Return the key with which the request supplies a new image, if it does."""
    return next((key for key in ("source", "image") if key in document), None)


def _read_update_sidecars(document: Mapping[str, Any]) -> bool:
    """Read ``updateSidecars``, which applies only when a new image is put into a given revision.

    It defaults to true with ``source``, but to false with ``image``, because existing callers
    expect unchanged sidecars.
    """
    replaces_image = "taskDefinition" in document and _find_image_key(document) is not None
    update = _read_flag(document, "updateSidecars", default=replaces_image and "source" in document)
    if update and not replaces_image:
        raise InvalidRequest(
            "updateSidecars: requires taskDefinition together with image or source; add them, or "
            "omit updateSidecars"
        )
    return update


def _read_skip_pre_deploy(document: Mapping[str, Any]) -> bool:
    skip = _read_flag(document, "skipPreDeploy")
    if skip and "source" in document:
        raise InvalidRequest(
            "skipPreDeploy and source: cannot be used together, because a new image must run its "
            "pre-deploy steps; remove one"
        )
    return skip


def _read_generated[T](document: Mapping[str, Any], key: str, value_type: type[T]) -> T | None:
    if key not in document:
        return None
    try:
        return from_json(value_type, document[key])
    except ValueError as error:
        raise InvalidRequest(
            f"{key}: {error}; omit this key, which is for the GitHub action"
        ) from None


def _narrow_alarm_override(document: dict[str, Any]) -> dict[str, Any]:
    """Treat ``ignoreAlarms`` as ``ignoreFiringAlarms`` unless the request can be a rollback.

    Only a rollback may turn off every alarm, which also bypasses freezes and custom checks.
    """
    can_be_rollback = "taskDefinition" in document and not _find_image_key(document)
    if can_be_rollback or not _read_flag(document, "ignoreAlarms"):
        return document
    return document | {"ignoreAlarms": False, "ignoreFiringAlarms": True}


def _validate_ignore_alarms(document: Mapping[str, Any]) -> None:
    _allow_only_in_rollback(document, "ignoreAlarms", "monitor a deployment that ignores alarms")
    if _read_flag(document, "ignoreAlarms") and _read_flag(document, "irreversible"):
        raise InvalidRequest(
            "ignoreAlarms and irreversible: cannot be used together, because ignoreAlarms is only "
            "for rollbacks and an irreversible deployment cannot be rolled back"
        )


def _allow_only_in_rollback(document: Mapping[str, Any], key: str, operator_action: str) -> None:
    """Reject the flag ``key``, which disables a safeguard, unless the request can be an operator's
    rollback: it names a revision, keeps that revision's image, and isn't a scheduled run.
    ``operator_action`` completes the error message."""
    if not _read_flag(document, key):
        return
    if "taskDefinition" not in document:
        raise InvalidRequest(
            f"{key}: only allowed when rolling back to a previously deployed revision; set "
            f"taskDefinition (for example, to previous), or omit {key}"
        )
    if other := _find_image_key(document):
        raise InvalidRequest(
            f"{key} and {other}: cannot be used together, because changing the image creates a "
            "revision that has never been deployed"
        )
    if document.get("whenBusy") == SKIP:
        raise InvalidRequest(
            f"{key} and whenBusy skip: cannot be used together, because skip is for unattended "
            f"scheduled runs, and {key} requires an operator to {operator_action}"
        )


def _read_flag(document: Mapping[str, Any], key: str, *, default: bool = False) -> bool:
    flag = document.get(key, default)
    if not isinstance(flag, bool):
        raise InvalidRequest(f"{key}: expected true or false, not {_describe_json_type(flag)}")
    return flag


def _parse_approval(requested: Any, configured: tuple[str, ...]) -> tuple[str, ...]:
    """Return the requested approval points, in deployment order. ``True`` selects the configured
    points, or ``before-traffic`` if there are none."""
    if isinstance(requested, bool):
        requested = list(configured or [BEFORE_TRAFFIC]) if requested else []
    if not isinstance(requested, list) or any(point not in APPROVALS for point in requested):
        fix = f"use true, false, or a list containing {' and/or '.join(APPROVALS)}"
        raise _build_value_error("approval", str(requested), fix)
    return tuple(point for point in APPROVALS if point in requested)


def _build_value_error(key: str, text: str, fix: str) -> InvalidRequest:
    return InvalidRequest(f"{key}: {text[:120]!r} is not valid; {fix}")


def _describe_json_type(json_value: Any) -> str:
    names = {dict: "an object", list: "a list", str: "text", bool: "a boolean"}
    if json_value is None:
        return "null"
    return names.get(type(json_value), "a number")

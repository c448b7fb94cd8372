"""The input of the state machine ``deploy``: what to deploy.

It never says where. Cluster, service and deployment group only come from the configuration.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from quorumshift.domain.deployment.approval import APPROVALS, BEFORE_TRAFFIC
from quorumshift.domain.deployment.strategy import minutes_in_all
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.safeguards import Safeguards
from quorumshift.domain.serialization import from_json

LONGEST_DESCRIPTION = 200
"""CodeDeploy takes 256 characters; the rest is for the execution's mark."""
_LONGEST_TEXT = 256

KEYS = (
    *("source", "image", "taskDefinition", "description", "deploymentConfig", "initiator"),
    *("applySettings", "updateSidecars", "skipPreDeploy", "requireSafeguards"),
    *("whenBusy", "ignoreAlarms", "irreversible", "approval", "overrideFreeze", "skipSnapshot"),
    *("asServed", "skipBake", "everyNode", "ignoreFiringAlarms", "allowDegraded"),
)
_WEAKENING = (
    *("ignoreAlarms", "ignoreFiringAlarms", "overrideFreeze", "skipSnapshot", "skipBake"),
    *("allowDegraded", "skipPreDeploy"),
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
"""The initiator of the scheduled canary."""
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
    ``initiator``: who asks.
    ``when_busy``: what to do while another deployment runs.
    ``ignore_alarms``: no alarm stops the deployment.
    ``irreversible``: the revision that serves cannot read what the new one stores.
    ``approval``: where it waits for an approval.
    ``override_freeze``: why it is deployed although nothing new should be now.
    ``skip_snapshot``: the cluster's data are not saved before it.
    ``as_served``: the revision gets the digest that it served, even if its tag has moved.
    ``apply_settings``: deploy the task settings of the stack's latest revision.
    ``follow``: deploy nothing, and guard the rolling deployment that ECS makes.
    ``restart``: the one service to deploy again, if each node has a service.
    ``skip_bake``: a rolling deployment does not wait for the bake of its first node.
    ``every_node``: what the revision changes in the first service is changed in the others too.
    ``ignore_firing_alarms``: alarms that fire before the deployment starts don't roll it back.
    ``allow_degraded``: the old nodes of a blue/green deployment need only a quorum.
    ``update_sidecars``: containers with the same image as the service's also get the new image.
    ``skip_pre_deploy``: run no pre-deploy steps. The image must be the one that is serving.
    ``require_safeguards``: a new version is refused unless the stacks have these safeguards.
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

    @property
    def has_image(self) -> bool:
        """Whether the request supplies the image, directly or as a commit to build."""
        return bool(self.image or self.source)

    @property
    def goes_back(self) -> bool:
        """Whether the request can only mean a rollback."""
        return self.task_definition == PREVIOUS or self.ignore_alarms

    @property
    def is_rollback(self) -> bool:
        """Whether the request returns to a revision that has served before."""
        return self.goes_back or self.as_served

    @property
    def is_maintenance(self) -> bool:
        """Whether we started this redeployment, for a task retirement or a zone rebalance."""
        has_target = self.source or self.image or self.task_definition or self.apply_settings
        return self.initiator == MAINTENANCE and not has_target

    @property
    def runs_pre_deploy(self) -> bool:
        """Whether pre-deploy steps apply. An old image's migration can fail on a newer database,
        and that must block neither a rollback nor maintenance."""
        return not (self.is_rollback or self.is_maintenance or self.skip_pre_deploy)

    @property
    def must_keep_image(self) -> bool:
        """Whether the request is valid only for the serving image. A rollback skips the pre-deploy
        steps anyway, so ``skip_pre_deploy`` doesn't restrict it."""
        return bool(self.skip_pre_deploy) and not self.is_rollback

    @property
    def replaces_preparation(self) -> bool:
        """Whether the request takes over from an execution that has no deployment yet."""
        return self.when_busy == REPLACE or (self.is_rollback and self.when_busy != SKIP)

    def what(self) -> str:
        """Describe what is requested, in a few words."""
        if self.follow:
            return FOLLOWS
        if self.restart:
            return f"a new task for {self.restart}"
        where = f" in {self.task_definition}" if self.task_definition else ""
        if self.source:
            return f"commit {self.source.commit} of {self.source.repository}{where}"
        if self.image:
            return f"image {self.image}{where}"
        if self.apply_settings:
            return "the pending settings"
        return f"task definition {self.task_definition or CURRENT}"


@dataclass(frozen=True, slots=True)
class ImageReference:
    """The parts of ``registry/name:tag@digest``. Each field is the part of that name; empty:
    missing.

    Without ``registry`` it is an image of the service's own repository. Then ``name`` may be
    missing too, and only a tag or a digest is left.
    """

    registry: str
    name: str
    tag: str
    digest: str


def parse_request(
    value: Any,
    default_config: str,
    *,
    irreversible: bool = False,
    approval: tuple[str, ...] = (),
    check_strategy: Callable[[str], object] = str,
    minutes: int | None = None,
) -> Request:
    """Read an execution's input. ``default_config``, ``irreversible`` and ``approval`` hold for a
    request that does not say otherwise. ``check_strategy``: the engine's. ``minutes``: what the
    deadline leaves for the traffic; ``None``: any time.

    Raises ``InvalidRequest`` with the key, the value and the fix.
    """
    if not isinstance(value, dict):
        raise InvalidRequest(
            f"the input must be a JSON object, not {_kind(value)}; use {{}} or a request such as "
            f'{{"taskDefinition": "previous"}}'
        )
    _refuse_unknown(value, KEYS, "")
    _refuse_several(value)
    value = _narrow_alarm_override(value)
    _refuse_unwatched(value)
    _only_to_go_back(value, "skipSnapshot", "decide to skip the snapshot")
    _only_to_go_back(value, "asServed", "decide to roll back")
    _only_to_go_back(value, "skipBake", "decide to skip the bake")
    return Request(
        deployment_config=_config(value, check_strategy, minutes) or default_config,
        source=_source(value),
        image=_image(value),
        task_definition=_task_definition(value),
        description=_text(value, "description", LONGEST_DESCRIPTION) or "",
        initiator=_text(value, "initiator", _LONGEST_TEXT) or "",
        when_busy=_when_busy(value),
        ignore_alarms=(unwatched := _flag(value, "ignoreAlarms")),
        irreversible=_flag(value, "irreversible", default=irreversible and not unwatched),
        approval=_approval(value.get("approval", bool(approval)), approval),
        override_freeze=_text(value, "overrideFreeze", LONGEST_DESCRIPTION) or "",
        skip_snapshot=_flag(value, "skipSnapshot"),
        apply_settings=_flag(value, "applySettings") or None,
        as_served=_flag(value, "asServed"),
        skip_bake=_flag(value, "skipBake") or None,
        every_node=_flag(value, "everyNode") or None,
        ignore_firing_alarms=_flag(value, "ignoreFiringAlarms") or None,
        allow_degraded=_flag(value, "allowDegraded") or None,
        update_sidecars=_read_update_sidecars(value) or None,
        skip_pre_deploy=_read_skip_pre_deploy(value) or None,
        require_safeguards=_read_safeguards(value),
    )


def first_line(text: str) -> str:
    """Return the first line of a text such as a commit message, as a request takes it."""
    line = next(iter(text.strip().splitlines()), "")
    line = "".join(one if one >= " " else " " for one in line).strip()
    return line if len(line) <= LONGEST_DESCRIPTION else f"{line[: LONGEST_DESCRIPTION - 1]}…"


def parse_image(text: str) -> ImageReference:
    """Split an image reference into its parts. Raises ``InvalidRequest`` if it is not valid."""
    rest, at, digest = text.partition("@")
    if at and not _DIGEST.fullmatch(digest):
        raise _bad("image", text, "expected sha256: and 64 hex digits after the @")
    if _DIGEST.fullmatch(text):
        return ImageReference("", "", "", text)
    if "/" not in rest and ":" not in rest and not at:
        if not _TAG.fullmatch(rest):
            raise _bad("image", text, "a tag can contain only letters, digits, '_', '.' and '-'")
        return ImageReference("", "", rest, "")
    return _reference(text, rest, digest)


def _reference(text: str, rest: str, digest: str) -> ImageReference:
    head, slash, tail = rest.partition("/")
    is_registry = bool(slash) and ("." in head or ":" in head or head == "localhost")
    registry, path = (head, tail) if is_registry else ("", rest)
    name, colon, tag = path.partition(":")
    fix = "use <registry>/<name>:<tag>, <registry>/<name>@sha256:<digest>, a tag, or a digest"
    if not _NAME.fullmatch(name) or (registry and not _REGISTRY.fullmatch(registry)):
        raise _bad("image", text, fix)
    if colon and not _TAG.fullmatch(tag):
        raise _bad("image", text, fix)
    if not tag and not digest:
        raise _bad("image", text, "add a tag or a digest (the tag does not default to 'latest')")
    return ImageReference(registry, name, tag, digest)


def _source(value: Mapping[str, Any]) -> Source | None:
    if "source" not in value:
        return None
    source = value["source"]
    if not isinstance(source, dict):
        raise InvalidRequest(
            f"source: expected an object, not {_kind(source)}; use "
            f'{{"repository": "owner/name", "commit": "<hex>"}}'
        )
    _refuse_unknown(source, _SOURCE_KEYS, "source.")
    for key in _SOURCE_KEYS:
        if key not in source:
            raise InvalidRequest(f"source.{key}: missing; both repository and commit are required")
    repository = _text(source, "repository", _LONGEST_TEXT, "source.") or ""
    commit = _text(source, "commit", _LONGEST_TEXT, "source.") or ""
    if not _REPOSITORY.fullmatch(repository):
        raise _bad("source.repository", repository, "use owner/name, without https:// or .git")
    if not _COMMIT.fullmatch(commit):
        raise _bad(
            "source.commit",
            commit,
            "use a commit SHA (7 to 40 lowercase hex digits), not a branch name",
        )
    return Source(repository.removesuffix(".git"), commit)


def _image(value: Mapping[str, Any]) -> str | None:
    text = _text(value, "image", 512)
    if text is None:
        return None
    parse_image(text)
    return text


def _task_definition(value: Mapping[str, Any]) -> str | None:
    text = _text(value, "taskDefinition", 512)
    if text is None or text in (CURRENT, PREVIOUS):
        return text
    if not _REVISION.fullmatch(text) and not _REVISION_ARN.fullmatch(text):
        raise _bad(
            "taskDefinition",
            text,
            "use current, previous, family:revision or a task definition ARN",
        )
    return text


def _config(
    value: Mapping[str, Any], check_strategy: Callable[[str], object], minutes: int | None
) -> str | None:
    text = _text(value, "deploymentConfig", _LONGEST_TEXT)
    if text is not None:
        try:
            check_strategy(text)
        except ValueError as error:
            raise _bad("deploymentConfig", text, str(error)) from None
    if text is not None and minutes is not None and (takes := minutes_in_all(text)) >= minutes:
        raise _bad(
            "deploymentConfig",
            text,
            f"the traffic shift takes {takes} minutes, but deployment.deadline_minutes leaves "
            f"only {minutes}. Choose a faster shift, or increase the deadline",
        )
    return text


def _when_busy(value: Mapping[str, Any]) -> str:
    text = _text(value, "whenBusy", _LONGEST_TEXT) or FAIL
    if text not in WHEN_BUSY:
        raise _bad(
            "whenBusy",
            text,
            "use fail, skip (exit without an error) or replace (stop the other deployment first)",
        )
    return text


def _text(value: Mapping[str, Any], key: str, longest: int, where: str = "") -> str | None:
    if key not in value:
        return None
    text = value[key]
    if not isinstance(text, str):
        raise InvalidRequest(
            f"{where}{key}: expected a string, not {_kind(text)}; quote the value or omit the key"
        )
    if len(text) > longest:
        raise InvalidRequest(f"{where}{key}: too long ({len(text)} characters, limit {longest})")
    if not text.strip() and key in ("image", "taskDefinition"):
        raise InvalidRequest(
            f"{key}: must not be empty; specify what to deploy, or omit the key to redeploy the "
            "current revision"
        )
    if not text and key not in ("description", "initiator"):
        raise InvalidRequest(f"{where}{key}: must not be empty; set a value or omit the key")
    if any(ord(character) < 32 for character in text):
        raise InvalidRequest(f"{where}{key}: must be a single line without control characters")
    return text


def _refuse_unknown(value: Mapping[str, Any], allowed: tuple[str, ...], where: str) -> None:
    for key in value:
        if key not in allowed:
            import difflib  # only here: most functions import this module

            near = difflib.get_close_matches(key, allowed)
            hint = f"did you mean {near[0]}? " if near and near[0] not in _WEAKENING else ""
            raise InvalidRequest(
                f"{where}{key[:60]}: unknown key; {hint}allowed: {', '.join(allowed)}"
            )


def _refuse_several(value: Mapping[str, Any]) -> None:
    if _flag(value, "applySettings") and "taskDefinition" in value:
        raise InvalidRequest(
            "applySettings and taskDefinition: cannot be used together, because each selects a "
            "revision; remove one"
        )
    given = [key for key in ("source", "image", "taskDefinition") if key in value]
    numbered = ":" in str(value.get("taskDefinition"))
    if len(given) > 1 and not (given[1:] == ["taskDefinition"] and numbered):
        raise InvalidRequest(
            f"{' and '.join(given)}: cannot be used together; keep only {given[0]}, or omit them "
            "all to redeploy the current revision"
        )


def _find_image_key(value: Mapping[str, Any]) -> str | None:
    return next((key for key in ("source", "image") if key in value), None)


def _read_update_sidecars(value: Mapping[str, Any]) -> bool:
    """With ``image`` the default is false, because existing callers expect unchanged sidecars."""
    replaces_image = "taskDefinition" in value and _find_image_key(value) is not None
    update = _flag(value, "updateSidecars", default=replaces_image and "source" in value)
    if update and not replaces_image:
        raise InvalidRequest(
            "updateSidecars: requires taskDefinition together with image or source; add them, or "
            "omit updateSidecars"
        )
    return update


def _read_skip_pre_deploy(value: Mapping[str, Any]) -> bool:
    skip = _flag(value, "skipPreDeploy")
    if skip and "source" in value:
        raise InvalidRequest(
            "skipPreDeploy and source: cannot be used together, because a new image must run its "
            "pre-deploy steps; remove one"
        )
    return skip


def _read_safeguards(value: Mapping[str, Any]) -> Safeguards | None:
    if "requireSafeguards" not in value:
        return None
    try:
        return from_json(Safeguards, value["requireSafeguards"])
    except ValueError as error:
        raise InvalidRequest(
            f"requireSafeguards: {error}; omit this key, which is for the GitHub action"
        ) from None


def _narrow_alarm_override(value: dict[str, Any]) -> dict[str, Any]:
    """Treat ``ignoreAlarms`` as ``ignoreFiringAlarms`` unless the request can be a rollback.

    Only a rollback may turn off every alarm, which also bypasses freezes and custom checks.
    """
    can_be_rollback = "taskDefinition" in value and not _find_image_key(value)
    if can_be_rollback or not _flag(value, "ignoreAlarms"):
        return value
    return value | {"ignoreAlarms": False, "ignoreFiringAlarms": True}


def _refuse_unwatched(value: Mapping[str, Any]) -> None:
    _only_to_go_back(value, "ignoreAlarms", "monitor a deployment that ignores alarms")
    if _flag(value, "ignoreAlarms") and _flag(value, "irreversible"):
        raise InvalidRequest(
            "ignoreAlarms and irreversible: cannot be used together, because ignoreAlarms is only "
            "for rollbacks and an irreversible deployment cannot be rolled back"
        )


def _only_to_go_back(value: Mapping[str, Any], key: str, duty: str) -> None:
    """Allow a key that disables a safeguard only in an operator's rollback to a revision that has
    served: not for a new revision, and not on a schedule."""
    if not _flag(value, key):
        return
    if "taskDefinition" not in value:
        raise InvalidRequest(
            f"{key}: only allowed when rolling back to a previously deployed revision; set "
            f"taskDefinition (for example, to previous), or omit {key}"
        )
    if other := _find_image_key(value):
        raise InvalidRequest(
            f"{key} and {other}: cannot be used together, because changing the image creates a "
            "revision that has never been deployed"
        )
    if value.get("whenBusy") == SKIP:
        raise InvalidRequest(
            f"{key} and whenBusy skip: cannot be used together, because skip is for unattended "
            f"scheduled runs, and {key} requires an operator to {duty}"
        )


def _flag(value: Mapping[str, Any], key: str, *, default: bool = False) -> bool:
    flag = value.get(key, default)
    if not isinstance(flag, bool):
        raise InvalidRequest(f"{key}: expected true or false, not {_kind(flag)}")
    return flag


def _approval(given: Any, usual: tuple[str, ...]) -> tuple[str, ...]:
    """Read the approvals. ``True`` means the configured ones, or else the one before the
    traffic."""
    if isinstance(given, bool):
        given = list(usual or [BEFORE_TRAFFIC]) if given else []
    if not isinstance(given, list) or any(each not in APPROVALS for each in given):
        fix = f"use true, false, or a list containing {' and/or '.join(APPROVALS)}"
        raise _bad("approval", str(given), fix)
    return tuple(each for each in APPROVALS if each in given)


def _bad(key: str, seen: str, fix: str) -> InvalidRequest:
    return InvalidRequest(f"{key}: {seen[:120]!r} is not valid; {fix}")


def _kind(value: Any) -> str:
    names = {dict: "an object", list: "a list", str: "text", bool: "a boolean"}
    if value is None:
        return "null"
    return names.get(type(value), "a number")

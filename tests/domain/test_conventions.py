"""Tests the conventions for all enums and dataclasses in the domain, guard and use cases."""

import dataclasses
import importlib
from collections.abc import Iterator
from enum import Enum
from typing import Any

from quorumshift.domain.messages.failure import STATUS
from quorumshift.domain.messages.headlines import Event
from quorumshift.domain.rules import ReplacementReason, Rule
from tests.source_files import HAS_GUARD, list_product_modules

PACKAGES = (
    *("quorumshift.domain", "quorumshift.usecases", "tasks"),
    *("quorumshift_guard.decisions", "quorumshift_guard.model", "quorumshift_guard.tasks"),
)


def _find_classes() -> Iterator[type]:
    for name in list_product_modules(*PACKAGES):
        members = vars(importlib.import_module(name)).values()
        yield from (cls for cls in members if isinstance(cls, type) and cls.__module__ == name)


CLASSES = list(_find_classes())
NEVER_STORED = (
    "quorumshift.domain.cluster.abilities",
    *(f"quorumshift_guard.model.{name}" for name in ("actions", "loop_context", "duty_result")),
    *(f"quorumshift_guard.decisions.{name}" for name in ("endings", "routines", "rules")),
)
"""Modules whose types last for only one invocation, so no stored document depends on them."""
STORED = [cls for cls in CLASSES if cls.__module__ not in NEVER_STORED]
ENUMS = [cls for cls in STORED if issubclass(cls, Enum)]
DATACLASSES: list[Any] = [cls for cls in CLASSES if dataclasses.is_dataclass(cls)]

IRREGULAR_ENUM_VALUES = {
    "EndedBy.NOTHING": "",
    "MeasuredVersion.UNKNOWN": "",
    "RaftRole.NON_MEMBER": "outside",
    "IterationDecision.SUPERSEDED": "overtaken",
    "PeriodicAction.LOCK_QUORUM": "hold",
    "PeriodicAction.RELEASE": "letGo",
    "PeriodicAction.REVERSE_HANDOVER": "handBack",
    "RollbackDecision.REVERSE_HANDOVER": "handBack",
}
"""Values that differ from their names, because the API returns nothing or a release stored them."""


def test_stored_enum_values_are_derived_from_their_names() -> None:
    """State machines compare against these values, and earlier releases' documents contain them."""
    for cls in ENUMS:
        for member in cls:
            first, *rest = member.name.lower().split("_")
            code = first + "".join(word.capitalize() for word in rest)
            if cls in (
                Rule,
                ReplacementReason,
                Event,
            ):  # people read these names, as in `one-at-a-time`
                code = "-".join((first, *rest))
            label = f"{cls.__name__}.{member.name}"
            assert member.value == IRREGULAR_ENUM_VALUES.get(label, code), label


ALLOWED_NON_EMPTY_DEFAULTS: dict[str, Any] = {
    "CommandStep.status": "pending",  # no step counts as passed
    "Capabilities.membership_list": True,
    "Capabilities.newer_may_lead": True,
    "CaughtError.name": "Unknown",
    "Failure.command": STATUS,
    "LimitedContract.lacks": ("member removal", "leadership transfer"),
    "LimitedContract.name": "a contract",
    "LimitedContract.page": "docs/blue-green/handover.md",
    "Plan.cover": "quorum",
    "Policy.reconcile": True,
    "Policy.voters": "all",
    "Problem.locks_green": True,
    "MemberStatus.capabilities": "full",
    "ScheduledSnapshots.logs_every_write": True,  # a use case's setting, which is never stored
    "Request.when_busy": "fail",
    "Verification.decision": "proceed",  # earlier releases stored no other verdict
    "VersionNames.new": "the new version",
    "VersionNames.old": "the previous version",
    # The periodic reconciler assumes that an execution tracks the deployment, unless it saw none.
    "PeriodicObservation.followed": True,
}
if HAS_GUARD:
    ALLOWED_NON_EMPTY_DEFAULTS |= {
        "Move.pending": True,  # the repair loop continues unless it saw that nothing is left
        "PollState.phase": "replacing",
        "DeploymentRecord.status": "running",
        "ServiceTasks.may_retire": True,
    }


def _list_defaults(cls: Any) -> Iterator[tuple[str, Any]]:
    for field in dataclasses.fields(cls):
        if field.default is not dataclasses.MISSING:
            yield f"{cls.__name__}.{field.name}", field.default
        elif field.default_factory is not dataclasses.MISSING:
            yield f"{cls.__name__}.{field.name}", field.default_factory()


def _is_empty(value: Any) -> bool:
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return all(_is_empty(getattr(value, field.name)) for field in dataclasses.fields(value))
    return not value


def _is_number(value: Any) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool)


def test_stored_field_defaults_are_empty_numeric_or_explicitly_allowed() -> None:
    """A document can lack a field because an earlier release wrote it, or because nothing was
    observed, so the default must not claim anything. Deliberate exceptions are listed above. The
    defaults of ``quorumshift.toml`` are deliberate too, and are listed in its documentation."""
    told = {}
    for value in filter(dataclasses.is_dataclass, STORED):
        for name, default in _list_defaults(value):
            if dataclasses.is_dataclass(default) and name not in ALLOWED_NON_EMPTY_DEFAULTS:
                assert _find_non_empty_fields(default) <= ALLOWED_NON_EMPTY_DEFAULTS.keys(), name
            elif not _is_empty(default) and not _is_number(default):
                told[name] = default
    assert told == ALLOWED_NON_EMPTY_DEFAULTS


def _find_non_empty_fields(value: Any) -> set[str]:
    field_names = set()
    for field in dataclasses.fields(value):
        part = getattr(value, field.name)
        if dataclasses.is_dataclass(part):
            field_names |= _find_non_empty_fields(part)
        elif part and not _is_number(part):
            field_names.add(f"{type(value).__name__}.{field.name}")
    return field_names


def test_domain_and_guard_dataclasses_are_frozen() -> None:
    for value in DATACLASSES:
        if value.__module__.startswith(("quorumshift.domain", "quorumshift_guard")):
            assert value.__dataclass_params__.frozen, value.__name__

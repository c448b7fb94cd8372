"""What holds for every value of the domain and of the use cases, whichever module it is in."""

from __future__ import annotations

import dataclasses
import importlib
import pkgutil
from collections.abc import Iterator
from enum import Enum
from typing import Any

import quorumshift.domain
import quorumshift.guard.decisions
import quorumshift.guard.model
import quorumshift.usecases
import tasks
from quorumshift.domain.messages.failure import STATUS
from quorumshift.domain.messages.headlines import Event
from quorumshift.domain.rules import ReplacementReason, Rule


def _classes() -> Iterator[type]:
    for package in (
        quorumshift.domain,
        quorumshift.guard.decisions,
        quorumshift.guard.model,
        quorumshift.usecases,
        tasks,
    ):
        for found in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            module = importlib.import_module(found.name)
            yield from (
                each
                for each in vars(module).values()
                if isinstance(each, type) and each.__module__ == found.name
            )


CLASSES = list(_classes())
NEVER_STORED = (
    *(f"quorumshift.guard.model.{name}" for name in ("actions", "loop_context", "duty_result")),
    *(f"quorumshift.guard.decisions.{name}" for name in ("endings", "routines", "rules")),
)
"""Their types live for one invocation, so no document has their codes or lacks their fields."""
STORED = [each for each in CLASSES if each.__module__ not in NEVER_STORED]
ENUMS = [each for each in STORED if issubclass(each, Enum)]
VALUES: list[Any] = [each for each in CLASSES if dataclasses.is_dataclass(each)]

OTHER_CODES = {
    "EndedBy.NOTHING": "",
    "RaftRole.NON_MEMBER": "outside",
    "IterationDecision.SUPERSEDED": "overtaken",
    "PeriodicAction.LOCK_QUORUM": "hold",
    "PeriodicAction.RELEASE": "letGo",
    "PeriodicAction.REVERSE_HANDOVER": "handBack",
    "RollbackDecision.REVERSE_HANDOVER": "handBack",
}
"""A code that is not its name, because the API says nothing there, or a release stored it."""


def test_a_code_is_its_name_in_camel_case() -> None:
    """State machines compare with codes, and documents of earlier releases hold them."""
    for each in ENUMS:
        for member in each:
            first, *rest = member.name.lower().split("_")
            code = first + "".join(word.capitalize() for word in rest)
            if each in (
                Rule,
                ReplacementReason,
                Event,
            ):  # people read these names, as in `one-at-a-time`
                code = "-".join((first, *rest))
            label = f"{each.__name__}.{member.name}"
            assert member.value == OTHER_CODES.get(label, code), label


SAYS_SOMETHING: dict[str, Any] = {
    "CommandStep.status": "pending",  # no step counts as passed
    "Capabilities.membership_list": True,
    "Capabilities.newer_may_lead": True,
    "CaughtError.name": "Unknown",
    "Failure.command": STATUS,
    "LimitedContract.lacks": ("member removal", "leadership transfer"),
    "LimitedContract.name": "a contract",
    "LimitedContract.page": "docs/blue-green/handover.md",
    "Move.pending": True,  # the repair loop goes on unless it saw that nothing is left
    "Plan.cover": "quorum",
    "PollState.phase": "replacing",
    "Policy.reconcile": True,
    "Policy.voters": "all",
    "Problem.locks_green": True,
    "DeploymentRecord.status": "running",
    "MemberStatus.capabilities": "full",
    "ServiceTasks.may_retire": True,
    "Request.when_busy": "fail",
    "Verification.decision": "proceed",  # earlier releases stored no other verdict
    "VersionNames.new": "the new version",
    "VersionNames.old": "the previous version",
    # The keeper looks after a deployment unless it was seen that somebody else does, or need not.
    "PeriodicObservation.followed": True,
}


def _defaults(value: Any) -> Iterator[tuple[str, Any]]:
    for field in dataclasses.fields(value):
        if field.default is not dataclasses.MISSING:
            yield f"{value.__name__}.{field.name}", field.default
        elif field.default_factory is not dataclasses.MISSING:
            yield f"{value.__name__}.{field.name}", field.default_factory()


def _is_nothing(value: Any) -> bool:
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return all(_is_nothing(getattr(value, field.name)) for field in dataclasses.fields(value))
    return not value


def _is_number(value: Any) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool)


def test_what_was_not_told_is_nothing() -> None:
    """A document that lacks a field, because it is of an earlier release or nothing was seen, must
    not claim anything; the defaults that do are choices, and stand in a table, but for numbers. The
    defaults of ``quorumshift.toml`` are choices too, and stand in its documentation."""
    told = {}
    for value in filter(dataclasses.is_dataclass, STORED):
        for name, default in _defaults(value):
            if dataclasses.is_dataclass(default) and name not in SAYS_SOMETHING:
                assert _parts_that_say_something(default) <= SAYS_SOMETHING.keys(), name
            elif not _is_nothing(default) and not _is_number(default):
                told[name] = default
    assert told == SAYS_SOMETHING


def _parts_that_say_something(value: Any) -> set[str]:
    found = set()
    for field in dataclasses.fields(value):
        part = getattr(value, field.name)
        if dataclasses.is_dataclass(part):
            found |= _parts_that_say_something(part)
        elif part and not _is_number(part):
            found.add(f"{type(value).__name__}.{field.name}")
    return found


def test_a_value_of_the_domain_is_never_changed() -> None:
    for value in VALUES:
        if value.__module__.startswith(("quorumshift.domain", "quorumshift.guard")):
            assert value.__dataclass_params__.frozen, value.__name__

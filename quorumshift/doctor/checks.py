"""Defines a check, its result, and the facts that it judges."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING, Generic, TypeVar

if TYPE_CHECKING:
    from quorumshift.doctor.expected import Expected
    from quorumshift.doctor.queries import Facts

T = TypeVar("T")
Paste = tuple[tuple[str, ...], tuple[str, ...]]
"""A fix as commands, and as lines of Terraform."""

NOT_YET = "not provisioned yet: run `quorumshift install` or `cdk deploy`"
WARNING = "WARNING: "
"""Begins a SKIP that the operator must check instead."""
REDEPLOY = "update the stacks with `quorumshift install` or `cdk deploy`"
REDEPLOY_OWN_APP = "redeploy the stack with `cdk deploy`"


NOT_INSTALLED = "not installed yet: run `quorumshift install`"
NOT_CREATED = "not created yet: the next stack update adds the missing resources"
DEFERRED = (NOT_YET, NOT_INSTALLED, NOT_CREATED)
"""The reasons for a SKIP that only waits for a stack to be created or updated."""
NOT_APPLICABLE = "not applicable: "
"""Begins a SKIP that has nothing to check in this configuration."""


class CheckState(StrEnum):
    """The result of a check.

    ``OK``: nothing is wrong.
    ``SKIP``: it could not be checked, or there is nothing to check yet.
    ``FAIL``: something is wrong.
    """

    OK = "ok"
    SKIP = "skip"
    FAIL = "ng"


@dataclass(frozen=True, slots=True)
class Check:
    """The result of one check.

    ``name``: what was checked.
    ``state``: the result.
    ``seen``: what was found; for a SKIP, why it was not checked.
    ``fix``: what to do; only for a FAIL.
    ``commands``: lines for a shell that do it, if that is all it takes.
    ``terraform``: the same for Terraform's code, which would otherwise undo it.
    ``containers``: container definitions to add to the task definition, each as JSON.
    ``configuration``: lines to paste into ``quorumshift.toml``.
    """

    name: str
    state: CheckState
    seen: str
    fix: str = ""
    commands: tuple[str, ...] = ()
    terraform: tuple[str, ...] = ()
    containers: tuple[str, ...] = ()
    configuration: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Group:
    """The checks of one subject."""

    name: str
    checks: tuple[Check, ...]

    @property
    def state(self) -> CheckState:
        """FAIL if one check is FAIL, else OK if one is OK, else SKIP."""
        states = {check.state for check in self.checks}
        return next(
            (one for one in (CheckState.FAIL, CheckState.OK) if one in states), CheckState.SKIP
        )


class Unknown(Exception):
    """Raised by a query that cannot find the answer. The message says why."""


@dataclass(frozen=True, slots=True)
class QueryResult(Generic[T]):
    """The answer to one query: a ``value``; no value, because the resource does not exist; or
    ``unknown``, which says why there is no answer."""

    value: T | None = None
    unknown: str = ""

    @property
    def absent(self) -> bool:
        """Whether the resource does not exist."""
        return self.value is None and not self.unknown

    @property
    def required(self) -> T:
        """The value. Raises ``ValueError`` if there is none."""
        if self.value is None:
            raise ValueError(self.unknown or "the resource does not exist")
        return self.value

    def unwrap(self) -> T | None:
        """Return the value, or ``None`` if it is absent. Raises :class:`Unknown`."""
        if self.unknown:
            raise Unknown(self.unknown)
        return self.value


@dataclass(frozen=True, slots=True)
class PendingStacks:
    """Explains why the resources of each stack need not exist yet. A reason is empty once one
    resource of its stack exists, because then all of them must."""

    service: str
    deployment: str
    upgrades: bool = False
    """``install`` is replacing another release, which may have other functions and machines."""


class Checklist:
    """Collects the checks of one group. ``redeploy``: the advice for updating the stack."""

    def __init__(self, group: str, redeploy: str = REDEPLOY) -> None:
        self.redeploy = redeploy
        self._group = group
        self._checks: list[Check] = []

    def ok(self, name: str, seen: str) -> None:
        """Add an OK."""
        self._checks.append(Check(name, CheckState.OK, seen))

    def fail(
        self,
        name: str,
        seen: str,
        fix: str,
        paste: Paste = ((), ()),
        configuration: tuple[str, ...] = (),
    ) -> None:
        """Add a FAIL."""
        self._checks.append(
            Check(name, CheckState.FAIL, seen, fix, *paste, configuration=configuration)
        )

    def skip(self, why: str, *names: str) -> None:
        """Add a SKIP for each of these names."""
        self._checks += [Check(name, CheckState.SKIP, why) for name in names]

    def not_applicable(self, why: str, *names: str) -> None:
        """Add SKIPs that the default report only counts."""
        self.skip(NOT_APPLICABLE + why, *names)

    def warn(self, name: str, seen: str, fix: str, containers: tuple[str, ...] = ()) -> None:
        """Add a SKIP that the operator should read: it may be wrong, or it is only advice."""
        text = f"{WARNING}{seen}; {fix}"
        self._checks.append(Check(name, CheckState.SKIP, text, containers=containers))

    def require(self, holds: bool, name: str, seen: str, fix: str) -> None:
        """Add an OK if ``holds``, else a FAIL."""
        if holds:
            self.ok(name, seen)
        else:
            self.fail(name, seen, fix)

    def advise(self, holds: bool, name: str, seen: str, fix: str, *, lenient: bool) -> None:
        """Like :meth:`require`, for what neither stops a guard nor costs the quorum. ``lenient``:
        the service is only guarded, so it is a warning."""
        if lenient and not holds:
            self.warn(name, seen, fix)
        else:
            self.require(holds, name, seen, fix)

    def value(
        self, fact: QueryResult[T], name: str, missing: str, fix: str, not_yet: str = ""
    ) -> T | None:
        """Return the fact's value. If it has none, add a FAIL that says ``missing``, or a SKIP.

        ``not_yet``: why the resource need not exist yet; then its absence is a SKIP too.
        """
        if fact.unknown or (fact.absent and not_yet):
            self.skip(fact.unknown or not_yet, name)
        elif fact.absent:
            self.fail(name, missing, fix)
        return fact.value

    def group(self) -> Group:
        """Return the checks that were added."""
        return Group(self._group, tuple(self._checks))


Judge = Callable[["Checklist", "Expected", "Facts", PendingStacks], None]


@dataclass(frozen=True, slots=True)
class GroupCheck:
    """A pure function that adds results to one group."""

    group: str
    judge: Judge


def check(group: str) -> Callable[[Judge], GroupCheck]:
    """Register a function that adds results to a group of ``diagnose.GROUPS``."""
    return lambda judge: GroupCheck(group, judge)


def because(what: str) -> str:
    """Word the reason for a SKIP that follows from something else."""
    return f"because {what}"


def join_sorted(items: Iterable[str]) -> str:
    """Join the items as ``a, b, c``: sorted, each once."""
    return ", ".join(sorted(set(items)))


def numbers(items: Iterable[int]) -> str:
    """Join the numbers in ascending order."""
    return ", ".join(map(str, sorted(items)))

"""The results of ``quorumshift doctor``, and the facts that they are based on."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum
from typing import Generic, TypeVar

T = TypeVar("T")


class CheckState(StrEnum):
    """The result of a check.

    ``OK``: nothing is wrong.
    ``SKIP``: it could not be checked, or there is nothing to check yet.
    ``NG``: something is wrong.
    """

    OK = "ok"
    SKIP = "skip"
    NG = "ng"


@dataclass(frozen=True, slots=True)
class Check:
    """One check.

    ``name``: what was checked.
    ``state``: the result.
    ``seen``: what was found; for a SKIP, why it was not checked.
    ``fix``: what to do; only for an NG.
    """

    name: str
    state: CheckState
    seen: str
    fix: str = ""


@dataclass(frozen=True, slots=True)
class Group:
    """The checks of one subject."""

    name: str
    checks: tuple[Check, ...]

    @property
    def state(self) -> CheckState:
        """NG if one check is NG, else OK if one is OK, else SKIP."""
        states = {check.state for check in self.checks}
        return next(
            (one for one in (CheckState.NG, CheckState.OK) if one in states), CheckState.SKIP
        )


@dataclass(frozen=True, slots=True)
class Fact(Generic[T]):
    """The answer to one question about the account.

    There are three kinds: a ``value``; no value, because the thing does not exist; or ``unknown``,
    a sentence that says why nobody can tell.
    """

    value: T | None = None
    unknown: str = ""

    @property
    def absent(self) -> bool:
        """Whether the thing does not exist."""
        return self.value is None and not self.unknown

    @property
    def there(self) -> T:
        """The value. Raises ``ValueError`` if there is none."""
        if self.value is None:
            raise ValueError(self.unknown or "there is no such thing")
        return self.value


class Checklist:
    """Collects the checks of one group."""

    def __init__(self, group: str) -> None:
        self._group = group
        self._checks: list[Check] = []

    def ok(self, name: str, seen: str) -> None:
        """Add an OK."""
        self._checks.append(Check(name, CheckState.OK, seen))

    def ng(self, name: str, seen: str, fix: str) -> None:
        """Add an NG."""
        self._checks.append(Check(name, CheckState.NG, seen, fix))

    def skip(self, why: str, *names: str) -> None:
        """Add a SKIP for each of these names."""
        self._checks += [Check(name, CheckState.SKIP, why) for name in names]

    def require(self, holds: bool, name: str, seen: str, fix: str) -> None:
        """Add an OK if ``holds``, else an NG."""
        if holds:
            self.ok(name, seen)
        else:
            self.ng(name, seen, fix)

    def value(
        self, fact: Fact[T], name: str, missing: str, fix: str, not_yet: str = ""
    ) -> T | None:
        """The fact's value. If it has none, add an NG that says ``missing``, or a SKIP.

        ``not_yet``: why the thing need not exist yet; then its absence is a SKIP too.
        """
        if fact.unknown or (fact.absent and not_yet):
            self.skip(fact.unknown or not_yet, name)
        elif fact.absent:
            self.ng(name, missing, fix)
        return fact.value

    def group(self) -> Group:
        """All checks so far."""
        return Group(self._group, tuple(self._checks))


def because(what: str) -> str:
    """The reason for a SKIP when a check needs something else first."""
    return f"because {what}"


def listed(items: Iterable[str]) -> str:
    """``a, b, c``, sorted, each once."""
    return ", ".join(sorted(set(items)))

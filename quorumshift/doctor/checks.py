"""Defines the ``@check`` decorator, the results of queries and checks, and the checklist that
collects them.

A *query* reads something from AWS, and its result is called a *fact*. A *check* evaluates facts,
and reports OK, FAIL or SKIP. A warning is a SKIP whose text starts with ``WARNING``.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING

from quorumshift.domain.deleted_resources import RECREATE

if TYPE_CHECKING:
    from quorumshift.doctor.expected import Expected
    from quorumshift.doctor.queries import Facts

FixSnippet = tuple[tuple[str, ...], tuple[str, ...]]
"""A fix that the operator can paste, as (shell commands, lines of Terraform)."""
Resource = tuple[str, str]
"""A resource's CloudFormation type, and its name."""

NOT_YET = "not provisioned yet: run `quorumshift install` or `cdk deploy`"
WARNING = "WARNING: "
"""The prefix that marks a SKIP as a warning, which the operator should look into."""
REDEPLOY = "update the stacks with `quorumshift install` or `cdk deploy`"
REDEPLOY_OWN_APP = "redeploy the stack with `cdk deploy`"


NOT_INSTALLED = "not installed yet: run `quorumshift install`"
NOT_CREATED = "not created yet: the next stack update adds the missing resources"
CREATED_BY_INSTALL = "not created yet: `quorumshift install` creates it, but `cdk deploy` doesn't"
DEFERRED_REASONS = (NOT_YET, NOT_INSTALLED, NOT_CREATED)
"""The reasons for a SKIP that only waits for a stack to be created or updated."""
NOT_APPLICABLE = "not applicable: "
"""The prefix that marks a SKIP as having nothing to check in this configuration."""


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
    ``seen``: what the check found, or why it was skipped.
    ``fix``: how to fix the problem. Only a FAIL has a fix.
    ``commands``: shell commands that apply the fix, if nothing else is needed.
    ``terraform``: the same fix as Terraform code, since Terraform would undo the commands.
    ``containers``: container definitions to add to the task definition, each as JSON.
    ``configuration``: lines to paste into ``quorumshift.toml``.
    ``log``: lines from the tasks' logs that may explain the failure.
    """

    name: str
    state: CheckState
    seen: str
    fix: str = ""
    commands: tuple[str, ...] = ()
    terraform: tuple[str, ...] = ()
    containers: tuple[str, ...] = ()
    configuration: tuple[str, ...] = ()
    log: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Group:
    """The results that the report lists under one heading, such as ``network``."""

    name: str
    checks: tuple[Check, ...]

    @property
    def state(self) -> CheckState:
        """FAIL if any check failed, otherwise OK if any check passed, otherwise SKIP."""
        states = {check.state for check in self.checks}
        if CheckState.FAIL in states:
            return CheckState.FAIL
        return CheckState.OK if CheckState.OK in states else CheckState.SKIP


class Unknown(Exception):
    """Raised by a query that cannot find the answer. The message says why."""


@dataclass(frozen=True, slots=True)
class QueryResult[T]:
    """The result of one query.

    ``value``: what was read, or ``None`` if the resource doesn't exist or the query failed.
    ``unknown``: why the query failed, or an empty string if it didn't.
    """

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
        """Return the value, or ``None`` if the resource doesn't exist. Raises :class:`Unknown` if
        the query failed."""
        if self.unknown:
            raise Unknown(self.unknown)
        return self.value


@dataclass(frozen=True, slots=True)
class PendingStacks:
    """Records which CloudFormation stacks haven't been created, so that checks skip their resources
    instead of failing.

    ``service`` and ``deployment`` hold the reason to skip each stack's resources. A reason is empty
    once any resource of that stack exists, because then all of them must.
    """

    service: str
    deployment: str
    upgrades: bool = False
    """Whether ``install`` is replacing another release, whose Lambda functions and state machines
    may differ."""


class Checklist:
    """Collects the results of one group's checks.

    A result has the check's ``name``, a ``finding`` that describes what was observed, and possibly
    a ``fix``. ``redeploy`` is the advice on how to update the stack, for use in fixes.
    ``missing`` collects the resources that have been reported as not found. All groups share it.
    """

    def __init__(
        self, group: str, redeploy: str = REDEPLOY, missing: set[Resource] | None = None
    ) -> None:
        self.redeploy = redeploy
        self.missing = set() if missing is None else missing
        self._group = group
        self._checks: list[Check] = []

    def advise_if_missing(self, if_deleted: str = RECREATE) -> str:
        """Return the fix for a stack's missing resource. A stack update adds a resource that is new
        in the configuration, but doesn't recreate one that was deleted."""
        return f"if it was deleted, {if_deleted}. If the stacks never had it, {self.redeploy}"

    def ok(self, name: str, finding: str) -> None:
        self._checks.append(Check(name, CheckState.OK, finding))

    def fail(
        self,
        name: str,
        finding: str,
        fix: str,
        snippet: FixSnippet = ((), ()),
        configuration: tuple[str, ...] = (),
        log: tuple[str, ...] = (),
    ) -> None:
        """Add a FAIL. ``configuration`` holds lines to paste into ``quorumshift.toml``."""
        self._checks.append(
            Check(
                name, CheckState.FAIL, finding, fix, *snippet, configuration=configuration, log=log
            )
        )

    def skip(self, reason: str, *names: str) -> None:
        """Add a SKIP for each of these names."""
        self._checks += [Check(name, CheckState.SKIP, reason) for name in names]

    def not_applicable(self, reason: str, *names: str) -> None:
        """Skip checks that don't apply to this configuration. The default report counts them
        without listing them."""
        self.skip(NOT_APPLICABLE + reason, *names)

    def warn(self, name: str, finding: str, fix: str, containers: tuple[str, ...] = ()) -> None:
        """Add a warning, for a finding that is uncertain or only advisory. ``containers`` holds
        container definitions to paste, as JSON."""
        text = f"{WARNING}{finding}; {fix}"
        self._checks.append(Check(name, CheckState.SKIP, text, containers=containers))

    def require(self, passed: bool, name: str, finding: str, fix: str) -> None:
        """Add an OK if ``passed``, and a FAIL otherwise."""
        if passed:
            self.ok(name, finding)
        else:
            self.fail(name, finding, fix)

    def require_or_warn(
        self, passed: bool, name: str, finding: str, fix: str, *, lenient: bool
    ) -> None:
        """Add an OK if ``passed``. Otherwise, add a warning if ``lenient``, or else a FAIL.

        Use this for problems that neither stop a guard nor endanger the quorum. Callers are
        typically lenient if quorumshift only guards the service, and its owner deploys it.
        """
        if lenient and not passed:
            self.warn(name, finding, fix)
        else:
            self.require(passed, name, finding, fix)

    def require_value[T](
        self,
        fact: QueryResult[T],
        name: str,
        missing_message: str,
        fix: str,
        pending_reason: str = "",
        resource: Resource | None = None,
    ) -> T | None:
        """Return the query's value, or record why there is none and return ``None``.

        A failed query adds a SKIP. A missing resource adds a FAIL, or a SKIP if ``pending_reason``
        explains why the resource need not exist yet.
        """
        if fact.unknown or (fact.absent and pending_reason):
            self.skip(fact.unknown or pending_reason, name)
        elif fact.absent:
            self.fail(name, missing_message, fix)
            if resource:
                self.missing.add(resource)
        return fact.value

    def group(self) -> Group:
        """Return the results so far as a group."""
        return Group(self._group, tuple(self._checks))


CheckFunction = Callable[["Checklist", "Expected", "Facts", PendingStacks], None]


@dataclass(frozen=True, slots=True)
class GroupCheck:
    """A pure function that adds results to one group."""

    group: str
    run: CheckFunction


def check(group: str) -> Callable[[CheckFunction], GroupCheck]:
    """Mark a function as a check whose results belong to ``group``, one of ``diagnose.GROUPS``."""
    return lambda function: GroupCheck(group, function)


def because(cause: str) -> str:
    """Format the reason for skipping a check whose prerequisite isn't met."""
    return f"because {cause}"


def join_sorted(items: Iterable[str]) -> str:
    """Join the items as ``a, b, c``: sorted, each once."""
    return ", ".join(sorted(set(items)))


def join_numbers(items: Iterable[int]) -> str:
    """Join the numbers in ascending order."""
    return ", ".join(map(str, sorted(items)))

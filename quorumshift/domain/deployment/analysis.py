"""Canary analysis: compares green's metrics with blue's, minute by minute.

Metrics arrive minutes late, so they cannot be read at the moment of a traffic step. Each poll
judges what has arrived by then. The votes move only after a pass with all users on green, and
missing data never passes.

A condition has Python's syntax, so Python's parser reads it. Nothing is ever executed.

An alarm could not do this: it does not know which target group is green, and passes for ever on a
misspelt metric.
"""

from __future__ import annotations

import ast
import operator
import re
import shlex
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace

from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.checks import LATE_MINUTES, Answer, green_percent
from quorumshift.domain.deployment.progress import Deployment, HookResult, StageStatus, given_at

BALANCER = "AWS/ApplicationELB"
PERCENT = "percent"
"""The variable that holds green's share of the traffic in a condition."""
PLACEHOLDERS = ("{targetGroup}", "{loadBalancer}", "{revision}")
"""The placeholders that the value of a dimension may contain."""
_OF_A_GROUP = ("TargetGroup={targetGroup}", "LoadBalancer={loadBalancer}")
_STATISTIC = re.compile(r"Average|Sum|Minimum|Maximum|SampleCount|(p|tm)\d{1,2}(\.\d+)?")
_SIGNS: Mapping[type[ast.AST], Callable[[float, float], float]] = {
    ast.Add: operator.add,
    ast.Sub: operator.sub,
    ast.Mult: operator.mul,
    ast.Div: operator.truediv,
    ast.Lt: operator.lt,
    ast.LtE: operator.le,
    ast.Gt: operator.gt,
    ast.GtE: operator.ge,
}
Values = Mapping[str, float]
"""``green.time`` → its value in one minute. A metric without data is missing."""


@dataclass(frozen=True, slots=True)
class Metric:
    """One statistic of one metric of CloudWatch.

    ``namespace``, ``name``, ``statistic``: as CloudWatch names them.
    ``dimensions``: name → value.
    """

    namespace: str
    name: str
    statistic: str
    dimensions: dict[str, str]

    def of(self, colour: tuple[str, ...]) -> Metric:
        """Return the metric of one colour, given as the values of ``PLACEHOLDERS``."""
        filled = self.dimensions
        for placeholder, value in zip(PLACEHOLDERS, colour, strict=True):
            filled = {name: text.replace(placeholder, value) for name, text in filled.items()}
        return replace(self, dimensions=filled)


def parse_metric(text: str) -> Metric:
    """Read ``NAMESPACE NAME STATISTIC [DIMENSION=VALUE …]``. Raises ``ValueError`` that says what
    to write."""
    words = shlex.split(text)
    if len(words) < 3:
        raise ValueError(
            f'expected a namespace, metric name and statistic, such as "{BALANCER} RequestCount '
            'Sum"'
        )
    namespace, name, statistic, *pairs = words
    if not _STATISTIC.fullmatch(statistic):
        known = "Average, Sum, Minimum, Maximum, SampleCount, p99 or tm99"
        raise ValueError(f"{statistic} is not a valid statistic; use one such as {known}")
    dimensions = {}
    for pair in pairs or (_OF_A_GROUP if namespace == BALANCER else ()):
        dimension, _, value = pair.partition("=")
        if not dimension or not value:
            raise ValueError(f"{pair} is not a valid dimension; use NAME=VALUE")
        if set(re.findall(r"\{.*?\}", value)) - set(PLACEHOLDERS):
            raise ValueError(f"{value} can only use the placeholders {', '.join(PLACEHOLDERS)}")
        dimensions[dimension] = value
    return Metric(namespace, name, statistic, dimensions)


class Condition:
    """A comparison such as ``green.time <= 1.5 * blue.time``. ``names``: the metrics in it, with
    their colours, sorted."""

    def __init__(self, text: str) -> None:
        """Parse the condition. Raises ``ValueError`` with the expected syntax."""
        try:
            self._tree = ast.parse(text.strip(), mode="eval").body
        except SyntaxError as error:
            raise ValueError(error.msg) from None
        self.holds({})  # raises for unknown syntax
        nodes = ast.walk(self._tree)
        self.names = sorted({ast.unparse(one) for one in nodes if isinstance(one, ast.Attribute)})
        if not isinstance(self._tree, ast.Compare) or not any(map(is_green, self.names)):
            raise ValueError(
                'expected a comparison that uses a green metric, such as "green.time <= 1.5 * '
                'blue.time"'
            )
        if filled := {name.split(".")[0] for name in self.names} - _needed(self._tree):
            colour = min(filled)
            raise ValueError(
                f"use at least one {colour} metric outside FILL, such as the request count. "
                "Otherwise a minute with no data looks the same as a minute with no errors"
            )

    def holds(self, values: Values) -> bool | None:
        """Evaluate the condition. Returns ``None`` if a value is missing, or on a division by
        zero."""
        found = _value(self._tree, values)
        return None if found is None else bool(found)


def is_green(name: str) -> bool:
    """Whether one of ``Condition.names`` is a metric of green."""
    return name.startswith("green.")


def _needed(node: ast.AST) -> set[str]:
    """Return the colours that have a metric outside ``FILL``."""
    match node:
        case ast.Attribute(value=ast.Name(id=colour)):
            return {colour}
        case ast.Call(func=ast.Name(id="FILL")):
            return set()
    return {colour for part in ast.iter_child_nodes(node) for colour in _needed(part)}


def _value(node: ast.expr, values: Values) -> float | None:
    """Evaluate a node without short-circuiting, so that one call validates every part."""
    match node:
        case ast.Constant(value=int() | float() as number):
            return number
        case ast.Name(id=name) if name == PERCENT:
            return values.get(name)
        case ast.Attribute(value=ast.Name(id="green" | "blue" as colour), attr=name):
            return values.get(f"{colour}.{name}")
        case ast.BinOp(left, sign, right) | ast.Compare(left, [sign], [right]) if (
            type(sign) in _SIGNS
        ):
            one, other = _value(left, values), _value(right, values)
            if one is None or other is None or (isinstance(sign, ast.Div) and other == 0):
                return None
            return _SIGNS[type(sign)](one, other)
        case ast.Call(ast.Name(id="FILL"), [_, _] as parts, []):
            found, otherwise = (_value(part, values) for part in parts)
            return otherwise if found is None else found
        case ast.Call(ast.Name(id="IF"), [_, _, _] as parts, []):
            asked, then, otherwise = (_value(part, values) for part in parts)
            return None if asked is None else then if asked else otherwise
    raise ValueError(
        f"{ast.unparse(node)} is not supported; use green.NAME, blue.NAME, {PERCENT}, numbers, + - "
        "* / < <= > >=, FILL(a, b) and IF(a, b, c)"
    )


METRICS = "Metrics"
"""The name under which the analysis is recorded among the hook results."""
BASELINE_SECONDS = 900
"""How far back to search for the last minute in which blue had all traffic."""
_ALL = 100.0
Series = Mapping[str, Mapping[float, float]]
"""``green.time`` → when a minute began, in epoch seconds → its value."""


@dataclass(frozen=True, slots=True)
class Comparison:
    """One metric check of ``[[checks]]``.

    ``name``: shown to the operator.
    ``holds``: a ``Condition``.
    ``minutes``: how many consecutive minutes decide it.
    """

    name: str
    holds: str
    minutes: int


@dataclass(frozen=True, slots=True)
class Share:
    """One step of the traffic shift.

    ``percent``: green's share of the traffic.
    ``at``, ``until``: when it was first and last observed, in epoch seconds.
    ``waited``: the seconds that the state machine had waited when it was first observed.
    """

    percent: float
    at: float
    until: float
    waited: int


@dataclass(frozen=True, slots=True)
class LastGood:
    """The latest run of passing minutes of a check.

    ``minute``: the last minute of the run.
    ``waited``: the seconds that the state machine had waited when it was first observed.
    """

    minute: float
    waited: int


@dataclass(frozen=True, slots=True)
class Analysis:
    """The state that the analysis carries from one poll to the next.

    ``alone``: when blue was last observed with all traffic, in epoch seconds.
    ``shares``: the traffic steps so far.
    ``good``: the latest passing run of each check, by name.
    ``colours``: ``blue`` and ``green`` → the dimension values of their metrics (``Metric.of``).
    ``found``: the latest result.
    ``waits``: what a pass at this step still needs, for the operator.
    """

    alone: float
    shares: tuple[Share, ...] = ()
    good: dict[str, LastGood] = field(default_factory=dict)
    colours: dict[str, tuple[str, ...]] = field(default_factory=dict)
    found: HookResult | None = None
    waits: str = ""

    @property
    def is_over(self) -> bool:
        """Whether the analysis has failed, or has passed with all traffic on green."""
        return self.found is not None and (not self.found.passed or given_at(self.found, _ALL))


@dataclass(frozen=True, slots=True)
class _Minute:
    at: float
    values: Values
    good: bool


def is_analysed(deployment: Deployment) -> bool:
    """Whether the analysis applies. It does not to a deployment that quorumshift did not start,
    which no execution polls, nor to a rollback, which nothing may block."""
    return deployment.revision is not None and not deployment.ignores_alarms


def has_passed(checks: Iterable[HookResult]) -> bool:
    """Whether the analysis has passed with all traffic on green."""
    return any(one.name == METRICS and one.passed and given_at(one, _ALL) for one in checks)


def moved(analysis: Analysis, deployment: Deployment, at: float, waited: int) -> Analysis:
    """Update the analysis with the observed traffic. ``at``, ``waited``: as in ``Share``."""
    shifted = (
        deployment.stage(HANDOVER_STAGE) is StageStatus.RUNNING
    )  # also if no weight is reported
    percent, shares = _ALL if shifted else green_percent(deployment), analysis.shares
    if percent > max((share.percent for share in shares), default=0):
        return replace(analysis, shares=(*shares, Share(percent, at, at, waited)))
    if shares:
        return replace(analysis, shares=(*shares[:-1], replace(shares[-1], until=at)))
    return replace(analysis, alone=at)


def judge(
    check: Comparison, series: Series, analysis: Analysis, waited: int, unread: str = ""
) -> tuple[Answer, LastGood]:
    """Evaluate one check at the current step; ``ok`` is ``None`` while it is too early.

    Green must have traffic. ``waited``: by the state machine, in seconds. ``unread``: why
    CloudWatch returned nothing.
    """
    condition, step = Condition(check.holds), analysis.shares[-1]
    minutes = _minutes(condition, series, analysis)
    good = analysis.good.get(check.name, LastGood(0, waited))
    yes = None
    for end in range(check.minutes, len(minutes) + 1):
        row = minutes[end - check.minutes : end]
        if not any(one.good for one in row):
            return Answer(
                False,
                f"the condition was false for {check.minutes} min: {_told(check, row[-1])}",
            ), good
        if all(one.good for one in row):
            good = LastGood(row[-1].at, waited) if row[-1].at > good.minute else good
            yes = row[-1] if row[0].at >= step.at else None
    silent = [name for name in condition.names if not series.get(name)]
    missing = (
        f"no data for {', '.join(silent)}" if silent else "no full minute has data for every metric"
    )
    why = unread or (f"last evaluated: {_told(check, minutes[-1])}" if minutes else missing)
    hook_waits = step.percent == _ALL and yes is None
    most = check.minutes + LATE_MINUTES
    if waited - (step.waited if hook_waits else good.waited) >= most * 60:
        return Answer(False, f"the condition was not met within {most} min ({why})"), good
    return Answer(True, _told(check, yes)) if yes else Answer(None), good


def _minutes(condition: Condition, series: Series, analysis: Analysis) -> list[_Minute]:
    """The minutes in which green had users and that can be judged, oldest first. The newest one is
    left out, because CloudWatch shows it while its data still come in."""
    green = {name: points for name, points in series.items() if is_green(name)}
    blue = {name: points for name, points in series.items() if not is_green(name)}
    # The traffic may have moved in the last of these minutes.
    alone = [at for at in _times(blue) if at <= analysis.alone][:-1]
    baseline = _row(blue, alone[-1]) if alone else {}
    found = []
    for at in _times(green)[:-1]:
        tried = []
        for percent in _percents(analysis.shares, at):
            beside = baseline if percent == _ALL else _row(blue, at)
            values = {**_row(green, at), **beside, PERCENT: percent}
            if (good := condition.holds(values)) is not None:
                tried.append(_Minute(at, values, good))
        if tried:
            found.append(max(tried, key=lambda one: one.good))
    return found


def _percents(shares: tuple[Share, ...], at: float) -> list[float]:
    """Return green's possible shares at this time: between two polls, either of two steps."""
    begun = [share for share in shares if share.at <= at]
    unsure = bool(begun) and at > begun[-1].until
    return [share.percent for share in (*begun[-1:], *shares[len(begun) :][:unsure])]


def _times(series: Series) -> list[float]:
    return sorted({at for points in series.values() for at in points})


def _row(series: Series, at: float) -> dict[str, float]:
    return {name: points[at] for name, points in series.items() if at in points}


def _told(check: Comparison, minute: _Minute) -> str:
    values = ", ".join(f"{name} = {value:.6g}" for name, value in minute.values.items())
    return f"{check.holds}, where {values}"

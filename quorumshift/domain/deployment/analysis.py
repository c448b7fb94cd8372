"""Canary analysis: compares green's metrics with blue's, minute by minute.

Metrics arrive minutes late, so they can't be read at the moment of a traffic step. Each poll
evaluates the data that has arrived by then. The votes move only after a pass with all traffic on
green, and missing data never passes.

A condition has Python's syntax, so Python's parser reads it. Nothing is ever executed.

An alarm couldn't do this job: it doesn't know which target group is green, and never fires for a
misspelt metric.

Timeouts are measured by ``waited``, the total seconds that the state machine has spent in waits.
"""

import ast
import operator
import re
import shlex
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace

from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.checks import METRIC_DELAY_MINUTES, Answer, green_percent
from quorumshift.domain.deployment.progress import Deployment, HookResult, StageStatus, is_from_step
from quorumshift.domain.serialization import stored_as

LOAD_BALANCER_NAMESPACE = "AWS/ApplicationELB"
PERCENT = "percent"
"""The variable that holds green's share of the traffic in a condition."""
PLACEHOLDERS = ("{targetGroup}", "{loadBalancer}", "{revision}")
"""The placeholders that the value of a dimension may contain."""
_TARGET_GROUP_DIMENSIONS = ("TargetGroup={targetGroup}", "LoadBalancer={loadBalancer}")
_STATISTIC = re.compile(r"Average|Sum|Minimum|Maximum|SampleCount|(p|tm)\d{1,2}(\.\d+)?")
_OPERATORS: Mapping[type[ast.AST], Callable[[float, float], float]] = {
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
"""One minute's value of each metric that has data, by a name such as ``green.time``."""


@dataclass(frozen=True, slots=True)
class Metric:
    """One statistic of a CloudWatch metric. Dimension values may contain ``PLACEHOLDERS``."""

    namespace: str
    name: str
    statistic: str
    dimensions: dict[str, str]

    def fill_placeholders(self, placeholder_values: tuple[str, ...]) -> Metric:
        """Return blue's or green's metric, given that colour's values for ``PLACEHOLDERS``."""
        dimensions = self.dimensions
        for placeholder, value in zip(PLACEHOLDERS, placeholder_values, strict=True):
            dimensions = {
                name: text.replace(placeholder, value) for name, text in dimensions.items()
            }
        return replace(self, dimensions=dimensions)


def parse_metric(text: str) -> Metric:
    """Parse ``NAMESPACE NAME STATISTIC [DIMENSION=VALUE …]``, or raise ``ValueError``.

    A load balancer metric without dimensions gets those of the colour's target group.
    """
    words = shlex.split(text)
    if len(words) < 3:
        raise ValueError(
            "expected a namespace, metric name and statistic, "
            f'such as "{LOAD_BALANCER_NAMESPACE} RequestCount '
            'Sum"'
        )
    namespace, name, statistic, *pairs = words
    if not _STATISTIC.fullmatch(statistic):
        examples = "Average, Sum, Minimum, Maximum, SampleCount, p99 or tm99"
        raise ValueError(f"{statistic} is not a valid statistic; use one such as {examples}")
    dimensions = {}
    for pair in pairs or (_TARGET_GROUP_DIMENSIONS if namespace == LOAD_BALANCER_NAMESPACE else ()):
        dimension, _, value = pair.partition("=")
        if not dimension or not value:
            raise ValueError(f"{pair} is not a valid dimension; use NAME=VALUE")
        if set(re.findall(r"\{.*?\}", value)) - set(PLACEHOLDERS):
            raise ValueError(f"{value} can only use the placeholders {', '.join(PLACEHOLDERS)}")
        dimensions[dimension] = value
    return Metric(namespace, name, statistic, dimensions)


class Condition:
    """A comparison such as ``green.time <= 1.5 * blue.time``. ``names`` lists its metrics."""

    def __init__(self, text: str) -> None:
        """Parse the condition. Raises ``ValueError`` with the expected syntax."""
        try:
            self._tree = ast.parse(text.strip(), mode="eval").body
        except SyntaxError as error:
            raise ValueError(error.msg) from None
        self.evaluate({})  # raises for unknown syntax
        nodes = ast.walk(self._tree)
        self.names = sorted(
            {ast.unparse(node) for node in nodes if isinstance(node, ast.Attribute)}
        )
        if not isinstance(self._tree, ast.Compare) or not any(map(is_green, self.names)):
            raise ValueError(
                'expected a comparison that uses a green metric, such as "green.time <= 1.5 * '
                'blue.time"'
            )
        if only_in_fill := {name.split(".")[0] for name in self.names} - _find_required_colours(
            self._tree
        ):
            colour = min(only_in_fill)
            raise ValueError(
                f"use at least one {colour} metric outside FILL, such as the request count. "
                "Otherwise a minute with no data looks the same as a minute with no errors"
            )

    def evaluate(self, values: Values) -> bool | None:
        """Evaluate the condition. Returns ``None`` if a value is missing, or on a division by
        zero."""
        result = _evaluate_node(self._tree, values)
        return None if result is None else bool(result)


def is_green(name: str) -> bool:
    """Whether one of ``Condition.names`` is a metric of green."""
    return name.startswith("green.")


def _find_required_colours(node: ast.AST) -> set[str]:
    """Return the colours that have a metric outside ``FILL``, and so must have data."""
    match node:
        case ast.Attribute(value=ast.Name(id=colour)):
            return {colour}
        case ast.Call(func=ast.Name(id="FILL")):
            return set()
    return {
        colour for child in ast.iter_child_nodes(node) for colour in _find_required_colours(child)
    }


def _evaluate_node(node: ast.expr, values: Values) -> float | None:
    """Evaluate an expression. Returns ``None`` for missing data or a division by zero.

    ``FILL(a, b)`` is ``a``, or ``b`` if ``a`` has no data. Nothing is short-circuited, so a single
    call raises ``ValueError`` for unsupported syntax anywhere in the expression.
    """
    match node:
        case ast.Constant(value=int() | float() as number):
            return number
        case ast.Name(id=name) if name == PERCENT:
            return values.get(name)
        case ast.Attribute(value=ast.Name(id="green" | "blue" as colour), attr=name):
            return values.get(f"{colour}.{name}")
        case ast.BinOp(left, op, right) | ast.Compare(left, [op], [right]) if (
            type(op) in _OPERATORS
        ):
            first = _evaluate_node(left, values)
            second = _evaluate_node(right, values)
            if first is None or second is None or (isinstance(op, ast.Div) and second == 0):
                return None
            return _OPERATORS[type(op)](first, second)
        case ast.Call(ast.Name(id="FILL"), [_, _] as parts, []):
            value, otherwise = (_evaluate_node(part, values) for part in parts)
            return otherwise if value is None else value
        case ast.Call(ast.Name(id="IF"), [_, _, _] as parts, []):
            condition, then, otherwise = (_evaluate_node(part, values) for part in parts)
            if condition is None:
                return None
            return then if condition else otherwise
    raise ValueError(
        f"{ast.unparse(node)} is not supported; use green.NAME, blue.NAME, {PERCENT}, numbers, + - "
        "* / < <= > >=, FILL(a, b) and IF(a, b, c)"
    )


METRICS = "Metrics"
"""The name under which the analysis is recorded among the hook results."""
BASELINE_SECONDS = 900
"""How far back to search for the last minute in which blue had all traffic."""
_ALL_TRAFFIC = 100.0
Series = Mapping[str, Mapping[float, float]]
"""Each metric's values, by the metric's name and then by the minute's start in epoch seconds."""


@dataclass(frozen=True, slots=True)
class Comparison:
    """A metric check from ``[[checks]]``.

    ``name``: the name that the operator sees.
    ``holds``: the text of the ``Condition``.
    ``minutes``: how many consecutive minutes it takes to pass or fail the check.
    """

    name: str
    holds: str
    minutes: int


@dataclass(frozen=True, slots=True)
class ObservedStep:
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
class PassingRun:
    """The latest run of passing minutes of a check.

    ``minute``: the last minute of the run.
    ``waited``: the seconds that the state machine had waited when it was first observed.
    """

    minute: float
    waited: int


@dataclass(frozen=True, slots=True)
class Analysis:
    """The state that the analysis carries from one poll to the next.

    ``blue_only_at``: when blue was last observed with all traffic, in epoch seconds.
    ``shares``: the traffic steps so far, oldest first.
    ``passing_runs``: the latest passing run of each check, by name.
    ``colours``: the values of ``PLACEHOLDERS`` for ``blue`` and for ``green``.
    ``result``: the latest result.
    ``waits``: tells the operator what a pass at this step is still waiting for.
    """

    blue_only_at: float = field(metadata=stored_as("alone"))
    shares: tuple[ObservedStep, ...] = ()
    passing_runs: dict[str, PassingRun] = field(default_factory=dict, metadata=stored_as("good"))
    colours: dict[str, tuple[str, ...]] = field(default_factory=dict)
    result: HookResult | None = field(default=None, metadata=stored_as("found"))
    waits: str = ""

    @property
    def is_over(self) -> bool:
        """Whether the analysis has failed, or has passed with all traffic on green."""
        return self.result is not None and (
            not self.result.passed or is_from_step(self.result, _ALL_TRAFFIC)
        )


@dataclass(frozen=True, slots=True)
class _Minute:
    """A minute's start time, its metric values, and whether they meet the condition (``good``)."""

    at: float
    values: Values
    good: bool


def is_analysed(deployment: Deployment) -> bool:
    """Whether canary analysis applies to the deployment.

    A deployment with no known revision was started outside quorumshift, so no execution polls it. A
    deployment that ignores alarms is a rollback, which nothing may block.
    """
    return deployment.revision is not None and not deployment.ignores_alarms


def has_passed(checks: Iterable[HookResult]) -> bool:
    """Whether the analysis has passed with all traffic on green."""
    return any(
        check.name == METRICS and check.passed and is_from_step(check, _ALL_TRAFFIC)
        for check in checks
    )


def record_traffic_share(
    analysis: Analysis, deployment: Deployment, at: float, waited: int
) -> Analysis:
    """Update the analysis with green's share of the traffic, observed ``at`` (epoch seconds).

    A higher share starts a new step. Otherwise, the current step or blue-only period is extended.
    """
    # By the handover stage, green has all the traffic even if the engine reports no weights.
    is_fully_shifted = deployment.stage(HANDOVER_STAGE) is StageStatus.RUNNING
    percent = _ALL_TRAFFIC if is_fully_shifted else green_percent(deployment)
    shares = analysis.shares
    if percent > max((share.percent for share in shares), default=0):
        return replace(analysis, shares=(*shares, ObservedStep(percent, at, at, waited)))
    if shares:
        return replace(analysis, shares=(*shares[:-1], replace(shares[-1], until=at)))
    return replace(analysis, blue_only_at=at)


def evaluate_metric_check(
    check: Comparison, series: Series, analysis: Analysis, waited: int, read_error: str = ""
) -> tuple[Answer, PassingRun]:
    """Evaluate a metric check, and return its result and latest passing run. Green must already
    have traffic.

    The check fails after ``check.minutes`` bad minutes in a row, and passes after as many good ones
    within the current traffic step. Until then, ``ok`` is ``None``.

    The check also fails on a timeout, which each new passing run restarts. While the handover is
    waiting for a pass at 100%, the timeout counts from the start of that step instead.
    ``read_error`` explains why CloudWatch returned nothing.
    """
    condition = Condition(check.holds)
    step = analysis.shares[-1]
    minutes = _evaluate_minutes(condition, series, analysis)
    last_run = analysis.passing_runs.get(check.name, PassingRun(minute=0, waited=waited))
    passed_minute = None
    for end in range(check.minutes, len(minutes) + 1):
        window = minutes[end - check.minutes : end]
        if not any(minute.good for minute in window):
            detail = _describe_minute(check, window[-1])
            reason = f"the condition was false for {check.minutes} min: {detail}"
            return Answer(False, reason), last_run
        if all(minute.good for minute in window):
            if window[-1].at > last_run.minute:
                last_run = PassingRun(window[-1].at, waited)
            # A run that began in an earlier step restarts the timeout, but isn't a pass.
            passed_minute = window[-1] if window[0].at >= step.at else None
    without_data = [name for name in condition.names if not series.get(name)]
    if read_error:
        detail = read_error
    elif minutes:
        detail = f"last evaluated: {_describe_minute(check, minutes[-1])}"
    elif without_data:
        detail = f"no data for {', '.join(without_data)}"
    else:
        detail = "no full minute has data for every metric"
    blocks_handover = step.percent == _ALL_TRAFFIC and passed_minute is None
    timeout_minutes = check.minutes + METRIC_DELAY_MINUTES
    timeout_start = step.waited if blocks_handover else last_run.waited
    if waited - timeout_start >= timeout_minutes * 60:
        reason = f"the condition was not met within {timeout_minutes} min ({detail})"
        return Answer(False, reason), last_run
    answer = Answer(True, _describe_minute(check, passed_minute)) if passed_minute else Answer(None)
    return answer, last_run


def _evaluate_minutes(condition: Condition, series: Series, analysis: Analysis) -> list[_Minute]:
    """Evaluate the condition for each minute with green traffic and enough data, oldest first.

    The newest minute is skipped, because CloudWatch shows it while its data is still arriving. Once
    blue has no traffic, green is compared with blue's last full minute before the shift. A minute
    that could belong to two traffic steps passes if it passes for either.
    """
    green = {name: points for name, points in series.items() if is_green(name)}
    blue = {name: points for name, points in series.items() if not is_green(name)}
    # The traffic may have moved in the last of these minutes.
    blue_only_times = [at for at in _list_timestamps(blue) if at <= analysis.blue_only_at][:-1]
    baseline = _get_values_at(blue, blue_only_times[-1]) if blue_only_times else {}
    minutes = []
    for at in _list_timestamps(green)[:-1]:
        candidates = []
        for percent in _list_possible_percents(analysis.shares, at):
            blue_values = baseline if percent == _ALL_TRAFFIC else _get_values_at(blue, at)
            values = {**_get_values_at(green, at), **blue_values, PERCENT: percent}
            if (good := condition.evaluate(values)) is not None:
                candidates.append(_Minute(at, values, good))
        if candidates:
            minutes.append(max(candidates, key=lambda minute: minute.good))
    return minutes


def _list_possible_percents(shares: tuple[ObservedStep, ...], at: float) -> list[float]:
    """Return the percentages of traffic that green may have had at this time. There are two if the
    time falls between the last poll of one step and the first poll of the next."""
    begun = [share for share in shares if share.at <= at]
    if not begun:
        return []
    current = begun[-1]
    later = shares[len(begun) :]
    if at > current.until and later:
        return [current.percent, later[0].percent]
    return [current.percent]


def _list_timestamps(series: Series) -> list[float]:
    return sorted({at for points in series.values() for at in points})


def _get_values_at(series: Series, at: float) -> dict[str, float]:
    return {name: points[at] for name, points in series.items() if at in points}


def _describe_minute(check: Comparison, minute: _Minute) -> str:
    values = ", ".join(f"{name} = {value:.6g}" for name, value in minute.values.items())
    return f"{check.holds}, where {values}"

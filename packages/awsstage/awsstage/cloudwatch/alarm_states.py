"""Decides an alarm's state from its data points, following CloudWatch's rules.

Source: "Alarm evaluation" and "Configuring how CloudWatch alarms treat missing data" (AWS).
CloudWatch retrieves more data points than it evaluates. AWS's example retrieves five to evaluate
three, so we retrieve two extra. The latest existing points decide, and missing data is filled in
only if there are too few of them.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

OK, ALARM, INSUFFICIENT = "OK", "ALARM", "INSUFFICIENT_DATA"
EXTRA_PERIODS = 2

COMPARISONS: dict[str, tuple[Callable[[float, float], bool], str]] = {
    "GreaterThanThreshold": (lambda value, limit: value > limit, "greater than"),
    "GreaterThanOrEqualToThreshold": (
        lambda value, limit: value >= limit,
        "greater than or equal to",
    ),
    "LessThanThreshold": (lambda value, limit: value < limit, "less than"),
    "LessThanOrEqualToThreshold": (lambda value, limit: value <= limit, "less than or equal to"),
}
"""For each operator, the test for a breach and its wording in a state reason."""

MISSING_DATA_TREATMENTS = ("missing", "ignore", "breaching", "notBreaching")


@dataclass(frozen=True, slots=True)
class AlarmCriteria:
    """When an alarm fires: ``needed`` out of ``periods`` data points must breach the threshold ("M
    out of N"). ``missing`` is the alarm's ``TreatMissingData``."""

    comparison: str
    threshold: float
    periods: int
    needed: int
    missing: str


@dataclass(frozen=True, slots=True)
class AlarmEvaluation:
    """The result of evaluating an alarm.

    ``state``: the new state, or ``None`` to keep the current state.
    ``used``: the existing data points that were evaluated, oldest first.
    ``filled``: the number of missing data points that were filled in.
    """

    state: str | None
    used: tuple[float, ...]
    filled: int


def evaluate_datapoints(points: Sequence[float | None], criteria: AlarmCriteria) -> AlarmEvaluation:
    """Evaluate an alarm. ``points`` covers the last ``criteria.periods + EXTRA_PERIODS`` periods,
    oldest first, with ``None`` for each period without data."""
    breaches = COMPARISONS[criteria.comparison][0]
    existing = [point for point in points if point is not None]
    used = tuple(existing[-criteria.periods :])
    missing_count = criteria.periods - len(used)
    breach_count = sum(breaches(point, criteria.threshold) for point in used)
    return AlarmEvaluation(
        _choose_state(points, used, breach_count, missing_count, criteria), used, missing_count
    )


def _choose_state(
    points: Sequence[float | None],
    used: Sequence[float],
    breach_count: int,
    missing_count: int,
    criteria: AlarmCriteria,
) -> str | None:
    """Return the alarm's new state, or ``None`` to keep the current state."""
    if criteria.missing == "breaching":
        return ALARM if breach_count + missing_count >= criteria.needed else OK
    if breach_count >= criteria.needed:
        return ALARM
    if criteria.missing == "notBreaching":
        return OK
    if not used:
        return None if criteria.missing == "ignore" else INSUFFICIENT
    if breach_count < len(used):
        return OK
    if criteria.missing == "ignore":
        return None
    # Every existing point breaches, but there are fewer than needed. The alarm fires once the
    # oldest point is at least `needed` periods old, because waiting longer would reveal nothing.
    age = len(points) - next(index for index, point in enumerate(points) if point is not None)
    return ALARM if age >= criteria.needed else None


def format_state_reason(
    evaluation: AlarmEvaluation, criteria: AlarmCriteria, previous_state: str, times: Sequence[str]
) -> str:
    """Explain a state change in CloudWatch's wording. ``times`` has the time of each data point in
    ``evaluation.used``."""
    total = criteria.periods
    if evaluation.state == INSUFFICIENT:
        return f"Insufficient Data: {_pluralize(total, 'datapoint')} {_were(total)} unknown."
    if not evaluation.used:
        return (
            f"Threshold Crossed: no datapoints were received for {_pluralize(total, 'period')} and"
            f" {_pluralize(evaluation.filled, 'missing datapoint')}"
            f" {_were(evaluation.filled)} treated"
            f" as [{'Breaching' if criteria.missing == 'breaching' else 'NonBreaching'}]."
        )
    breaches, wording = COMPARISONS[criteria.comparison]
    is_alarm = evaluation.state == ALARM
    deciding_points = [
        (point, at)
        for point, at in zip(evaluation.used, times, strict=True)
        if breaches(point, criteria.threshold) is is_alarm
    ]
    points_text = ", ".join(f"{point!r} ({at})" for point, at in reversed(deciding_points))
    negation = "" if is_alarm else "not "
    min_points = criteria.needed if is_alarm else criteria.periods - criteria.needed + 1
    return (
        f"Threshold Crossed: {len(deciding_points)} out of the last"
        f" {_pluralize(total, 'datapoint')} [{points_text}] {_were(len(deciding_points))}"
        f" {negation}{wording} the threshold ({criteria.threshold!r})"
        f" (minimum {_pluralize(min_points, 'datapoint')}"
        f" for {previous_state} -> {evaluation.state} transition)."
    )


def _pluralize(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"


def _were(number: int) -> str:
    return "was" if number == 1 else "were"

"""The two small languages of a check of metrics: which metric, and what must hold of it.

A condition reads like Python, so Python's parser reads it. Nothing is ever executed.
"""

from __future__ import annotations

import ast
import operator
import re
import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace

BALANCER = "AWS/ApplicationELB"
PERCENT = "percent"
"""In a condition: green's share of the users."""
PLACEHOLDERS = ("{targetGroup}", "{loadBalancer}", "{revision}")
"""What the value of a dimension may hold."""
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

    ``namespace``, ``name``, ``statistic``: in CloudWatch's words.
    ``dimensions``: name → value.
    """

    namespace: str
    name: str
    statistic: str
    dimensions: dict[str, str]

    def of(self, colour: tuple[str, ...]) -> Metric:
        """The metric of one colour, which is given as the values of ``PLACEHOLDERS``."""
        filled = self.dimensions
        for placeholder, value in zip(PLACEHOLDERS, colour, strict=True):
            filled = {name: text.replace(placeholder, value) for name, text in filled.items()}
        return replace(self, dimensions=filled)


def parse_metric(text: str) -> Metric:
    """Read ``NAMESPACE NAME STATISTIC [DIMENSION=VALUE …]``. Raises ``ValueError`` that says what
    to write."""
    words = shlex.split(text)
    if len(words) < 3:
        raise ValueError(f'write namespace, name and statistic: "{BALANCER} RequestCount Sum"')
    namespace, name, statistic, *pairs = words
    if not _STATISTIC.fullmatch(statistic):
        known = "Average, Sum, Minimum, Maximum, SampleCount, p99 or tm99"
        raise ValueError(f"{statistic} is no statistic; write one like {known}")
    dimensions = {}
    for pair in pairs or (_OF_A_GROUP if namespace == BALANCER else ()):
        dimension, _, value = pair.partition("=")
        if not dimension or not value:
            raise ValueError(f"{pair} is no dimension; write NAME=VALUE")
        if set(re.findall(r"\{.*?\}", value)) - set(PLACEHOLDERS):
            raise ValueError(f"{value} may only hold {', '.join(PLACEHOLDERS)}")
        dimensions[dimension] = value
    return Metric(namespace, name, statistic, dimensions)


class Condition:
    """A comparison such as ``green.time <= 1.5 * blue.time``. ``names``: the metrics in it, with
    their colours, sorted."""

    def __init__(self, text: str) -> None:
        """Raises ``ValueError`` that says what to write."""
        try:
            self._tree = ast.parse(text.strip(), mode="eval").body
        except SyntaxError as error:
            raise ValueError(error.msg) from None
        self.holds({})  # it refuses what it does not know
        nodes = ast.walk(self._tree)
        self.names = sorted({ast.unparse(one) for one in nodes if isinstance(one, ast.Attribute)})
        if not isinstance(self._tree, ast.Compare) or not any(map(is_green, self.names)):
            raise ValueError('compare a metric of green: "green.time <= 1.5 * blue.time"')
        if filled := {name.split(".")[0] for name in self.names} - _needed(self._tree):
            colour = min(filled)
            raise ValueError(
                f"use a metric of {colour} outside FILL too, such as its requests: without one, "
                "nobody can tell a minute without errors from a minute without data"
            )

    def holds(self, values: Values) -> bool | None:
        """``None``: a value is missing, or it divides by zero."""
        found = _value(self._tree, values)
        return None if found is None else bool(found)


def is_green(name: str) -> bool:
    """Whether one of ``Condition.names`` is a metric of green."""
    return name.startswith("green.")


def _needed(node: ast.AST) -> set[str]:
    """The colours that have a metric outside ``FILL``."""
    match node:
        case ast.Attribute(value=ast.Name(id=colour)):
            return {colour}
        case ast.Call(func=ast.Name(id="FILL")):
            return set()
    return {colour for part in ast.iter_child_nodes(node) for colour in _needed(part)}


def _value(node: ast.expr, values: Values) -> float | None:
    """Every part is worked out, needed or not, so that one call checks all of them."""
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
        f"{ast.unparse(node)} is not known; use green.NAME, blue.NAME, {PERCENT}, numbers, "
        "+ - * / < <= > >=, FILL(a, b) and IF(a, b, c)"
    )

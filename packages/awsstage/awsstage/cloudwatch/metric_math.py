"""Evaluates a subset of CloudWatch metric math: numbers, metric IDs, ``+ - * /``, comparisons and
``IF(condition, then, otherwise)``.

Source: "Using metric math" (AWS). This subset is valid Python syntax, so we use Python's parser.
"""

import ast
import operator
from collections.abc import Callable, Mapping

Values = Mapping[str, float | None]
"""The value of each metric in one period, ``None`` where there is no data."""

_OPERATORS: dict[type[ast.AST], Callable[[float, float], float]] = {
    ast.Add: operator.add,
    ast.Sub: operator.sub,
    ast.Mult: operator.mul,
    ast.Div: operator.truediv,
    ast.Gt: operator.gt,
    ast.GtE: operator.ge,
    ast.Lt: operator.lt,
    ast.LtE: operator.le,
    ast.Eq: operator.eq,
    ast.NotEq: operator.ne,
}


class UnknownMath(ValueError):
    """The expression isn't supported. The message is the unsupported part."""


def evaluate_expression(expression: str, values: Values) -> float | None:
    """Return the expression's value for one period, or ``None`` if it divides by zero or needs a
    metric that has no data. Raises :class:`UnknownMath`."""
    try:
        tree = ast.parse(expression, mode="eval").body
    except SyntaxError:
        raise UnknownMath(expression) from None
    return _evaluate(tree, values)


def _evaluate(node: ast.expr, values: Values) -> float | None:
    match node:
        case ast.Constant(value=int() | float() as number):
            return float(number)
        case ast.Name(id=name) if name in values:
            return values[name]
        case ast.BinOp(left=left, op=op, right=right) if type(op) in _OPERATORS:
            return _apply_operator(op, _evaluate(left, values), _evaluate(right, values))
        case ast.Compare(left=left, ops=[op], comparators=[right]) if type(op) in _OPERATORS:
            return _apply_operator(op, _evaluate(left, values), _evaluate(right, values))
        case ast.Call(func=ast.Name(id="IF"), args=[condition, then, otherwise], keywords=[]):
            test, if_true, if_false = (
                _evaluate(argument, values) for argument in (condition, then, otherwise)
            )
            if test is None:
                return None
            return if_true if test else if_false
    raise UnknownMath(ast.unparse(node))


def _apply_operator(op: ast.AST, left: float | None, right: float | None) -> float | None:
    if left is None or right is None or (isinstance(op, ast.Div) and not right):
        return None
    return float(_OPERATORS[type(op)](left, right))

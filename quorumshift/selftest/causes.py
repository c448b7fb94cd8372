"""Recognizes the common reasons for a failed self-test in its error and diagnostics."""

import re
from collections.abc import Sequence

from quorumshift.selftest.result import Cause, CauseKind

NO_CAPACITY = re.compile(
    r"Capacity is unavailable|reached the (?:concurrency )?limit on the number of"
    r"|InsufficientFreeAddresses|TooManyLoadBalancers"
)
_PATTERNS = {
    CauseKind.DENIED: re.compile(
        r"AccessDenied|UnauthorizedOperation|AuthorizationError|not authorized to"
        r"|credentials lack|Missing IAM permissions"
    ),
    CauseKind.CAPACITY: NO_CAPACITY,
    CauseKind.IMAGE: re.compile(r"CannotPullContainer|unable to pull"),
    # Expected failures use our own error classes or botocore's, so these errors indicate a bug.
    CauseKind.BUG: re.compile(
        r"\b(?:Assertion|Attribute|Import|ImportModule|Index|Key|ModuleNotFound|Name|NotImplemented"
        r"|ParamValidation|Recursion|Runtime|Type|UnboundLocal|Value|ZeroDivision)Error\b"
        r"|\bStopIteration\b|Runtime\.(?:HandlerNotFound|MarshalError)|States\.Runtime"
    ),
}


def find_likely_causes(lines: Sequence[str]) -> tuple[Cause, ...]:
    """Return each kind of cause that appears, with the first line that shows it."""
    return tuple(
        Cause(kind, line)
        for kind, pattern in _PATTERNS.items()
        if (line := next(filter(pattern.search, lines), ""))
    )

"""The tables ``[[checks]]``: checks of a team's own. ``docs/configuration.md`` explains every key
in full."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from quorumshift.domain.description.keys import OPTIONAL_PATH, key
from quorumshift.domain.rollout.checks import LATE_MINUTES

_FUNCTION = r"[A-Za-z0-9_-]{1,64}(:[A-Za-z0-9_-]{1,128})?"


@dataclass(frozen=True, slots=True)
class OwnCheck:
    """``[[checks]]``: a path of green, a function of the team's, or metrics, that must say yes."""

    name: str = key(
        pattern=r"[A-Za-z0-9][A-Za-z0-9 ._-]{0,39}",
        says="up to 40 of A-Z, a-z, 0-9, space, ., _ and -",
    )
    """What people read when it says no."""
    path: str = key("", **OPTIONAL_PATH)
    """Asked of green through the test listener."""
    status: int = key(0, least=0, most=599)
    """What ``path`` must answer; 0: any of 200 to 299."""
    function: str = key(
        "",
        pattern=rf"|{_FUNCTION}|arn:aws[a-z-]*:lambda:[a-z0-9-]+:\d{{12}}:function:{_FUNCTION}",
        says="the name or the ARN of a Lambda function, or empty",
    )
    """Asked with a JSON event (``domain/rollout/checks/own_checks.py``)."""
    seconds: int = key(10, least=1, most=60)
    """How long it may take, with every try."""
    holds: str = key("", pattern=r".{0,300}", says="one line of up to 300 characters")
    """What must be true of the metrics, minute by minute (``domain/rollout/checks/metrics.py``)."""
    metrics: Mapping[str, str] = key({}, names=r"[a-z][a-z0-9_]*")  # it makes a field
    """A name in ``holds`` → the metric of CloudWatch."""
    minutes: int = key(2, least=1, most=5)
    """So many good minutes in a row are a yes, and so many bad ones a no."""


def analysis_minutes(checks: tuple[OwnCheck, ...]) -> int:
    """How long the votes may wait for the metrics, once green has all users."""
    return max((check.minutes + LATE_MINUTES for check in checks if check.holds), default=0)


def function_name(function: str) -> str:
    """The name of a function that is given by its name or its ARN, without the alias."""
    return function.rpartition(":function:")[2].partition(":")[0]

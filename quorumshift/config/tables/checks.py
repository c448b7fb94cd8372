"""The tables ``[[checks]]``: checks of a team's own. Their docstrings become
docs/configuration.md."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from quorumshift.config.keys import OPTIONAL_PATH, key
from quorumshift.domain.deployment.checks import LATE_MINUTES

_FUNCTION = r"[A-Za-z0-9_-]{1,64}(:[A-Za-z0-9_-]{1,128})?"


@dataclass(frozen=True, slots=True)
class OwnCheck:
    """``[[checks]]``: up to five checks of your own, each a path, a function or a comparison of
    metrics (docs/checks.md)."""

    name: str = key(
        pattern=r"[A-Za-z0-9][A-Za-z0-9 ._-]{0,39}",
        says="up to 40 of A-Z, a-z, 0-9, space, ., _ and -",
    )
    """Shown when it fails."""
    path: str = key("", **OPTIONAL_PATH)
    """Requested from green through the test listener."""
    status: int = key(0, least=0, most=599)
    """What ``path`` must answer; 0: any of 200 to 299."""
    function: str = key(
        "",
        pattern=rf"|{_FUNCTION}|arn:aws[a-z-]*:lambda:[a-z0-9-]+:\d{{12}}:function:{_FUNCTION}",
        says="the name or the ARN of a Lambda function, or empty",
    )
    """Invoked with a JSON event."""
    seconds: int = key(10, least=1, most=60)
    """The timeout, with all retries; at most 60 for all checks together."""
    holds: str = key("", pattern=r".{0,300}", says="one line of up to 300 characters")
    """What must be true of ``metrics``, minute by minute."""
    metrics: Mapping[str, str] = key({}, names=r"[a-z][a-z0-9_]*")  # it makes a field
    """A name in ``holds`` → ``NAMESPACE METRIC STATISTIC``, then any ``DIMENSION=VALUE``."""
    minutes: int = key(2, least=1, most=5)
    """So many good minutes in a row pass, and so many bad ones fail."""


def analysis_minutes(checks: tuple[OwnCheck, ...]) -> int:
    """How long the votes may wait for the metrics, once green has all users."""
    return max((check.minutes + LATE_MINUTES for check in checks if check.holds), default=0)


def function_name(function: str) -> str:
    """The name of a function that is given by its name or its ARN, without the alias."""
    return function.rpartition(":function:")[2].partition(":")[0]

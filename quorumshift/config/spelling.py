"""Gives each text in the configuration its clean form, before any rule sees it.

Spaces around a value and the case of a fixed word carry no meaning. What goes to the user's own
program, its variables and commands, stays as it is.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Callable, Iterable

from quorumshift.domain.description.keys import KeyRule
from quorumshift.domain.request.freeze import clean_freeze
from quorumshift.files import plain_spaces

CODEDEPLOY_DEFAULTS = tuple(
    f"CodeDeployDefault.ECS{name}"
    for name in (
        "AllAtOnce",
        "Linear10PercentEvery1Minutes",
        "Linear10PercentEvery3Minutes",
        "Canary10Percent5Minutes",
        "Canary10Percent15Minutes",
    )
)
"""All that CodeDeploy has for ECS (its User Guide, "Predefined deployment configurations")."""
_VARIABLES = "service.environment."
_NAMED_ELSEWHERE = ("alarms.own", "database.ca_file")
"""Any character may be inside these names."""


def is_verbatim(dotted: str, rule: KeyRule) -> bool:
    """Whether the value is a variable of the container, or a word of a command."""
    return rule.repeats or dotted.startswith(_VARIABLES)


def cleaned(text: str, dotted: str, rule: KeyRule) -> str:
    """The clean form of a value of the key ``dotted``."""
    if is_verbatim(dotted, rule):
        return text
    if dotted in _NAMED_ELSEWHERE:
        return text.strip().strip("\u200b\ufeff")
    text = plain_spaces(text).strip()
    if own := _FORMS.get(dotted):
        return own(text)
    if rule.pattern and re.fullmatch(r"[\w|-]+", rule.pattern):  # a choice of words
        return _spelled_as(rule.pattern.split("|"), text)
    return text


def is_time_zone(name: str) -> bool:
    """Whether IANA's database has it. This machine's own names, such as ``localtime``, mean nothing
    to AWS."""
    return name == "UTC" or name in _zones()


@functools.cache
def _zones() -> frozenset[str]:
    from importlib.resources import files  # most services have no use for it

    return frozenset(files("tzdata").joinpath("zones").read_text("utf-8").split()) - {"Factory"}


def _spelled_as(words: Iterable[str], text: str) -> str:
    return next((word for word in words if word.lower() == text.lower()), text)


def _zone(text: str) -> str:
    name = re.sub("^(posix|right)/", "", text).replace(" ", "_")
    return name if is_time_zone(name) else _spelled_as(_zones(), name)


def _host(text: str) -> str:
    return text.lower().removesuffix(".") or text


def _traffic(text: str) -> str:
    if ":" in text:  # a strategy of ECS
        return text.lower().replace(" ", "")
    return _spelled_as(CODEDEPLOY_DEFAULTS, text)


_FORMS: dict[str, Callable[[str], str]] = {
    "deployment.config": _traffic,
    "deployment.freeze": clean_freeze,
    "deployment.freeze_time_zone": _zone,
    "discovery.cloud_map": _host,
    "load_balancer.host": _host,
    "raft.voters": str.lower,
    "schedule.expression": lambda text: re.sub(r"(?i)^cron\s*\(", "cron(", text),
    "schedule.time_zone": _zone,
}

"""Converts configurations that earlier releases accepted, so that other code knows only today's
format.

Formats 1 and 2 had no ``format`` key, so a file without one may be in either of them. The
defaults that format 4 changed are in ``access_defaults``, because the Lambda functions need them.
"""

import functools
import logging
from typing import Any

from quorumshift.config.deployment import PREDEFINED_CONFIGS
from quorumshift.config.load_balancer import HTTPS_PORT
from quorumshift.config.schema import ConfigSource
from quorumshift.domain.handover.locks import MIN_LOCK_MINUTES
from quorumshift.domain.text import one_line

_LOG = logging.getLogger(__name__)
_LOG.setLevel(logging.WARNING)  # importing the Step Functions SDK sets the root logger to ERROR
_HTTPS_KEYS = {"certificate", "host", "plain_http", "grpc"}
"""The keys of ``[load_balancer]`` that format 1 didn't have."""
_RAISED_MINIMUMS = (
    ("alarms", "period_seconds", (10, 30), 60, "load balancers publish metrics only once a minute"),
    (
        "raft",
        "lock_minutes",
        range(1, MIN_LOCK_MINUTES),
        MIN_LOCK_MINUTES,
        "a shorter lock can expire during a handover",
    ),
)
"""Table, key, the values that only format 1 allowed, what they count as, and why."""


def convert_file(tables: dict[str, Any], source: ConfigSource, engine: str) -> None:
    """Convert a file's tables in place, and warn of each change that matters. ``engine`` is the
    one that they select. Raises ``InvalidConfiguration``."""
    if not source.has_format:
        if engine in ("codedeploy", "ecs"):
            _default_to_plain_http(tables, source)
        _raise_minimums(tables, source)
    if engine == "codedeploy":
        _check_ambiguous_config(tables, source)
    drop_unused_time_zone(tables)


def drop_unused_time_zone(tables: dict[str, Any]) -> None:
    """Remove a ``freeze_time_zone`` of "localtime", which was once valid, if no freeze uses it."""
    deployment = _get_table(tables, "deployment")
    if deployment.get("freeze_time_zone") == "localtime" and not deployment.get("freeze"):
        del deployment["freeze_time_zone"]


def choose_listener_port(tables: dict[str, Any]) -> dict[str, int]:
    """Return HTTPS's port as the default if the stacks create the certificate. Earlier releases
    accepted every other way to use HTTPS, so those must stay on port 8080."""
    balancer, adopt = _get_table(tables, "load_balancer"), _get_table(tables, "adopt")
    is_other_way = (
        balancer.get("certificate") or balancer.get("plain_http") or adopt.get("load_balancer")
    )
    is_default = balancer.get("host") and not is_other_way
    return {"load_balancer.listener_port": HTTPS_PORT} if is_default else {}


def _default_to_plain_http(tables: dict[str, Any], source: ConfigSource) -> None:
    balancer = tables.setdefault("load_balancer", {})
    if isinstance(balancer, dict) and not balancer.keys() & _HTTPS_KEYS:
        balancer["plain_http"] = True
        _warn(
            f"{source.locate('load_balancer')}: the listeners use PLAIN HTTP, so traffic can be "
            "read or modified in transit. This is the default when the configuration file sets "
            "neither format nor a certificate. Set load_balancer.certificate and host, or accept "
            "the risk with load_balancer.plain_http = true"
        )


def _raise_minimums(tables: dict[str, Any], source: ConfigSource) -> None:
    for table, key, old, new, why in _RAISED_MINIMUMS:
        value, dotted = _get_table(tables, table).get(key), f"{table}.{key}"
        if type(value) is int and value in old and dotted not in source.overridden:
            tables[table][key] = new
            _warn(
                f"{source.locate(dotted)}: {dotted} = {value} is treated as {new} because {why}. "
                f"Change it to {new}"
            )


def _check_ambiguous_config(tables: dict[str, Any], source: ConfigSource) -> None:
    """Accept "blue-green" as a custom CodeDeploy configuration only if the file may be older than
    the ECS strategy of that name."""
    key, name = "deployment.config", "blue-green"
    if _get_table(tables, "deployment").get("config") != name:
        return
    advice = (
        f'CodeDeploy\'s equivalent is "{PREDEFINED_CONFIGS[0]}". If you have a custom deployment '
        "configuration with this name, copy it to a different name"
    )
    if source.has_format or key in source.overridden:
        problem = 'is an ECS deployment strategy, which requires deployment.engine = "ecs"'
        source.refuse(key, f"{problem}; {advice}")
    _warn(
        f'{source.locate(key)}: {key} = "{name}" is treated as a custom CodeDeploy configuration, '
        f"because the file has no format key. If you meant the ECS strategy, {advice} before you "
        "set format"
    )


def _get_table(tables: dict[str, Any], name: str) -> dict[str, Any]:
    """Return a table, or an empty one in place of anything else. The reader reports that."""
    table = tables.get(name)
    return table if isinstance(table, dict) else {}


@functools.cache  # a command may read its file many times
def _warn(text: str) -> None:
    """Write a warning to standard error, unless the program has configured logging."""
    _LOG.warning("WARNING: %s", one_line(text))

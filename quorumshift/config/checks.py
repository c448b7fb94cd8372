"""Declares and validates ``[[checks]]``: the user's custom checks of a new version.

``source.refuse`` raises ``InvalidConfiguration``, so only the first problem is reported.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from quorumshift.config.keys import COMMAND, OPTIONAL_PATH, SAFE, key, keyword

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource

_MAX_CHECKS = 5
MAX_CHECKS_CHARACTERS = 1300
"""The total limit for all paths, functions, commands, conditions and metrics. They're stored in
Lambda environment variables, which are limited to 4 KB."""
_MAX_CHECKS_SECONDS = 60
"""The limit for all checks together: the function that runs them has less than two minutes."""
PRE_DEPLOY = "pre-deploy"
_MAX_PRE_DEPLOY_SECONDS = 780
"""The limit for all function steps together: they share one Lambda invocation of 15 minutes."""
MAX_COMMAND_SECONDS = 8 * 3600
"""The limit for all command steps together, so that they fit in the execution's timeout."""
_DEFAULT_COMMAND_SECONDS = 3600
_FUNCTION = r"[A-Za-z0-9_-]{1,64}(:[A-Za-z0-9_-]{1,128})?"


@dataclass(frozen=True, slots=True)
class OwnCheck:
    """``[[checks]]``: up to five custom checks for a new version. Each check requests a ``path``,
    invokes a Lambda ``function``, runs a ``command``, or evaluates a metric condition (``holds``).
    See docs/guides/checks.md for examples."""

    name: str = key(
        effect=SAFE,
        pattern=r"[A-Za-z0-9][A-Za-z0-9 ._-]{0,39}",
        allowed="up to 40 characters from A-Z, a-z, 0-9, space, ., _ and -",
    )
    """A unique name, which identifies the check when it fails."""
    path: str = key("", effect=SAFE, **OPTIONAL_PATH)
    """The HTTP path to request. A blue/green deployment sends the request to the green tasks
    through the test listener. The guard sends it to ``service.port`` on each new node."""
    status: int = key(0, effect=SAFE, least=0, most=599)
    """The HTTP status code that ``path`` must return. If it's 0, any 2xx code passes."""
    function: str = key(
        "",
        effect=SAFE,
        pattern=rf"|{_FUNCTION}|arn:aws[a-z-]*:lambda:[a-z0-9-]+:\d{{12}}:function:{_FUNCTION}",
        allowed="a Lambda function name or ARN, or empty",
    )
    """The Lambda function to invoke. It receives a JSON event that describes the deployment, and
    returns ``{"ok": true}`` to pass."""
    seconds: int = key(10, effect=SAFE, least=1, most=MAX_COMMAND_SECONDS)
    """The timeout, including retries. The timeouts of all path and function checks can total at
    most 60 seconds. Pre-deploy steps (see ``when``) have separate totals: 780 seconds for
    functions, and 28,800 for commands. For a ``command``, the default is 3,600."""
    holds: str = key(
        "", effect=SAFE, pattern=r".{0,300}", allowed="one line of up to 300 characters"
    )
    """A condition on ``metrics`` that must be true, for example ``green.time <= 1.5 * blue.time``.
    It's evaluated for each minute of data."""
    metrics: Mapping[str, str] = key({}, effect=SAFE, names=r"[a-z][a-z0-9_]*")  # it makes a field
    """The CloudWatch metric for each name in ``holds``. Write it as ``NAMESPACE METRIC STATISTIC``,
    followed by any ``DIMENSION=VALUE`` pairs. For example,
    ``{time = "AWS/ApplicationELB TargetResponseTime Average"}``."""
    minutes: int = key(2, effect=SAFE, least=1, most=5)
    """The check passes once the ``holds`` condition has been true for this many consecutive
    minutes, and fails once it has been false for as many."""
    when: str = keyword(
        "", effect=SAFE, pattern=f"|{PRE_DEPLOY}", allowed=f"{PRE_DEPLOY}, or empty"
    )
    """Set this to ``pre-deploy`` to run ``function`` or ``command`` once before any new node
    starts, for example to migrate a database. Only blue/green deployments support it."""
    command: tuple[str, ...] = keyword((), effect=SAFE, **COMMAND)
    """The command that a pre-deploy step runs as a one-off task of the new revision, for example
    ``["/app/server", "migrate"]``. It replaces the image's ``ENTRYPOINT`` and ``CMD``."""

    @property
    def is_pre_deploy(self) -> bool:
        """Whether this is a one-off step instead of a check of the new tasks."""
        return self.when == PRE_DEPLOY


def compute_metric_wait_minutes(checks: tuple[OwnCheck, ...]) -> int:
    """Return how long the handover may wait for the metric checks once green has all traffic: the
    longest check's duration, plus an allowance for metrics that arrive late."""
    # Imported late, because every Lambda function loads this module when it starts.
    from quorumshift.domain.deployment.checks import METRIC_DELAY_MINUTES

    return max((entry.minutes + METRIC_DELAY_MINUTES for entry in checks if entry.holds), default=0)


def list_command_timeouts(checks: tuple[OwnCheck, ...]) -> list[int]:
    """Return the timeout of each pre-deploy step that runs as an ECS task, in seconds."""
    return [step.seconds for step in checks if step.command]


def add_default_timeout(table: Any) -> Any:
    """Give an unvalidated ``[[checks]]`` entry its longer default timeout if it has a command."""
    if isinstance(table, dict) and table.get("command"):
        return {"seconds": _DEFAULT_COMMAND_SECONDS, **table}
    return table


def parse_function_name(function: str) -> str:
    """Return the name of a function that is given by its name or its ARN, without the alias."""
    return function.rpartition(":function:")[2].partition(":")[0]


def measure_check(entry: OwnCheck) -> int:
    """Return how many characters a check counts toward ``MAX_CHECKS_CHARACTERS``."""
    text = entry.path + entry.function + entry.holds + entry.when
    return len(json.dumps([text, dict(entry.metrics), *entry.command]))


def check(configuration: Configuration, source: ConfigSource) -> None:
    """Validate each ``[[checks]]`` entry and the totals. Raises ``InvalidConfiguration``."""
    checks = configuration.checks
    names = [entry.name for entry in checks]
    for number, entry in enumerate(checks, 1):
        key_path = f"checks[{number}]"
        if sum(map(bool, (entry.path, entry.function, entry.holds, entry.command))) != 1:
            source.refuse(
                key_path, "must set exactly one of `path`, `function`, `command` or `holds`"
            )
        if entry.is_pre_deploy and not (entry.function or entry.command):
            source.refuse(
                f"{key_path}.when",
                "requires `function` or `command`, because a pre-deploy step runs before any new "
                "node exists",
            )
        if entry.command:
            _check_command(entry, f"{key_path}.command", source)
        if entry.status and not entry.path:
            source.refuse(
                f"{key_path}.status",
                "requires `path`, because only HTTP checks return a status code",
            )
        if 0 < entry.status < 100:
            source.refuse(f"{key_path}.status", f"must be 0, or 100 to 599, not {entry.status}")
        if entry.name in names[: number - 1]:
            source.refuse(
                f"{key_path}.name",
                f'must be unique, but another check is also named "{entry.name}"',
            )
        _check_metrics(entry, key_path, source)
    if len(checks) > _MAX_CHECKS:
        source.refuse("checks", f"can have at most {_MAX_CHECKS} entries, but has {len(checks)}")
    _check_timeouts(checks, source)
    if (length := sum(map(measure_check, checks))) > MAX_CHECKS_CHARACTERS:
        problem = f"can total at most {MAX_CHECKS_CHARACTERS:,} characters (found {length:,})"
        source.refuse("checks", f"{problem}, to fit in a Lambda function's environment variables")


def _check_command(step: OwnCheck, key_path: str, source: ConfigSource) -> None:
    if not step.is_pre_deploy:
        source.refuse(key_path, f'requires when = "{PRE_DEPLOY}"')
    if len(step.command[0].split()) != 1:
        source.refuse(
            key_path,
            "must list the program and each argument separately. To use a shell, write "
            '["sh", "-c", "…"]',
        )


def _check_timeouts(checks: tuple[OwnCheck, ...], source: ConfigSource) -> None:
    """Check the total timeout of each kind of check, and report an excess at the last entry of that
    kind. Metric checks (``holds``) don't use a timeout."""
    for when, has_command, kind, limit in (
        ("", False, "checks", _MAX_CHECKS_SECONDS),
        (PRE_DEPLOY, False, "pre-deploy functions", _MAX_PRE_DEPLOY_SECONDS),
        (PRE_DEPLOY, True, "pre-deploy commands", MAX_COMMAND_SECONDS),
    ):
        timeouts = {
            number: entry.seconds
            for number, entry in enumerate(checks, 1)
            if entry.when == when and bool(entry.command) == has_command and not entry.holds
        }
        if (total := sum(timeouts.values())) > limit:
            problem = (
                f"brings the total timeout for all {kind} to {total} seconds, but the limit is "
                f"{limit}"
            )
            source.refuse(
                f"checks[{max(timeouts)}].seconds",
                f"{problem}. The timeouts add up because the checks run one after another",
            )


def _check_metrics(entry: OwnCheck, key_path: str, source: ConfigSource) -> None:
    """Check that the ``holds`` condition and its metrics parse, and that the condition uses exactly
    the metrics that the entry defines. ``green.time`` refers to the metric ``time``."""
    # Imported late, because every Lambda function loads this module when it starts.
    from quorumshift.domain.deployment.analysis import Condition, parse_metric

    try:
        references = Condition(entry.holds).names if entry.holds else []
    except ValueError as error:
        source.refuse(f"{key_path}.holds", f"is invalid: {error}")
    used_metrics = {name.partition(".")[2] for name in references}
    for name in sorted(used_metrics - entry.metrics.keys()):
        source.refuse(
            f"{key_path}.holds", f'refers to the undefined metric {name}. Add metrics.{name} = "…"'
        )
    namespaces = set()
    for name, text in entry.metrics.items():
        if name not in used_metrics:
            source.refuse(f"{key_path}.metrics.{name}", "is not used in the `holds` condition")
        try:
            namespaces.add(parse_metric(text).namespace)
        except ValueError as error:
            source.refuse(f"{key_path}.metrics.{name}", f"is invalid: {error}")
    # In a condition, FILL(a, b) means a, or b if a has no data.
    if "FILL" in entry.holds and len(namespaces) > 1:
        why = "Data from another namespace can arrive later, and FILL would treat it as missing"
        source.refuse(
            f"{key_path}.holds",
            f"can use FILL only if all its metrics are in the same namespace. {why}",
        )

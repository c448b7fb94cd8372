"""The tables that say how the service is deployed, when, and who is told.

Their docstrings become docs/configuration.md.
"""

from __future__ import annotations

from dataclasses import dataclass

from quorumshift import registry
from quorumshift.config.keys import (
    OPTIONAL_SECRET,
    TIME_ZONE,
    key,
    keyword,
    one_of,
)
from quorumshift.domain.deployment.approval import APPROVALS
from quorumshift.domain.deployment.strategy import DAY_MINUTES

LONGEST_DEADLINE = 7200
"""In minutes."""
OWN_ALARMS = 4
"""CodeDeploy watches ten, and each target group has three of ours."""


@dataclass(frozen=True, slots=True)
class Deployment:
    """``[deployment]``: how traffic moves, and how long a deployment may take."""

    engine: str = key(next(iter(registry.ENGINES)), choices=lambda: registry.ENGINES)
    """Who replaces the tasks. Read docs/engines.md before you change it for a running service."""
    moved_from_codedeploy: bool = key(False)
    """With ECS: the service was created for CodeDeploy. It stays true for good."""
    config: str = key(
        "CodeDeployDefault.ECSLinear10PercentEvery1Minutes",
        pattern=r"[A-Za-z0-9_.:%/+=,@-]{1,100}",
        says="the name of a CodeDeploy configuration, or a strategy of ECS",
    )
    """How traffic moves, unless a request says otherwise."""
    termination_wait_minutes: int = key(5, least=0, most=2880)
    """How long blue stays after the traffic has moved; with ECS at most 1,380. An adopted
    deployment group has its own time: repeat it here."""
    bake_minutes: int = key(0, least=0, most=1440)
    """With ECS: how long the old tasks stay after the votes have left them, too."""
    hook_minutes: int = keyword(DAY_MINUTES, least=120, most=DAY_MINUTES)
    """For a service that the stacks create for ECS: how long ECS waits for the last hook, which
    covers ``termination_wait_minutes``, an approval and an hour for the votes."""
    poll_seconds: int = key(30, least=5, most=300)
    """The time between two polls; longer if a long deadline would fill the execution's history."""
    deadline_minutes: int = key(180, least=10, most=LONGEST_DEADLINE)
    """After this time the deployment is rolled back, which may take as long again. It must exceed
    the traffic steps, ``termination_wait_minutes`` and ``bake_minutes`` together."""
    irreversible: bool = key(False)
    """Whether the old version cannot read what the new one stores, unless a request says
    otherwise."""
    approve: tuple[str, ...] = key((), **one_of(APPROVALS))
    """Where each deployment waits for an approval, unless a request says otherwise."""
    freeze: tuple[str, ...] = key(
        (), pattern=r"[A-Za-z0-9: -]{1,60}", says="a span of weekdays or of dates (YYYY-MM-DD)"
    )
    """When nothing new is deployed, such as ``Fri 16:00 - Mon 06:00``, ``2026-12-24`` or
    ``2026-12-23 12:00 - 2027-01-02 08:00``. A rollback is always allowed."""
    freeze_time_zone: str = key("UTC", **TIME_ZONE)
    """The time zone of ``freeze``."""

    @property
    def minutes_after_traffic(self) -> int:
        """How long the old tasks stay when the new ones have all users."""
        return self.termination_wait_minutes + self.bake_minutes

    @property
    def freezes(self) -> str:
        """``freeze`` as one text."""
        return "; ".join(self.freeze)


@dataclass(frozen=True, slots=True)
class Trial:
    """``[trial]``: the load that green must bear before it gets users."""

    requests: int = key(0, least=0, most=10_000)
    """So many requests to ``service.trial_path``, of which none may fail; 0: only a few, without a
    time limit."""
    seconds: int = key(10, least=1, most=60)
    """Over which time."""
    p99_ms: int = key(1000, least=1, most=5000)
    """99 percent must be answered within so many milliseconds."""
    listener_seconds: int = keyword(30, least=0, most=120)
    """How long the test listener may still lead to blue. The hook requests the trial paths from
    each green task directly. It waits only before this load and your checks, with gRPC, or if
    tasks refuse direct requests."""


@dataclass(frozen=True, slots=True)
class Alarms:
    """``[alarms]``: what stops a deployment. Each target group has all of them."""

    response_time_seconds: float = key(1.0, least=0.001, most=60)
    """A higher mean response time raises the alarm."""
    failed_percent: float = key(5.0, least=0, most=100)
    """More answers with 5xx raise the alarm, if they are at least three; 100: never."""
    unhealthy_hosts: int = key(0, least=0, most=8)
    """More unhealthy hosts raise the alarm."""
    period_seconds: int = key(60, least=60, most=3600)
    """The length of one measurement; a multiple of 60."""
    evaluation_periods: int = key(2, least=1, most=10)
    """Measurements in a row that raise the alarm."""
    own: tuple[str, ...] = key((), pattern=r".{1,255}", says="the name of a CloudWatch alarm")
    """Up to four existing alarms that stop a deployment too. They must not fire without data."""


@dataclass(frozen=True, slots=True)
class Notifications:
    """``[notifications]``: the topic gets a message when a deployment begins, rolls back and ends,
    and when an execution fails or an event is not delivered."""

    email: str = key("", pattern=r"|[^@\s]+@[^@\s]+\.[^@\s]+", says="an e-mail address, or empty")
    """Subscribed to the topic; its owner must confirm."""
    alarms: bool = key(False)
    """Whether an alarm sends a message of its own."""
    slack_secret: str = key("", **OPTIONAL_SECRET)
    """Holds the URL of an incoming webhook. A KMS key of your own must let the function
    ``<name>-slack`` decrypt."""


@dataclass(frozen=True, slots=True)
class Schedule:
    """``[schedule]``: deploys the current revision again as a canary, to prove that deployments
    work. It moves 10 % of the traffic, and the rest after five minutes. It is skipped during
    another deployment or a freeze."""

    enabled: bool = key(False)
    """Whether it fires."""
    expression: str = key("cron(0 4 ? * MON-FRI *)")
    """``cron(…)`` of EventBridge Scheduler. ``rate(…)`` would deploy the moment it is created."""
    time_zone: str = key("UTC", **TIME_ZONE)
    """The time zone of ``expression``."""
    window_minutes: int = key(0, least=0, most=1440)
    """The deployment starts some time in this window; 0: at once."""


@dataclass(frozen=True, slots=True)
class Functions:
    """``[functions]``: what the Lambda functions run on."""

    architecture: str = key("arm64", **one_of(("arm64", "x86_64")))
    """Their processor."""
    reserve: bool = key(True)
    """Reserve two concurrent executions for each hook and the watchdog, and one for ``recover``, so
    that only one runs. A new account may have too few; ``doctor`` reports that."""

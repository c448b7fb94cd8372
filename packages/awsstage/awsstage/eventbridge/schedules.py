"""EventBridge Scheduler: schedules fire, on a clock that runs at the stage's speed.

moto stores schedules and never fires them. The clock shows the real time when the engine starts,
and from then on goes as fast as everything else: at speed 60 a day passes in 24 minutes. It can be
set to shortly before a schedule's next time. A schedule can be held: its times pass.

A one-time schedule goes by the real time, as do its creator and ECS's timestamps.
"""

from __future__ import annotations

import json
import random
import re
import threading
import time
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any
from zoneinfo import ZoneInfo

from awsstage.core.loud import NotStaged, Refused
from awsstage.core.patching import replace
from awsstage.core.permissions import denial
from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.eventbridge.cron import Cron, read_cron
from awsstage.eventbridge.events import send

_TICK_SECONDS = 0.05
_UPDATE_SERVICE = "arn:aws:scheduler:::aws-sdk:ecs:updateService"
"""The only universal target."""


@dataclass(slots=True)
class _Planned:
    """``seen``: the schedule as it was when ``due`` (on the grid) and ``fires`` were found."""

    seen: tuple[Any, ...]
    times: Times
    due: datetime | None
    fires: datetime | None


class SchedulesEngine:
    """Polls moto's schedules and fires what is due, unless it is held."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.clock = ScheduleClock(world.speed)
        self._planned: dict[str, _Planned] = {}
        self._held: set[str] = set()
        self._lock = threading.Lock()
        self._thread = threading.Thread(target=self._run, name="schedules", daemon=True)

    def install(self) -> None:
        """Refuse what would never fire."""
        from moto.scheduler.models import EventBridgeSchedulerBackend

        def create_schedule(self: Any, *rest: Any, **more: Any) -> Any:
            parse(more["schedule_expression"], more.get("schedule_expression_timezone") or "UTC")
            for unread in ("start_date", "end_date"):
                if more.get(unread):
                    raise NotStaged(f"schedule {more['name']}: {unread} would be ignored")
            return create(self, *rest, **more)

        create = replace(
            EventBridgeSchedulerBackend, "create_schedule", create_schedule, _CREATE_SCHEDULE
        )

    def start(self) -> None:
        """Start polling."""
        self._thread.start()

    def stop(self) -> None:
        """Stop polling."""
        self.world.stopping.set()
        self._thread.join(timeout=5)

    def hold(self, name: str) -> None:
        """Let the schedule ``name``, which need not be there yet, not fire until its next time is
        approached."""
        with self._lock:
            self._held.add(name)

    def approach(self, name: str, seconds: float) -> None:
        """Set the clock to so many of its seconds before the schedule ``name`` fires next, as its
        expression, time zone and window say. Raises ``LookupError`` when it never will."""
        with self._lock:
            now = self.clock.now()
            found = [each for group in _groups() for each in group.schedules.values()]
            schedule = next((each for each in found if each.name == name), None)
            fires = self._plan(schedule, now).fires if schedule else None
            own = schedule.arn if schedule else ""
            if fires is None:
                raise LookupError(
                    f"schedule {name} will not fire, because it is missing or disabled"
                )
            shown = max(now, fires - timedelta(seconds=seconds))
            if shown > now:  # who sleeps through a time is not called once for each
                self._planned = {arn: one for arn, one in self._planned.items() if arn == own}
            self.clock.run_from(shown)
            self._held.discard(name)
        said = f"the simulated time is {shown:%A %H:%M} UTC; {name} will fire at {fires:%H:%M}"
        self.world.events.say("schedule", said, schedule=name)

    def _run(self) -> None:
        while not self.world.stopping.wait(_TICK_SECONDS):
            with self._lock:
                self._look()

    def _look(self) -> None:
        now = self.clock.now()
        for group in _groups():
            for schedule in list(group.schedules.values()):
                if schedule.name in self._held:
                    continue
                planned = self._plan(schedule, now)
                if planned.due is None or planned.fires is None or planned.fires > now:
                    continue
                self._fire(schedule)
                planned.due = None if planned.times.once else planned.times.after(planned.due)
                planned.fires = _within(schedule, planned.due)
                if planned.due is None and schedule.action_after_completion == "DELETE":
                    group.delete_schedule(schedule.name)

    def _plan(self, schedule: Any, now: datetime) -> _Planned:
        zone = schedule.schedule_expression_timezone
        seen = (schedule.creation_date, schedule.state, schedule.schedule_expression, zone)
        planned = self._planned.get(schedule.arn)
        if planned is None or planned.seen != seen:
            times = parse(schedule.schedule_expression, zone)
            due = times.first(now) if schedule.state == "ENABLED" else None
            if times.once and schedule.state == "ENABLED":
                due = self.clock.shown_at(times.once) if times.first(datetime.now(UTC)) else None
            planned = _Planned(seen, times, due, _within(schedule, due))
            self._planned[schedule.arn] = planned
        return planned

    def _fire(self, schedule: Any) -> None:
        arn, body = schedule.target["Arn"], schedule.target.get("Input", "{}")
        self.world.events.say("schedule", f"{schedule.name} fired", schedule=schedule.name)
        if why := _deliver(self.world, schedule, arn, body):
            said = f"schedule {schedule.name}: delivery to {arn} failed: {why}"
            queue = schedule.target.get("DeadLetterConfig", {}).get("Arn")
            if queue and (why := _deliver(self.world, schedule, queue, body)):
                said += f"; delivery to the dead-letter queue {queue} also failed: {why}"
            self.world.events.say("error", said, schedule=schedule.name)


def _deliver(world: World, schedule: Any, arn: str, body: str) -> str:
    """Give it to the target in the name of the schedule's role; empty, or why it was not taken.
    Whatever is wrong: the next time must come all the same."""
    action = "ecs:UpdateService" if arn == _UPDATE_SERVICE else _ACTIONS.get(arn.split(":")[2], "")
    try:
        why = denial(schedule.target["RoleArn"], schedule.name, action) if action else ""
        if not why and arn == _UPDATE_SERVICE:
            _update_service(world, json.loads(body))
        elif not why:
            send(arn, body)
    except Exception as error:  # noqa: BLE001 # see above
        return str(error)
    return why


def _update_service(world: World, request: dict[str, Any]) -> None:
    """Call ECS as the universal target does, whose parameters begin with a capital letter."""
    if unknown := request.keys() - {"Cluster", "Service", "DesiredCount"}:
        raise NotStaged(f"{_UPDATE_SERVICE} with {', '.join(sorted(unknown))}")
    parameters = {name[0].lower() + name[1:]: value for name, value in request.items()}
    world.client("ecs").update_service(**parameters)


def _groups() -> list[Any]:
    from moto.scheduler.models import scheduler_backends

    return list(scheduler_backends[ACCOUNT][REGION].schedule_groups.values())


def _within(schedule: Any, due: datetime | None) -> datetime | None:
    """Some time in the flexible window that begins when it is due."""
    window = schedule.flexible_time_window
    if due is None or window.get("Mode") != "FLEXIBLE":
        return due
    return due + timedelta(minutes=random.uniform(0, window["MaximumWindowInMinutes"]))


_ACTIONS = {
    "lambda": "lambda:InvokeFunction",
    "sns": "sns:Publish",
    "sqs": "sqs:SendMessage",
    "states": "states:StartExecution",
}
"""What the role must grant for a target of this service; what is of another cannot be one."""
_CREATE_SCHEDULE = "self description end_date flexible_time_window group_name kms_key_arn name"
_CREATE_SCHEDULE += " schedule_expression schedule_expression_timezone start_date state target"
_CREATE_SCHEDULE += " action_after_completion"


# When a schedule fires: EventBridge Scheduler's `rate()`, `cron()` and `at()`.
#
# Grammar and behaviour are the EventBridge Scheduler User Guide's ("Schedule types"): a time that
# does not exist, because the clocks go forward, is skipped; one that comes twice fires the first
# time alone.


_FORM = re.compile(r"(rate|cron|at)\((.+)\)")
_RATE = re.compile(r"([1-9][0-9]*)\s+(minute|hour|day)s?")
_UNITS = {"minute": 60, "hour": 3600, "day": 86400}
_YEARS_AHEAD = 9
"""From one 29th of February to the next at the turn of a century that has none."""


@dataclass(frozen=True, slots=True)
class Times:
    """``seconds``: of a rate. ``once``: of ``at()``. ``cron``: of ``cron()``, in ``zone``."""

    zone: ZoneInfo
    seconds: int = 0
    once: datetime | None = None
    cron: Cron | None = None

    def first(self, created: datetime) -> datetime | None:
        """The first time. A rate without a start date begins at once."""
        return created if self.seconds else self.after(created)

    def after(self, moment: datetime) -> datetime | None:
        """The next time after ``moment`` (aware); ``None`` when there is none."""
        if self.seconds:
            return moment + timedelta(seconds=self.seconds)
        if self.cron is not None:
            return self._next(self.cron, moment)
        return self.once if self.once and self.once > moment else None

    def _next(self, cron: Cron, moment: datetime) -> datetime | None:
        day = moment.astimezone(self.zone).date()
        for _ in range(366 * _YEARS_AHEAD):
            if cron.falls_on(day):
                for time in cron.times():
                    local = datetime.combine(day, time, self.zone)
                    at = local.astimezone(UTC)
                    if at > moment and at.astimezone(self.zone).time() == time:
                        return at
            day += timedelta(days=1)
        return None


def parse(expression: str, zone: str = "UTC") -> Times:
    """Read a schedule's expression. Raises :class:`Refused` for what AWS would refuse."""
    found = _FORM.fullmatch(expression.strip())
    if found is None:
        raise Refused(f"the schedule expression {expression!r} is none of rate, cron and at")
    where = ZoneInfo(zone or "UTC")
    try:
        if found[1] == "cron":
            return Times(where, cron=read_cron(expression))
        if found[1] == "at":
            return Times(where, once=datetime.fromisoformat(found[2]).replace(tzinfo=where))
    except ValueError as error:
        raise Refused(f"the schedule expression {expression!r} {error}") from None
    rate = _RATE.fullmatch(found[2].strip())
    if rate is None:
        raise Refused(f"the rate {expression!r} is no number of minutes, hours or days")
    return Times(where, seconds=int(rate[1]) * _UNITS[rate[2]])


# The clock that schedules are fired by.


class ScheduleClock:
    """Begins with the real time and goes ``speed`` times as fast. Safe to use from any thread."""

    def __init__(self, speed: float) -> None:
        self._speed = speed
        self._lock = threading.Lock()
        self._shown = datetime.now(UTC)
        self._since = time.monotonic()

    def now(self) -> datetime:
        """What it shows."""
        with self._lock:
            passed = time.monotonic() - self._since
            return self._shown + timedelta(seconds=passed * self._speed)

    def shown_at(self, real: datetime) -> datetime:
        """Return what it will show at a real time."""
        return self.now() + (real - datetime.now(UTC)) * self._speed

    def run_from(self, shown: datetime) -> None:
        """Set it."""
        with self._lock:
            self._shown, self._since = shown, time.monotonic()

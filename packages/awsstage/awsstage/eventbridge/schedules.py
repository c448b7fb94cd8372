"""Fires EventBridge Scheduler's schedules, which moto only stores.

Schedules follow a simulated clock that starts at the real time and runs at the simulation's speed.
At speed 60, a day passes in 24 minutes. You can *hold* a schedule so that it doesn't fire, and move
the clock forward to shortly before a schedule's next invocation.

One-time schedules use real time, as do the code that creates them and ECS's timestamps.
"""

import json
import math
import random
import re
import threading
import time
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any
from zoneinfo import ZoneInfo

from awsstage.core.patching import patch_moto
from awsstage.core.permissions import denial
from awsstage.core.unsupported import NotStaged, Refused
from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.eventbridge.cron import Cron, parse_cron
from awsstage.eventbridge.events import send_to_target

_TICK_SECONDS = 0.05
_REAL_PACE_SECONDS = 60.0
_UPDATE_SERVICE = "arn:aws:scheduler:::aws-sdk:ecs:updateService"
"""The only universal target that the simulator supports."""


@dataclass(slots=True)
class _NextInvocation:
    """When a schedule fires next. Both times are ``None`` if it never will.

    ``fingerprint``: the schedule's settings when this was computed, to detect changes.
    ``due``: the time that the expression specifies.
    ``fires``: ``due`` plus a random delay within the flexible time window.
    """

    fingerprint: tuple[Any, ...]
    times: ScheduleExpression
    due: datetime | None
    fires: datetime | None


class SchedulesEngine:
    """Polls moto's schedules, and fires those that are due and not held."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.clock = ScheduleClock(world.speed)
        self._next_invocations: dict[str, _NextInvocation] = {}
        self._held: set[str] = set()
        self._real_paces: dict[str, float] = {}
        """When each schedule with a real pace last fired, by the monotonic clock."""
        self._lock = threading.Lock()
        self._thread = threading.Thread(target=self._run, name="schedules", daemon=True)

    def install(self) -> None:
        """Make CreateSchedule reject invalid expressions, and the unsupported start and end
        dates."""
        from moto.scheduler.models import EventBridgeSchedulerBackend

        def create_schedule(self: Any, *args: Any, **kwargs: Any) -> Any:
            parse_schedule_expression(
                kwargs["schedule_expression"], kwargs.get("schedule_expression_timezone") or "UTC"
            )
            for unsupported in ("start_date", "end_date"):
                if kwargs.get(unsupported):
                    raise NotStaged(f"schedule {kwargs['name']}: {unsupported} would be ignored")
            return original(self, *args, **kwargs)

        original = patch_moto(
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
        """Keep a schedule from firing until :meth:`approach` is called for it. It needn't exist
        yet."""
        with self._lock:
            self._held.add(name)

    def keep_real_pace(self, name: str) -> None:
        """Fire a frequent schedule at most once in a real minute, and don't report that it fired.
        Use it if the target decides by the real time whether to act. It needn't exist yet."""
        with self._lock:
            self._real_paces[name] = -math.inf

    def approach(self, name: str, seconds: float) -> None:
        """Move the clock forward to ``seconds`` before a schedule next fires, and stop holding that
        schedule. Raises ``LookupError`` if it will never fire."""
        with self._lock:
            now = self.clock.now()
            schedules = [
                candidate
                for group in _list_schedule_groups()
                for candidate in group.schedules.values()
            ]
            schedule = next((candidate for candidate in schedules if candidate.name == name), None)
            fires_at = self._plan_invocation(schedule, now).fires if schedule else None
            schedule_arn = schedule.arn if schedule else ""
            if fires_at is None:
                raise LookupError(
                    f"schedule {name} will not fire, because it is missing or disabled"
                )
            new_time = max(now, fires_at - timedelta(seconds=seconds))
            if new_time > now:  # replan other schedules, so they don't fire for skipped times
                self._next_invocations = {
                    arn: invocation
                    for arn, invocation in self._next_invocations.items()
                    if arn == schedule_arn
                }
            self.clock.run_from(new_time)
            self._held.discard(name)
        message = (
            f"the simulated time is {new_time:%A %H:%M} UTC; {name} will fire at {fires_at:%H:%M}"
        )
        self.world.events.say("schedule", message, schedule=name)

    def _run(self) -> None:
        while not self.world.stopping.wait(_TICK_SECONDS):
            with self._lock:
                self._fire_due_schedules()

    def _fire_due_schedules(self) -> None:
        now = self.clock.now()
        for group in _list_schedule_groups():
            for schedule in list(group.schedules.values()):
                if schedule.name in self._held:
                    continue
                invocation = self._plan_invocation(schedule, now)
                if invocation.due is None or invocation.fires is None or invocation.fires > now:
                    continue
                self._fire_at_its_pace(schedule)
                invocation.due = (
                    None if invocation.times.once else invocation.times.after(invocation.due)
                )
                invocation.fires = _pick_time_in_window(schedule, invocation.due)
                if invocation.due is None and schedule.action_after_completion == "DELETE":
                    group.delete_schedule(schedule.name)

    def _plan_invocation(self, schedule: Any, now: datetime) -> _NextInvocation:
        """Return a schedule's next invocation, recomputing it if the schedule is new or has
        changed."""
        zone = schedule.schedule_expression_timezone
        fingerprint = (schedule.creation_date, schedule.state, schedule.schedule_expression, zone)
        invocation = self._next_invocations.get(schedule.arn)
        if invocation is None or invocation.fingerprint != fingerprint:
            times = parse_schedule_expression(schedule.schedule_expression, zone)
            due = times.first(now) if schedule.state == "ENABLED" else None
            if times.once and schedule.state == "ENABLED":
                is_in_future = times.first(datetime.now(UTC)) is not None
                due = self.clock.shown_at(times.once) if is_in_future else None
            invocation = _NextInvocation(
                fingerprint, times, due, _pick_time_in_window(schedule, due)
            )
            self._next_invocations[schedule.arn] = invocation
        return invocation

    def _fire_at_its_pace(self, schedule: Any) -> None:
        last_fired = self._real_paces.get(schedule.name)
        if last_fired is None:
            self.world.events.say("schedule", f"{schedule.name} fired", schedule=schedule.name)
        elif time.monotonic() - last_fired < _REAL_PACE_SECONDS:
            return
        else:
            self._real_paces[schedule.name] = time.monotonic()
        self._fire(schedule)

    def _fire(self, schedule: Any) -> None:
        """Invoke the schedule's target. On failure, try the dead-letter queue and log an error."""
        arn = schedule.target["Arn"]
        body = schedule.target.get("Input", "{}")
        if failure := _try_deliver(self.world, schedule, arn, body):
            message = f"schedule {schedule.name}: delivery to {arn} failed: {failure}"
            queue = schedule.target.get("DeadLetterConfig", {}).get("Arn")
            if queue and (failure := _try_deliver(self.world, schedule, queue, body)):
                message += f"; delivery to the dead-letter queue {queue} also failed: {failure}"
            self.world.events.say("error", message, schedule=schedule.name)


def _try_deliver(world: World, schedule: Any, arn: str, body: str) -> str:
    """Send ``body`` to ``arn``, if the schedule's role allows it. Return why the delivery failed,
    or an empty string on success."""
    action = "ecs:UpdateService" if arn == _UPDATE_SERVICE else _ACTIONS.get(arn.split(":")[2], "")
    try:
        failure = denial(schedule.target["RoleArn"], schedule.name, action) if action else ""
        if not failure and arn == _UPDATE_SERVICE:
            _update_service(world, json.loads(body))
        elif not failure:
            send_to_target(arn, body)
    except Exception as error:  # noqa: BLE001 # no failure may prevent the next invocation
        return str(error)
    return failure


def _update_service(world: World, request: dict[str, Any]) -> None:
    """Call ECS as the universal target does, whose parameters begin with a capital letter."""
    if unknown := request.keys() - {"Cluster", "Service", "DesiredCount"}:
        raise NotStaged(f"{_UPDATE_SERVICE} with {', '.join(sorted(unknown))}")
    parameters = {name[0].lower() + name[1:]: value for name, value in request.items()}
    world.client("ecs").update_service(**parameters)


def _list_schedule_groups() -> list[Any]:
    from moto.scheduler.models import scheduler_backends

    return list(scheduler_backends[ACCOUNT][REGION].schedule_groups.values())


def _pick_time_in_window(schedule: Any, due: datetime | None) -> datetime | None:
    """Return a random time in the flexible window that starts at ``due``, or ``due`` if there is no
    window."""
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
"""The IAM action that a schedule's role needs, by the target's service."""
_CREATE_SCHEDULE = "self description end_date flexible_time_window group_name kms_key_arn name"
_CREATE_SCHEDULE += " schedule_expression schedule_expression_timezone start_date state target"
_CREATE_SCHEDULE += " action_after_completion"


# When a schedule fires: EventBridge Scheduler's `rate()`, `cron()` and `at()`.
#
# Grammar and behaviour are the EventBridge Scheduler User Guide's ("Schedule types"): a time that
# doesn't exist, because the clocks go forward, is skipped. A time that occurs twice fires only the
# first time.


_EXPRESSION = re.compile(r"(rate|cron|at)\((.+)\)")
_RATE = re.compile(r"([1-9][0-9]*)\s+(minute|hour|day)s?")
_UNIT_SECONDS = {"minute": 60, "hour": 3600, "day": 86400}
_MAX_SEARCH_YEARS = 9
"""Enough to reach the next 29 February, even across a century year that isn't a leap year."""


@dataclass(frozen=True, slots=True)
class ScheduleExpression:
    """A parsed schedule expression. ``rate()`` sets ``seconds``, ``at()`` sets ``once``, and
    ``cron()`` sets ``cron``, which is evaluated in ``zone``."""

    zone: ZoneInfo
    seconds: int = 0
    once: datetime | None = None
    cron: Cron | None = None

    def first(self, created: datetime) -> datetime | None:
        """Return when a new schedule is first due. A rate without a start date is due
        immediately."""
        return created if self.seconds else self.after(created)

    def after(self, moment: datetime) -> datetime | None:
        """Return the next due time after ``moment``, which must have a time zone, or ``None``."""
        if self.seconds:
            return moment + timedelta(seconds=self.seconds)
        if self.cron is not None:
            return self._find_next_cron_time(self.cron, moment)
        return self.once if self.once and self.once > moment else None

    def _find_next_cron_time(self, cron: Cron, moment: datetime) -> datetime | None:
        day = moment.astimezone(self.zone).date()
        for _ in range(366 * _MAX_SEARCH_YEARS):
            if cron.falls_on(day):
                for time_of_day in cron.times():
                    local = datetime.combine(day, time_of_day, self.zone)
                    utc = local.astimezone(UTC)
                    # A local time that daylight saving skips doesn't survive the round trip.
                    if utc > moment and utc.astimezone(self.zone).time() == time_of_day:
                        return utc
            day += timedelta(days=1)
        return None


def parse_schedule_expression(expression: str, zone: str = "UTC") -> ScheduleExpression:
    """Parse ``rate()``, ``cron()`` or ``at()``. Raises :class:`Refused` if AWS would reject it."""
    match = _EXPRESSION.fullmatch(expression.strip())
    if match is None:
        raise Refused(f"the schedule expression {expression!r} is none of rate, cron and at")
    time_zone = ZoneInfo(zone or "UTC")
    try:
        if match[1] == "cron":
            return ScheduleExpression(time_zone, cron=parse_cron(expression))
        if match[1] == "at":
            return ScheduleExpression(
                time_zone, once=datetime.fromisoformat(match[2]).replace(tzinfo=time_zone)
            )
    except ValueError as error:
        raise Refused(f"the schedule expression {expression!r} {error}") from None
    rate = _RATE.fullmatch(match[2].strip())
    if rate is None:
        raise Refused(f"the rate {expression!r} is no number of minutes, hours or days")
    return ScheduleExpression(time_zone, seconds=int(rate[1]) * _UNIT_SECONDS[rate[2]])


class ScheduleClock:
    """A thread-safe clock that starts at the real time and runs ``speed`` times as fast."""

    def __init__(self, speed: float) -> None:
        self._speed = speed
        self._lock = threading.Lock()
        self._start_time = datetime.now(UTC)
        self._set_at = time.monotonic()

    def now(self) -> datetime:
        """Return the simulated time."""
        with self._lock:
            elapsed = time.monotonic() - self._set_at
            return self._start_time + timedelta(seconds=elapsed * self._speed)

    def shown_at(self, real: datetime) -> datetime:
        """Convert a real time to the simulated time that the clock will show then."""
        return self.now() + (real - datetime.now(UTC)) * self._speed

    def run_from(self, new_time: datetime) -> None:
        """Set the clock to ``new_time``, from which it keeps running."""
        with self._lock:
            self._start_time = new_time
            self._set_at = time.monotonic()

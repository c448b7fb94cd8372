"""Tests the simulated EventBridge Scheduler: when schedules fire, and how they reach their targets.

``schedules.hold(name)`` suspends a schedule. ``schedules.approach(name, seconds)`` resumes it, and
moves the clock to that many seconds before it's due.
"""

import json
import re
import uuid
from datetime import UTC, datetime, timedelta

import pytest
from botocore.exceptions import ClientError

from awsstage.core.unsupported import Refused
from awsstage.core.world import World
from awsstage.eventbridge.schedules import ScheduleClock, parse_schedule_expression
from awsstage.server import EmbeddedAws
from awsstage.testing.plugin import Functions
from awsstage.testing.resources import function_arn, make_role
from awsstage.testing.waiting import ECHO, wait_for_event
from quorumshift.names import Names
from quorumshift_rehearsal.deploying.scheduled import NotSkipped, ScheduledExecution

FRIDAY = datetime(2026, 3, 27, 12, 0, tzinfo=UTC)


@pytest.mark.parametrize(
    ("expression", "zone", "then"),
    [
        ("cron(30 3 ? * MON-FRI *)", "UTC", "2026-03-30T03:30"),
        ("cron(0/20 12 * * ? *)", "UTC", "2026-03-27T12:20"),
        ("cron(0 4 ? * 1 *)", "UTC", "2026-03-29T04:00"),
        ("cron(15 10,14 28 MAR ? 2026)", "UTC", "2026-03-28T10:15"),
        # Berlin changes to summer time between the two days.
        ("cron(0 5 28 * ? *)", "Europe/Berlin", "2026-03-28T04:00"),
        ("cron(0 5 30 * ? *)", "Europe/Berlin", "2026-03-30T03:00"),
        ("cron(0 5 * * ? 2025)", "UTC", None),
        ("rate(5 minutes)", "UTC", "2026-03-27T12:05"),
        ("rate(1 day)", "UTC", "2026-03-28T12:00"),
        ("at(2026-04-01T08:00:00)", "Europe/Berlin", "2026-04-01T06:00"),
        ("at(2026-03-01T08:00:00)", "UTC", None),
    ],
)
def test_next_firing_time_of_cron_rate_and_at_expressions(
    expression: str, zone: str, then: str | None
) -> None:
    found = parse_schedule_expression(expression, zone).after(FRIDAY)
    expected = datetime.fromisoformat(then).replace(tzinfo=UTC) if then else None
    assert found == expected


@pytest.mark.parametrize(
    ("expression", "zone", "after", "then"),
    [
        # 2:30 does not exist on the 29th of March: the clocks go from 2:00 to 3:00.
        ("cron(30 2 * * ? *)", "Europe/Berlin", "2026-03-28T12:00", "2026-03-30T00:30"),
        ("cron(30 2,3 * * ? *)", "Europe/Berlin", "2026-03-28T12:00", "2026-03-29T01:30"),
        # It exists twice on the 25th of October: the clocks go from 3:00 to 2:00.
        ("cron(30 2 * * ? *)", "Europe/Berlin", "2026-10-24T12:00", "2026-10-25T00:30"),
        ("cron(30 2 * * ? *)", "Europe/Berlin", "2026-10-25T00:30", "2026-10-26T01:30"),
        # 2100 is not a leap year.
        ("cron(0 4 29 2 ? *)", "UTC", "2096-03-01T00:00", "2104-02-29T04:00"),
    ],
)
def test_cron_skips_nonexistent_times_and_fires_once_in_a_repeated_hour(
    expression: str, zone: str, after: str, then: str
) -> None:
    """As the User Guide has it ("Daylight savings time on EventBridge Scheduler")."""
    moment, expected = (datetime.fromisoformat(text).replace(tzinfo=UTC) for text in (after, then))
    assert parse_schedule_expression(expression, zone).after(moment) == expected


def test_rate_schedule_fires_immediately_but_cron_waits_for_its_next_time() -> None:
    assert parse_schedule_expression("rate(1 hour)").first(FRIDAY) == FRIDAY
    assert parse_schedule_expression("cron(0 12 * * ? *)").first(FRIDAY) == FRIDAY.replace(day=28)


@pytest.mark.parametrize(
    "expression",
    [
        *("every day", "cron(0 4 * * *)", "cron(60 4 * * ? *)", "cron(0 4 1 * * *)"),
        *("rate(2 weeks)", "rate(0 minutes)", "rate(1.5 hours)", "rate(minute)", "at(tomorrow)"),
    ],
)
def test_invalid_schedule_expression_is_rejected(expression: str) -> None:
    with pytest.raises(Refused):
        parse_schedule_expression(expression)


def test_a_schedule_fires_and_a_disabled_one_does_not(
    world: World, role: str, functions: Functions
) -> None:
    name, scheduler = functions(ECHO, "echo")["echo"], world.client("scheduler")
    quiet, loud = (f"schedule-{uuid.uuid4().hex[:8]}" for _ in range(2))
    for schedule, state in ((quiet, "DISABLED"), (loud, "ENABLED")):
        scheduler.create_schedule(
            Name=schedule,
            ScheduleExpression="rate(1 minute)",
            FlexibleTimeWindow={"Mode": "OFF"},
            State=state,
            Target={
                "Arn": function_arn(name),
                "RoleArn": role,
                "Input": json.dumps({"from": schedule}),
            },
        )
    try:
        wait_for_event(world, "lambda", lambda event: event.data.get("function") == name)
        lines = world.client("logs").filter_log_events(logGroupName=f"/aws/lambda/{name}")["events"]
        seen = {line["message"].strip() for line in lines if line["message"].startswith("seen ")}
        assert seen == {f"seen {json.dumps({'from': loud})}"}
    finally:
        scheduler.delete_schedule(Name=loud)


def test_schedule_clock_runs_from_the_time_it_is_set_to() -> None:
    clock = ScheduleClock(60.0)
    clock.run_from(FRIDAY)
    assert FRIDAY <= clock.now() < FRIDAY + timedelta(hours=1)
    assert clock.now() < clock.now()


def test_a_held_schedule_does_not_fire_and_others_do(
    aws: EmbeddedAws, world: World, role: str, functions: Functions
) -> None:
    """A rate schedule is due immediately, and the held one is created first, so it would otherwise
    fire first. Rehearsals hold the canary's and the periodic reconciler's schedules like this."""
    target, scheduler = functions(ECHO, "echo")["echo"], world.client("scheduler")
    held, free = (f"schedule-{uuid.uuid4().hex[:8]}" for _ in range(2))
    aws.schedules.hold(held)
    for name in (held, free):
        scheduler.create_schedule(
            Name=name,
            ScheduleExpression="rate(1 minute)",
            FlexibleTimeWindow={"Mode": "OFF"},
            Target={"Arn": function_arn(target), "RoleArn": role, "Input": "{}"},
        )
    try:
        wait_for_event(world, "schedule", lambda event: event.text == f"{free} fired")
        assert not [event for event in world.events.all("schedule") if held in event.text]
        aws.schedules.approach(held, 0)
        wait_for_event(world, "schedule", lambda event: event.text == f"{held} fired")
    finally:
        for name in (held, free):
            scheduler.delete_schedule(Name=name)


def test_a_schedule_with_a_real_pace_fires_once_in_a_real_minute_and_is_not_reported(
    aws: EmbeddedAws, world: World, role: str, functions: Functions, monkeypatch: pytest.MonkeyPatch
) -> None:
    target, scheduler = functions(ECHO, "echo")["echo"], world.client("scheduler")
    paced, free = (f"schedule-{uuid.uuid4().hex[:8]}" for _ in range(2))
    fired = []
    monkeypatch.setattr(aws.schedules, "_fire", lambda schedule: fired.append(schedule.name))
    aws.schedules.keep_real_pace(paced)
    for name in (paced, free):
        scheduler.create_schedule(
            Name=name,
            ScheduleExpression="rate(1 minute)",
            FlexibleTimeWindow={"Mode": "OFF"},
            Target={"Arn": function_arn(target), "RoleArn": role, "Input": "{}"},
        )
    try:
        wait_for_event(world, "schedule", lambda _: fired.count(free) >= 2)
        assert fired.count(paced) == 1
        assert not [event for event in world.events.all("schedule") if paced in event.text]
    finally:
        for name in (paced, free):
            scheduler.delete_schedule(Name=name)


def test_approach_moves_the_clock_to_a_held_schedule_and_fires_it_once(
    aws: EmbeddedAws, world: World, role: str, functions: Functions
) -> None:
    """The schedule is due at 04:00 in Tokyo (19:00 UTC), with a flexible window of two minutes."""
    target, scheduler = functions(ECHO, "echo")["echo"], world.client("scheduler")
    name = f"schedule-{uuid.uuid4().hex[:8]}"
    aws.schedules.hold(name)
    scheduler.create_schedule(
        Name=name,
        ScheduleExpression="cron(0 4 * * ? *)",
        ScheduleExpressionTimezone="Asia/Tokyo",
        FlexibleTimeWindow={"Mode": "FLEXIBLE", "MaximumWindowInMinutes": 2},
        Target={"Arn": function_arn(target), "RoleArn": role, "Input": "{}"},
    )
    try:
        aws.schedules.approach(name, 30)
        wait_for_event(world, "lambda", lambda event: event.data.get("function") == target)
        said = [event.text for event in world.events.all("schedule") if name in event.text]
        assert re.match(
            rf"the simulated time is \w+ (18:59|19:0[012]) UTC; {name} will fire at 19:0[012]$",
            said[0],
        )
        assert said[1:] == [f"{name} fired"]
    finally:
        scheduler.delete_schedule(Name=name)


@pytest.mark.parametrize("state", ["DISABLED", None])
def test_approach_rejects_a_disabled_or_missing_schedule(
    aws: EmbeddedAws, world: World, role: str, state: str | None
) -> None:
    name, scheduler = f"schedule-{uuid.uuid4().hex[:8]}", world.client("scheduler")
    if state:
        scheduler.create_schedule(
            Name=name,
            ScheduleExpression="cron(0 4 * * ? *)",
            FlexibleTimeWindow={"Mode": "OFF"},
            State=state,
            Target={"Arn": function_arn("x"), "RoleArn": role},
        )
    with pytest.raises(LookupError, match=f"{name} will not fire"):
        aws.schedules.approach(name, 30)


@pytest.mark.parametrize("end", ["Skipped", "Deployed"])
def test_skipped_check_raises_unless_the_scheduled_execution_was_skipped(
    aws: EmbeddedAws, world: World, role: str, end: str
) -> None:
    """A rehearsal uses this check when a schedule fires during another deployment."""
    names = Names(f"service-{uuid.uuid4().hex[:8]}")
    machine = world.client("stepfunctions").create_state_machine(
        name=names.deploy,
        definition=json.dumps({"StartAt": end, "States": {end: {"Type": "Succeed"}}}),
        roleArn=role,
    )["stateMachineArn"]
    world.client("scheduler").create_schedule(
        Name=names.canary,
        ScheduleExpression="cron(0 4 * * ? *)",
        FlexibleTimeWindow={"Mode": "OFF"},
        Target={"Arn": machine, "RoleArn": role, "Input": '{"initiator": "schedule"}'},
    )
    second = ScheduledExecution(world, names, aws.schedules)
    try:
        second.start()
    finally:
        world.client("scheduler").delete_schedule(Name=names.canary)
    assert second.initiator() == "schedule"
    if end == "Skipped":
        second.wait_until_skipped()  # doesn't raise
    else:
        with pytest.raises(NotSkipped, match="ended in the Deployed state while another"):
            second.wait_until_skipped()


@pytest.mark.parametrize(
    ("actions", "says", "kept"),
    [
        (("states:*", "sqs:SendMessage"), "State Machine Does Not Exist", True),
        (("sqs:SendMessage",), "not authorized to perform: states:StartExecution", True),
        (("states:*",), "not authorized to perform: sqs:SendMessage", False),
    ],
)
def test_failed_delivery_is_logged_and_dead_lettered_if_the_role_allows(
    world: World, actions: tuple[str, ...], says: str, kept: bool
) -> None:
    scheduler, sqs = world.client("scheduler"), world.client("sqs")
    name = f"schedule-{uuid.uuid4().hex[:8]}"
    queue = sqs.create_queue(QueueName=name)["QueueUrl"]
    scheduler.create_schedule(
        Name=name,
        ScheduleExpression="rate(30 days)",
        FlexibleTimeWindow={"Mode": "OFF"},
        Target={
            "Arn": "arn:aws:states:us-east-1:123456789012:stateMachine:nobody",
            "RoleArn": make_role(world, *actions),
            "Input": '{"lost": true}',
            "DeadLetterConfig": {"Arn": f"arn:aws:sqs:us-east-1:123456789012:{name}"},
        },
    )
    try:
        said = wait_for_event(
            world, "error", lambda event: event.text.startswith(f"schedule {name}:")
        )
        assert says in said.text
        found = sqs.receive_message(QueueUrl=queue).get("Messages", [])
        assert [json.loads(message["Body"]) for message in found] == [{"lost": True}] * kept
    finally:
        scheduler.delete_schedule(Name=name)


def test_create_schedule_rejects_an_invalid_expression(world: World, role: str) -> None:
    with pytest.raises(ClientError, match="none of rate, cron and at"):
        world.client("scheduler").create_schedule(
            Name="never",
            ScheduleExpression="daily",
            FlexibleTimeWindow={"Mode": "OFF"},
            Target={"Arn": function_arn("x"), "RoleArn": role},
        )

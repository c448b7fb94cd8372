"""Tests which alarm the ``alarm`` fault fires."""

import threading
from unittest import mock

import pytest

from quorumshift_rehearsal.faults.engines import Engine
from quorumshift_rehearsal.faults.interruptions import Interruptions


def describe_alarm(name, group=None):
    dimensions = [{"Name": "TargetGroup", "Value": f"targetgroup/{group}/1"}] if group else []
    return {"AlarmName": name, "StateValue": "OK", "Dimensions": dimensions}


ALARMS = [
    describe_alarm("orders-slow"),
    describe_alarm("blue-slow", "blue"),
    describe_alarm("green-slow", "green"),
]


@pytest.mark.parametrize(
    ("new_group", "expected"),
    [
        ("green", "green-slow"),
        ("blue", "blue-slow"),
        pytest.param("other", "orders-slow", id="no alarm watches the new version"),
    ],
)
def test_the_fault_prefers_an_alarm_on_the_new_version(new_group, expected):
    world = mock.Mock(stopping=threading.Event())
    cloudwatch = world.client.return_value
    cloudwatch.describe_alarms.return_value = {"MetricAlarms": ALARMS}
    engine = mock.create_autospec(Engine, instance=True)
    engine.list_alarms.return_value = tuple(alarm["AlarmName"] for alarm in ALARMS)
    engine.find_new_target_group.return_value = new_group
    engine.is_stopped.side_effect = [False, True]
    Interruptions(world, mock.Mock(), engine).fire_alarm()
    assert cloudwatch.set_alarm_state.call_args.kwargs["AlarmName"] == expected

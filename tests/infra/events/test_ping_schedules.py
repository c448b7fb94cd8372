"""No function is idle for so long that Lambda deactivates it."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta

import pytest

from awsstage.eventbridge.schedules import parse
from quorumshift.names import PING


@pytest.mark.parametrize("which", ["snaketron", "by_ecs"])
def test_every_function_is_called_three_times_in_14_days(which, request):
    template = request.getfixturevalue(which)
    schedules = template.of("AWS::Scheduler::Schedule").values()
    by_target = {
        template.target(one["Target"]["Arn"]): one
        for one in schedules
        if "canary" not in one["Name"]
    }
    for name, function in template.deploying_functions().items():
        schedule, own = by_target[name], function["FunctionName"]
        assert schedule["State"] == "ENABLED"
        times = parse(schedule["ScheduleExpression"])
        began = datetime(2027, 1, 1, tzinfo=UTC)
        assert times.after(times.after(times.after(began))) < began + timedelta(days=14)
        target = schedule["Target"]
        assert json.loads(target["Input"]) == ({} if own.endswith("-keep") else PING)
        may = template.granted(template.target(target["RoleArn"]))["lambda:InvokeFunction"]
        assert f"arn:aws:lambda:us-east-1:123456789012:function:{own}" in may

"""Tests finding the alarms that watch only the old version's target group."""

from unittest.mock import Mock

import pytest

from quorumshift.adapters.aws.alarms import find_serving_alarms
from quorumshift.domain.deployment.serving import ForwardedGroup


def make_metric(group):
    return {"Dimensions": [{"Name": "TargetGroup", "Value": f"targetgroup/{group}/0a1b"}]}


def make_math_alarm(*metrics):
    return {"Metrics": [{"Expression": "a / b"}, *({"MetricStat": {"Metric": m}} for m in metrics)]}


ALARMS = {
    "old": make_metric("a"),
    "old ratio": make_math_alarm(make_metric("a"), make_metric("a")),
    "new": make_metric("b"),
    "both": make_math_alarm(make_metric("a"), make_metric("b")),
    "old and service-wide": make_math_alarm(make_metric("a"), {}),
    "service-wide": {},
}


@pytest.mark.parametrize(
    ("weights", "expected"), [((100, 0), ["old", "old ratio"]), ((90, 10), []), ((0, 0), [])]
)
def test_alarm_is_selected_only_if_all_its_metrics_watch_the_sole_serving_target_group(
    weights, expected
):
    """``weights`` are the traffic weights of target groups ``a`` (old) and ``b`` (new).

    Selected alarms can be ignored, so none of them may watch the new version.
    """
    cloudwatch = Mock()
    alarms = [{"AlarmName": name, **alarm} for name, alarm in ALARMS.items()]
    cloudwatch.describe_alarms.return_value = {"MetricAlarms": alarms}
    route = [ForwardedGroup(name, weight, ()) for name, weight in zip("ab", weights, strict=True)]
    assert find_serving_alarms(cloudwatch, [*ALARMS], route) == expected

"""The alarms that watch a deployment group."""

from __future__ import annotations

import functools
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from quorumshift.adapters.aws.client import every
from quorumshift.domain.rollout.rollout import Alarm

_AT_ONCE = 100
"""The most names that one call of DescribeAlarms takes."""
_KINDS = ("MetricAlarms", "CompositeAlarms")


@dataclass(frozen=True, slots=True)
class AlarmConfiguration:
    """The alarms that watch deployments. ``off``: they stop nothing."""

    names: tuple[str, ...]
    off: bool


def alarm_configuration(
    group: Mapping[str, Any], brought: Sequence[str] | None = None
) -> AlarmConfiguration:
    """Read ``deploymentGroupInfo`` of GetDeploymentGroup. The alarms are on unless it says that
    they are off. ``brought``: those that each deployment adds, if the group is adopted."""
    configuration = group.get("alarmConfiguration") or {}
    names = tuple(str(one["name"]) for one in configuration.get("alarms") or ())
    off = configuration.get("enabled") is False
    if brought is None:
        return AlarmConfiguration(names, off)
    return AlarmConfiguration(tuple(dict.fromkeys((*brought, *(() if off else names)))), off=False)


def described(cloudwatch: Any, names: Sequence[str]) -> Iterator[dict[str, Any]]:
    """The alarms with these names that exist, as DescribeAlarms returns them."""
    for at in range(0, len(names), _AT_ONCE):
        some = list(names[at : at + _AT_ONCE])
        yield from every(functools.partial(_page, cloudwatch), "both", "NextToken", AlarmNames=some)


def alarms_of(cloudwatch: Any, found: AlarmConfiguration) -> tuple[Alarm, ...]:
    """How each of these alarms stands. None of them rings if they are off."""
    return tuple(
        Alarm(
            name=one["AlarmName"],
            ringing=one["StateValue"] == "ALARM" and not found.off,
            reason=one.get("StateReason") or "",
            off=found.off,
        )
        for one in described(cloudwatch, found.names)
    )


def _page(cloudwatch: Any, **arguments: Any) -> dict[str, Any]:
    """One page of both lists, which share one token."""
    page = cloudwatch.describe_alarms(AlarmTypes=["MetricAlarm", "CompositeAlarm"], **arguments)
    both = [one for kind in _KINDS for one in page.get(kind) or ()]
    return {"both": both, "NextToken": page.get("NextToken")}


class GroupAlarms:
    """Implements ``ports.AlarmReader`` for one deployment group."""

    def __init__(
        self,
        codedeploy: Any,
        cloudwatch: Any,
        application: str,
        group: str,
        brought: Sequence[str] | None = None,
    ) -> None:
        self._brought = brought
        self._codedeploy = codedeploy
        self._cloudwatch = cloudwatch
        self._application = application
        self._group = group

    def describe(self) -> tuple[Alarm, ...]:
        """All alarms of the group."""
        group = self._codedeploy.get_deployment_group(
            applicationName=self._application, deploymentGroupName=self._group
        )["deploymentGroupInfo"]
        return alarms_of(self._cloudwatch, alarm_configuration(group, self._brought))

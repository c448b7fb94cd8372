"""A fake Application Auto Scaling API with at most one scalable target.

moto's version doesn't support tags on targets. It also looks the service up in moto's ECS, which is
replaced when the simulated AWS runs in this process.
"""

from datetime import UTC, datetime
from typing import Any

from tests.adapters.aws.api import Api

ARN = "arn:aws:application-autoscaling:us-east-1:123456789012:scalable-target/1234abcd"


class FakeScalableTarget:
    """A scalable target, and the fake client (``api``) that manages it.

    ``suspended``: the ``SuspendedState`` flags that are set, or ``None`` if the service has no auto
    scaling.
    ``tells_arn``: whether DescribeScalableTargets includes the target's ARN.
    """

    def __init__(self, *suspended: str, scales: bool = True, tells_arn: bool = True) -> None:
        self.suspended: set[str] | None = set(suspended) if scales else None
        self.tags: dict[str, str] = {}
        self._tells_arn = tells_arn
        self.api = Api(
            "application-autoscaling",
            describe_scalable_targets=self._describe,
            register_scalable_target=self._register,
            tag_resource=self._tag,
            untag_resource=self._untag,
            list_tags_for_resource=lambda ResourceARN: {"Tags": dict(self._tags(ResourceARN))},
        )

    def _tags(self, arn: str) -> dict[str, str]:
        assert arn == ARN
        return self.tags

    def _tag(self, ResourceARN: str, Tags: dict[str, str]) -> dict[str, Any]:
        self._tags(ResourceARN).update(Tags)
        return {}

    def _untag(self, ResourceARN: str, TagKeys: list[str]) -> dict[str, Any]:
        for key in TagKeys:
            self._tags(ResourceARN).pop(key, None)
        return {}

    def _describe(self, ResourceIds: list[str], **_: Any) -> dict[str, Any]:
        if self.suspended is None:
            return {"ScalableTargets": []}
        target = {
            "ServiceNamespace": "ecs",
            "ResourceId": ResourceIds[0],
            "ScalableDimension": "ecs:service:DesiredCount",
            "MinCapacity": 3,
            "MaxCapacity": 9,
            "RoleARN": "arn:aws:iam::123456789012:role/scaling",
            "CreationTime": datetime(2026, 11, 22, tzinfo=UTC),
            "SuspendedState": dict.fromkeys(self.suspended, True),
            **({"ScalableTargetARN": ARN} if self._tells_arn else {}),
        }
        return {"ScalableTargets": [target]}

    def _register(
        self, SuspendedState: dict[str, bool], ResourceId: str, **which: Any
    ) -> dict[str, Any]:
        assert which == {
            "ServiceNamespace": "ecs",
            "ScalableDimension": "ecs:service:DesiredCount",
        }
        self.suspended = {name for name, on in SuspendedState.items() if on}
        return {"ScalableTargetARN": ARN}

"""Tests tagging scalable targets, as Application Auto Scaling documents it."""

import uuid
from typing import Any

import pytest
from botocore.exceptions import ClientError

from awsstage.autoscaling.scaling_tags import MAX_TAGS
from awsstage.core.world import World


@pytest.fixture
def scaling(world: World) -> Any:
    return world.client("application-autoscaling")


def register_target(scaling: Any) -> tuple[str, dict[str, str]]:
    """Register a scalable target, and return its ARN and the API parameters that identify it."""
    identity = {
        "ServiceNamespace": "dynamodb",
        "ResourceId": f"table/{uuid.uuid4().hex[:8]}",
        "ScalableDimension": "dynamodb:table:ReadCapacityUnits",
    }
    scaling.register_scalable_target(**identity, MinCapacity=1, MaxCapacity=9)
    namespace, resource = identity["ServiceNamespace"], identity["ResourceId"]
    (description,) = scaling.describe_scalable_targets(
        ServiceNamespace=namespace, ResourceIds=[resource]
    )["ScalableTargets"]
    return description["ScalableTargetARN"], identity


def read_tags(scaling: Any, arn: str) -> dict[str, str]:
    return dict(scaling.list_tags_for_resource(ResourceARN=arn)["Tags"])


def test_tagging_changes_only_the_specified_keys_of_the_specified_target(scaling: Any) -> None:
    (one, _), (other, _) = register_target(scaling), register_target(scaling)
    assert read_tags(scaling, one) == {}
    scaling.tag_resource(ResourceARN=one, Tags={"a": "1", "b": "2"})
    scaling.tag_resource(ResourceARN=one, Tags={"b": "3", "c": "4"})
    assert read_tags(scaling, one) == {"a": "1", "b": "3", "c": "4"}
    assert read_tags(scaling, other) == {}
    scaling.untag_resource(ResourceARN=one, TagKeys=["a", "never there"])
    assert read_tags(scaling, one) == {"b": "3", "c": "4"}


@pytest.mark.parametrize(
    ("operation", "more"),
    [
        ("tag_resource", {"Tags": {"a": "1"}}),
        ("untag_resource", {"TagKeys": ["a"]}),
        ("list_tags_for_resource", {}),
    ],
)
def test_tag_operations_fail_for_a_deregistered_or_unknown_target(
    scaling: Any, operation: str, more: dict[str, Any]
) -> None:
    arn, which = register_target(scaling)
    scaling.tag_resource(ResourceARN=arn, Tags={"a": "1"})
    scaling.deregister_scalable_target(**which)
    for gone in (arn, arn[:-4] + "none"):
        with pytest.raises(ClientError, match="ResourceNotFoundException"):
            getattr(scaling, operation)(ResourceARN=gone, **more)


def test_a_target_has_fifty_tags_at_most(scaling: Any) -> None:
    arn, _ = register_target(scaling)
    scaling.tag_resource(ResourceARN=arn, Tags={f"k{n}": "" for n in range(MAX_TAGS)})
    scaling.tag_resource(ResourceARN=arn, Tags={"k0": "again"})
    with pytest.raises(ClientError, match="TooManyTagsException"):
        scaling.tag_resource(ResourceARN=arn, Tags={"one": "more", "k0": "not set"})
    assert read_tags(scaling, arn)["k0"] == "again"
    assert len(read_tags(scaling, arn)) == MAX_TAGS == 50

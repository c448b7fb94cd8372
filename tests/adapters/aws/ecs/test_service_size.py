"""Tests changing a service's desired count, and recording a node replacement in its tags."""

from dataclasses import replace
from typing import Any

import pytest

from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.ecs.service import EcsServiceSize, record_of_replacement
from quorumshift.domain.cluster.observation import Replacement
from quorumshift.domain.cluster.replacement import TAG
from quorumshift.domain.errors import ChangeRefused
from tests.adapters.aws.api import Api, make_client_error

ARN = "arn:aws:ecs:eu-west-1:123456789012:service/c/sample"
REPLACEMENT = Replacement("0123abcd", 3, 1_790_000_000.0)  # task ID, desired count, start time


def make_adapter(**answers: Any) -> tuple[EcsServiceSize, Api]:
    """Return the adapter and its fake ECS client, for a service with a desired count of 3."""
    described = {"services": [{"serviceArn": ARN, "desiredCount": 3}]}
    api = Api("ecs", describe_services=described, **answers)
    return EcsServiceSize(Client(lambda: api), "c", "sample"), api


def test_replacement_is_stored_in_and_removed_from_service_tags() -> None:
    adapter, api = make_adapter(tag_resource={}, untag_resource={})
    adapter.remember(REPLACEMENT)
    (wrote,) = (call["tags"] for call in api.asked("tag_resource"))
    keys = [f"{TAG}:1790000000000", TAG]  # the start time in milliseconds
    assert [tag["key"] for tag in wrote] == keys[:1]
    for tag in (wrote[0], {**wrote[0], "key": TAG}):  # earlier releases wrote the plain key
        assert record_of_replacement({"tags": [{"key": "team", "value": "x"}, tag]}) == REPLACEMENT
    adapter.forget(REPLACEMENT)
    assert api.asked("untag_resource") == [{"resourceArn": ARN, "tagKeys": keys}]


def test_a_late_removal_leaves_the_record_of_a_newer_replacement() -> None:
    adapter, api = make_adapter(tag_resource={}, untag_resource={})
    newer = Replacement(REPLACEMENT.task, 3, REPLACEMENT.since + 1)
    adapter.remember(
        replace(REPLACEMENT, since=REPLACEMENT.since + 0.5)
    )  # the record has whole seconds
    adapter.remember(newer)
    adapter.forget(REPLACEMENT)
    tags = [tag for call in api.asked("tag_resource") for tag in call["tags"]]
    assert record_of_replacement({"tags": tags}) == newer
    (removal,) = api.asked("untag_resource")
    (left,) = (tag for tag in tags if tag["key"] not in removal["tagKeys"])
    assert record_of_replacement({"tags": [left]}) == newer


@pytest.mark.parametrize("tags", [[], [{"key": TAG, "value": "something else"}]])
def test_missing_or_malformed_tag_means_no_replacement(tags: list[dict[str, str]]) -> None:
    assert record_of_replacement({"tags": tags}) is None


def test_replacement_is_refused_if_its_tag_cannot_be_written() -> None:
    adapter, _ = make_adapter(tag_resource=make_client_error("AccessDeniedException"))
    with pytest.raises(ChangeRefused, match="Nothing was changed"):
        adapter.remember(REPLACEMENT)


def test_desired_count_is_changed_only_if_it_has_the_expected_old_value() -> None:
    adapter, api = make_adapter(update_service={})
    adapter.change(4, 3)  # from 4 to 3
    assert not api.asked("update_service")
    adapter.change(3, 4)
    assert api.asked("update_service") == [{"cluster": "c", "service": "sample", "desiredCount": 4}]


def test_stopping_a_task_unknown_to_ecs_is_not_an_error() -> None:
    adapter, api = make_adapter(stop_task=make_client_error("InvalidParameterException"))
    adapter.stop("0123abcd", "why")
    assert len(api.asked("stop_task")) == 1

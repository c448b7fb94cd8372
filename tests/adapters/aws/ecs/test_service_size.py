"""The number of tasks of a service, and the record of a replaced node beside it."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.ecs.service import EcsServiceSize, record_of_replacement
from quorumshift.domain.cluster.observation import Replacement
from quorumshift.domain.cluster.replacement import TAG
from quorumshift.domain.errors import ChangeRefused
from tests.adapters.aws.api import Api, refusal

ARN = "arn:aws:ecs:eu-west-1:123456789012:service/c/sample"
FOUND = Replacement("0123abcd", 3, 1_790_000_000.0)


def size(**answers: Any) -> tuple[EcsServiceSize, Api]:
    described = {"services": [{"serviceArn": ARN, "desiredCount": 3}]}
    api = Api("ecs", describe_services=described, **answers)
    return EcsServiceSize(Client(lambda: api), "c", "sample"), api


def test_the_record_stands_in_a_tag_of_the_service() -> None:
    ours, api = size(tag_resource={}, untag_resource={})
    ours.remember(FOUND)
    (wrote,) = (call["tags"] for call in api.asked("tag_resource"))
    keys = [f"{TAG}:1790000000000", TAG]
    assert [tag["key"] for tag in wrote] == keys
    for tag in wrote:
        assert record_of_replacement({"tags": [{"key": "team", "value": "x"}, tag]}) == FOUND
    ours.forget(FOUND)
    assert api.asked("untag_resource") == [{"resourceArn": ARN, "tagKeys": keys}]


def test_a_late_removal_leaves_the_record_of_a_newer_replacement() -> None:
    ours, api = size(tag_resource={}, untag_resource={})
    newer = Replacement(FOUND.task, 3, FOUND.since + 1)
    ours.remember(replace(FOUND, since=FOUND.since + 0.5))  # the record has whole seconds
    ours.remember(newer)
    ours.forget(FOUND)
    tags = [tag for call in api.asked("tag_resource") for tag in call["tags"]]
    assert record_of_replacement({"tags": tags}) == newer
    (removal,) = api.asked("untag_resource")
    (left,) = (tag for tag in tags if tag["key"] not in removal["tagKeys"])
    assert record_of_replacement({"tags": [left]}) == newer


@pytest.mark.parametrize("tags", [[], [{"key": TAG, "value": "something else"}]])
def test_without_our_record_no_node_is_replaced(tags: list[dict[str, str]]) -> None:
    assert record_of_replacement({"tags": tags}) is None


def test_without_the_record_nothing_begins() -> None:
    ours, _ = size(tag_resource=refusal("AccessDeniedException"))
    with pytest.raises(ChangeRefused, match="Nothing was changed"):
        ours.remember(FOUND)


def test_the_number_changes_only_from_what_it_should_be() -> None:
    ours, api = size(update_service={})
    ours.change(4, 3)
    assert not api.asked("update_service")
    ours.change(3, 4)
    assert api.asked("update_service") == [{"cluster": "c", "service": "sample", "desiredCount": 4}]


def test_a_task_that_ecs_has_forgotten_is_stopped() -> None:
    ours, api = size(stop_task=refusal("InvalidParameterException"))
    ours.stop("0123abcd", "why")
    assert len(api.asked("stop_task")) == 1

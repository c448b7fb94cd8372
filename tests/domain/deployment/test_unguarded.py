"""Tests how ``quorumshift plan`` describes what ECS would do without a guard."""

import pytest

from quorumshift.domain.deployment.percentages import Percentages, describe_unguarded_deployment


def build_services(service_count, desired, minimum_percent, maximum_percent, static=False):
    """Build identical services with ``desired`` tasks each. ``static`` selects static
    membership."""
    percent = {"minimumHealthyPercent": minimum_percent, "maximumPercent": maximum_percent}
    service = {"desiredCount": desired, "deploymentConfiguration": percent}
    return [Percentages(service, desired, static, votes_by_itself=False)] * service_count


@pytest.mark.parametrize(
    ("given", "does", "ends"),
    [
        (
            (3, 1, 0, 100, True),
            "stops 3 of 3 nodes before any replacement is running",
            "so it loses quorum.",
        ),
        (
            (3, 1, 100, 200, True),
            "a second task with the same member ID for 3 of 3 nodes",
            "the nodes that have the data.",
        ),
        (
            (1, 3, 100, 200),
            "stops 3 of 3 nodes as soon as the replacements are running",
            "so it loses quorum.",
        ),
        ((1, 5, 100, 134), "stops 1 of 5 nodes as soon as", "crashes later."),
        ((1, 3, 66, 100), "stops 1 of 3 nodes before", "crashes later."),
        (
            (1, 3, 50, 134),
            "before any replacement is running, and stops 1 of 3",
            "so it loses quorum.",
        ),
        ((1, 3, 100, 100), "cannot start or stop any task", "would never finish."),
    ],
)
def test_unguarded_deployment_is_predicted_from_the_minimum_and_maximum_percent(given, does, ends):
    text = describe_unguarded_deployment(build_services(*given))
    assert does in text
    assert text.endswith(ends)

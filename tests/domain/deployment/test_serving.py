"""Tests which revision is serving traffic, and which revision a rollback may return to.

``ForwardedGroup`` takes a target group's name, weight and healthy targets.
``SuccessfulDeployment(9, 7)`` means that revision 9 replaced revision 7, and histories are newest
first.
"""

import pytest

from quorumshift.domain.deployment.serving import (
    ForwardedGroup,
    Serving,
    SuccessfulDeployment,
    find_irreversible_since,
    find_previous_revision,
    summarize_serving,
)

ARN = "arn:aws:ecs:eu-west-1:123456789012:task-definition/app:"
REVISIONS = {"b1": f"{ARN}7", "b2": f"{ARN}7", "g1": f"{ARN}9", "g2": f"{ARN}9"}
NO_HEALTHY_TARGETS = (
    "no traffic is being served: the production listener forwards to green, which has no "
    "healthy targets"
)


@pytest.mark.parametrize(
    ("led", "found"),
    [
        (
            (ForwardedGroup("blue", 100, ("b1", "b2")), ForwardedGroup("green", 0, ("g1",))),
            Serving("app:7 is serving all traffic (2 healthy targets)", "app:7"),
        ),
        (
            (ForwardedGroup("green", 100, ()), ForwardedGroup("blue", 0, ("b1",))),
            Serving(NO_HEALTHY_TARGETS),
        ),
        (
            (ForwardedGroup("blue", 90, ("b1",)), ForwardedGroup("green", 10, ())),
            Serving(
                "10% of traffic is not being served: the production listener forwards to green, "
                "which has no healthy targets"
            ),
        ),
        (
            (ForwardedGroup("blue", 90, ("b1",)), ForwardedGroup("green", 10, ("g1", "g2"))),
            Serving(
                "traffic is split between app:7 (1 healthy target) and app:9 (2 healthy targets)"
            ),
        ),
        (
            (ForwardedGroup("blue", 100, ("x1",)),),
            Serving("a target outside this service is serving all traffic (1 healthy target)"),
        ),
        (
            (ForwardedGroup("green", 10, ("g1",)), ForwardedGroup("blue", 90, ("b1",))),
            Serving(
                "traffic is split between app:7 (1 healthy target) and app:9 (1 healthy target)"
            ),
        ),
        (
            # 99.9% isn't rounded to 100%.
            (ForwardedGroup("blue", 1, ("b1",)), ForwardedGroup("green", 999, ())),
            Serving(
                "99% of traffic is not being served: the production listener forwards to green, "
                "which has no healthy targets"
            ),
        ),
        (
            (),
            Serving(
                "no traffic is being served: the production listener does not forward to any "
                "target group"
            ),
        ),
    ],
)
def test_serving_summary_follows_the_weights_and_healthy_targets(
    led: tuple[ForwardedGroup, ...], found: Serving
) -> None:
    assert summarize_serving(led, REVISIONS) == found


# The previous revision is the one that served before, however often the live one was deployed.


FIFTY_REDEPLOYMENTS = [SuccessfulDeployment(9, 9)] * 50


@pytest.mark.parametrize(
    ("serving", "deployed", "found"),
    [
        (
            9,
            [SuccessfulDeployment(9, 7), SuccessfulDeployment(7, 1)],
            7,
        ),  # 8 was rolled back, so it is not among them
        (9, [*FIFTY_REDEPLOYMENTS, SuccessfulDeployment(9, 7), SuccessfulDeployment(7, 1)], 7),
        (
            9,
            [*[SuccessfulDeployment(9)] * 50, SuccessfulDeployment(9), SuccessfulDeployment(7)],
            7,
        ),  # metadata without the previous revision
        (
            2,
            [SuccessfulDeployment(2, 1)],
            1,
        ),  # the service's first deployment
        (
            7,
            [SuccessfulDeployment(7, 9), SuccessfulDeployment(9, 7)],
            9,
        ),  # a rollback can be rolled back
        (
            7,
            [SuccessfulDeployment(9, 7), SuccessfulDeployment(7, 1)],
            9,
        ),  # somebody else brought 7 back
        (9, [*FIFTY_REDEPLOYMENTS], None),
        (9, [], None),
    ],
)
def test_previous_revision_is_the_last_different_revision_that_served(
    serving: int, deployed: list[SuccessfulDeployment], found: int | None
) -> None:
    assert find_previous_revision(serving, deployed) == found


@pytest.mark.parametrize(
    ("target", "deployed", "found"),
    [
        (7, [SuccessfulDeployment(9, 7, irreversible=True), SuccessfulDeployment(7, 1)], 9),
        (1, [SuccessfulDeployment(9, 7, irreversible=True), SuccessfulDeployment(7, 1)], 9),
        (7, [SuccessfulDeployment(10, 9), SuccessfulDeployment(9, 7, irreversible=True)], 9),
        (
            9,
            [SuccessfulDeployment(10, 9), SuccessfulDeployment(9, 7, irreversible=True)],
            None,
        ),  # revision 9 wrote the data
        (12, [SuccessfulDeployment(9, 7, irreversible=True)], None),  # registered since
        (9, [SuccessfulDeployment(3, 9, irreversible=True)], 3),  # deployment order counts
        (7, [SuccessfulDeployment(9, 7), SuccessfulDeployment(7, 1)], None),
        (
            7,
            [SuccessfulDeployment(7, 9), SuccessfulDeployment(9, 7, irreversible=True)],
            None,
        ),  # somebody converted the data back
        (7, [], None),
    ],
)
def test_irreversible_deployment_since_the_rollback_target_is_found(
    target: int, deployed: list[SuccessfulDeployment], found: int | None
) -> None:
    """``found`` is the revision that blocks a rollback to ``target``, if any."""
    assert find_irreversible_since(target, deployed) == found

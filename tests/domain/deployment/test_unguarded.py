"""What ``plan`` says that ECS would do without a guard."""

import pytest

from quorumshift.domain.deployment.percentages import Percentages, unguarded_text


def services(count, desired, low, high, static=False):
    percent = {"minimumHealthyPercent": low, "maximumPercent": high}
    service = {"desiredCount": desired, "deploymentConfiguration": percent}
    return [Percentages(service, desired, static, votes_by_itself=False)] * count


@pytest.mark.parametrize(
    ("given", "does", "ends"),
    [
        ((3, 1, 0, 100, True), "stops 3 of 3 nodes before any new one runs", "so it is lost."),
        ((3, 1, 100, 200, True), "a twin beside 3 of 3 nodes", "the nodes with the data."),
        ((1, 3, 100, 200), "stops 3 of 3 nodes once as many new tasks run", "so it is lost."),
        ((1, 5, 100, 134), "stops 1 of 5 nodes once", "crashes later."),
        ((1, 3, 66, 100), "stops 1 of 3 nodes before", "crashes later."),
        ((1, 3, 50, 134), "before any new one runs, and stops 1 of 3", "so it is lost."),
        ((1, 3, 100, 100), "can neither start a task nor stop one", "never ends."),
    ],
)
def test_it_follows_the_percentages(given, does, ends):
    text = unguarded_text(services(*given))
    assert does in text
    assert text.endswith(ends)

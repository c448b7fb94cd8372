"""Tests the ``allowDegraded`` override under random faults, and its engine-specific limits."""

import pytest

from quorumshift.engines.ecs.listing import MAX_METADATA_AGE_SECONDS, ListedDeployments
from tests.crash.campaign import tally_of_seeds
from tests.crash.degraded import ALLOW_DEGRADED_REQUEST, DEGRADED_ENGINES
from tests.crash.outages import TotalOutage
from tests.crash.scripted import BLUE_2, Stepped


@pytest.mark.slow
@pytest.mark.parametrize("first", [0, 60, 120])
def test_random_faults_on_a_degraded_cluster_break_no_invariant(first):
    tally = tally_of_seeds(range(first, first + 60), DEGRADED_ENGINES)
    assert not tally.wrong, "\n".join(tally.wrong)
    assert {"Deployed", "RolledBack"} <= tally.ends.keys()


@pytest.mark.parametrize(
    ("age", "status"), [(0, "SUCCEEDED"), (MAX_METADATA_AGE_SECONDS + 1, "FAILED")]
)
def test_first_ecs_hook_honours_allow_degraded_in_its_event_unless_it_is_stale(
    monkeypatch, age, status
):
    """One voter is down, and the deployment's metadata can't be read from ECS, so the hook can only
    pass by using the metadata in its event."""
    world = Stepped("ecs")
    with world.patched():
        world.deploy("BeforeInstall", **ALLOW_DEGRADED_REQUEST)
        monkeypatch.setattr(ListedDeployments, "read_metadata", lambda *_: None)
        world.make_unresponsive(BLUE_2)
        world.sleep(age)
        assert world.invoke_hook() == status


@pytest.mark.extended
def test_first_ecs_hook_learns_from_its_event_that_the_deployment_starts_empty(monkeypatch):
    """ECS may not show the metadata until the first hook has logged it."""
    world, read_metadata = TotalOutage("ecs"), ListedDeployments.read_metadata
    monkeypatch.setattr(
        ListedDeployments,
        "read_metadata",
        lambda *arguments: read_metadata(*arguments) if world.evidence else None,
    )
    world.run_to_end()
    assert world.end == ("Deployed", "")

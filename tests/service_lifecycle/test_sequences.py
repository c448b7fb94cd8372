"""Tests random sequences of operations, such as deployments and rollbacks, on one service.

After each operation, ``run_sequence`` asserts that the simulated service's image, setting,
migrations and pending settings match a simple model.
"""

import pytest

from tests.service_lifecycle import sequences
from tests.service_lifecycle.sequences import ENGINES, OPERATIONS, choose_operations, run_sequence

pytestmark = pytest.mark.extended

SEEDS = (*range(11), 32)
"""In seed 10, a rollback follows a failed release. In seed 32, a node is lost just after a
rollback, which starts a reverse handover."""


@pytest.mark.parametrize("engine", ENGINES)
@pytest.mark.parametrize("seed", SEEDS)
def test_the_service_matches_the_model_after_every_operation(seed, engine):
    run_sequence(engine, choose_operations(seed), seed)


@pytest.mark.parametrize("engine", ENGINES)
def test_a_rolled_back_setting_stays_pending_after_the_next_release(engine):
    apply = sequences.apply_settings
    run_sequence(engine, [apply, sequences.roll_back, sequences.deploy, apply])


def test_the_seeds_cover_every_operation():
    assert {one for seed in SEEDS for one in choose_operations(seed)} == set(OPERATIONS)


@pytest.mark.parametrize(
    ("target", "bug", "operation", "failure"),
    [
        pytest.param(
            "quorumshift.usecases.deployment.revisions.RevisionChooser._keep_serving_image",
            lambda self, choice: choice,
            sequences.apply_settings,
            r"serving \[\('v1', 'changed",
            id="new settings bring back the first image",
        ),
        pytest.param(
            "quorumshift.usecases.deployment.revisions.list_changed_settings",
            lambda *_: [],
            sequences.apply_settings,
            r"serving \[\('v2', 'initial",
            id="new settings are ignored",
        ),
        pytest.param(
            "quorumshift.domain.request.request.Request.replaces_preparation",
            True,
            sequences.migrate_while_canary_fires,
            "schedule.* ended in Deployed",
            id="the canary beats a release",
        ),
        pytest.param(
            "quorumshift.domain.request.request.Request.is_maintenance",
            False,
            sequences.retire_tasks,
            r"migrated \['v2', 'v2'\]",
            id="a retirement runs the migration",
        ),
    ],
)
def test_a_sequence_detects_a_planted_bug(target, bug, operation, failure, monkeypatch):
    """``bug`` replaces ``target``, and ``failure`` matches the resulting assertion message. The
    *canary* is the scheduled deployment."""
    monkeypatch.setattr(target, bug)
    with pytest.raises(AssertionError, match=failure):
        run_sequence("codedeploy", [operation])


def test_a_sequence_detects_a_lost_quorum():
    def lose_two_nodes(service, model, rng):
        service.lose(*sorted(service.voters)[:2])

    with pytest.raises(AssertionError, match="the cluster has lost its quorum"):
        run_sequence("codedeploy", [lose_two_nodes])

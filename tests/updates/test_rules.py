"""Tests which edits of ``quorumshift.toml`` a stack update refuses, and what it recommends
instead.

The service is ``orders``. By default, CodeDeploy deploys it (``by_codedeploy``), and its health
check is ``HealthCheck(8080, "/health", 5)``: the port, path and timeout. ``revisions`` are the
revisions in use.
"""

import pytest

from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.updates.model import Edit, HealthCheck, Revision
from quorumshift.updates.rules import list_refusals
from tests.synthesized import ROOT
from tests.updates.services import ENGINES, FAMILY, REGISTRY, SECRETS, FakeService, make_edit

MOVED = {"deployment.engine": "ecs", "deployment.moved_from_codedeploy": True}
NEW_PATH = {"service.health_path": "/healthz"}
GENERATED = {"service.secrets": {"KEY": "old"}}
ADOPTED = {"adopt.secrets": {"KEY": "orders/old#key"}}
USES_SECRET = (
    Revision(f"{FAMILY}:4", secrets=(f"{SECRETS}:orders/old-a1B2c3:key::",)),
    Revision(f"{FAMILY}:5", secrets=(f"{SECRETS}:orders/older",)),
)


def explain_refusal(before, changes, **state):
    """Return why the edit is refused, or an empty string if it's allowed. ``state`` overrides
    ``FakeService``, whose three tasks fail any new health check by default."""
    return " ".join(list_refusals(make_edit(before, changes), FakeService(**state)))


@pytest.mark.parametrize("engine", ENGINES)
def test_a_fixed_key_can_change_only_until_the_service_exists(engine):
    edit = ENGINES[engine], {"service.port": 8081}
    assert explain_refusal(*edit) == (
        "service.port cannot be changed while the service is running. Set it back to 8080."
    )
    assert explain_refusal(*edit, desired_count=0)  # locked tasks outlive a scale-in
    assert not explain_refusal(*edit, is_created=False)


def test_writing_out_a_default_name_is_not_a_change():
    assert not explain_refusal({}, {"names.cluster": "orders-cluster"})
    assert '"orders-cluster"' in explain_refusal({}, {"names.cluster": "main"})


def test_a_recovery_port_can_be_added_but_not_moved_or_removed():
    added = {"raft.recovery_port": 2381}
    assert not explain_refusal({}, added)
    assert "back to 2381" in explain_refusal(added, {"raft.recovery_port": 2382})
    assert "back to 2381" in explain_refusal(added, {"raft.recovery_port": 0})


def test_cloud_map_cannot_be_added_under_codedeploy():
    added = {"discovery.cloud_map": "orders.internal"}
    assert "discovery.cloud_map" in explain_refusal({}, added)
    assert not explain_refusal(ENGINES["ecs"], added, by_codedeploy=False)


def test_forcing_covers_only_the_listed_key_and_only_one_update_and_its_revert():
    force = {"environment.force_changes": ["environment.permissions_boundary"]}
    boundary = {"environment.permissions_boundary": "team"}
    edit = make_edit({}, force | boundary)
    assert list_refusals(edit, FakeService()) == []
    assert list_refusals(Edit(edit.new, edit.old), FakeService()) == []
    assert "permissions_boundary" in explain_refusal(force, boundary)  # forced in an earlier update
    assert "raft.port" in explain_refusal({}, force | {"raft.port": 2479})


@pytest.mark.parametrize("engine", ENGINES)
def test_another_environments_configuration_is_refused_unless_the_rename_is_forced(engine):
    production = ENGINES[engine] | {"environment.name": "prod"}
    staging, force = (
        {"environment.name": "staging"},
        {"environment.force_changes": ["environment.name"]},
    )
    refusal = explain_refusal(production, staging)
    assert "is for the staging environment, but these stacks are prod" in refusal
    assert 'add "environment.name" to environment.force_changes' in refusal
    assert not explain_refusal(production, staging | force)


def test_a_leftover_force_entry_does_not_admit_another_environments_configuration():
    production = {"environment.name": "prod", "environment.force_changes": ["environment.name"]}
    for forced_keys in ([], ["environment.name"]):
        staging = {"environment.name": "staging", "environment.force_changes": forced_keys}
        assert "first remove" in explain_refusal(production, staging)


def test_a_failing_health_check_cannot_be_forced():
    assert "404" in explain_refusal({}, NEW_PATH | {"environment.force_changes": [*NEW_PATH]})


@pytest.mark.guard
def test_the_engine_changes_only_through_the_migration_from_codedeploy():
    undo = {"deployment.engine": "codedeploy", "deployment.moved_from_codedeploy": False}
    assert not explain_refusal({}, MOVED)
    assert not explain_refusal(MOVED, undo)  # the service hasn't actually migrated yet
    assert "deployment.engine" in explain_refusal(MOVED, undo, by_codedeploy=False)
    assert "deployment.engine" in explain_refusal({}, ENGINES["ecs"])
    assert "deployment.engine" in explain_refusal(MOVED, undo | ENGINES["rolling"])
    assert "moved_from_codedeploy" in explain_refusal(ENGINES["ecs"], MOVED)


@pytest.mark.parametrize(
    ("states", "statuses", "expected"),
    [
        # Each task's current target health, and its response to the new check (0 is none). The
        # tasks are at 10.0.0.1 and 10.0.0.2.
        pytest.param("healthy healthy", (200, 204), "", id="all pass"),
        pytest.param("healthy healthy", (200, 404), "10.0.0.2 returned 404", id="one fails"),
        pytest.param("healthy healthy", (200, 302), "10.0.0.2 returned 302", id="redirect"),
        pytest.param("healthy healthy", (200, 0), "10.0.0.2 did not respond", id="timeout"),
        pytest.param("healthy healthy", (200,), "10.0.0.2 did not respond", id="untested target"),
        pytest.param("healthy unavailable", (200, 404), "10.0.0.2", id="unknown state"),
        pytest.param("healthy unhealthy", (200, 0), "", id="a hung task is no worse off"),
        pytest.param("unhealthy initial", (200, 0), "", id="repair"),
        pytest.param("unhealthy unhealthy", (404, 404), "returned 404", id="wrong repair"),
        pytest.param("", (), "", id="no tasks"),
    ],
)
def test_the_serving_tasks_must_pass_a_new_health_check(states, statuses, expected):
    reason = explain_refusal({}, NEW_PATH, states=states.split(), statuses=statuses)
    assert expected in reason
    assert bool(reason) == bool(expected)


@pytest.mark.guard
def test_health_check_is_tried_on_the_tasks_only_if_the_edit_makes_it_stricter():
    assert "within 2 s" in explain_refusal({}, {"load_balancer.health_timeout_seconds": 2})
    assert not explain_refusal({}, {"load_balancer.health_timeout_seconds": 9})
    assert not explain_refusal(ENGINES["rolling"], NEW_PATH)  # no load balancer


def test_an_edit_is_compared_with_a_health_check_that_was_changed_manually():
    repaired = HealthCheck(8080, "/healthz", 5)
    assert not explain_refusal({}, NEW_PATH, health_check=repaired)
    restoring = explain_refusal({}, {"load_balancer.healthy_threshold": 3}, health_check=repaired)
    assert "GET /health on" in restoring  # the update would restore the configured path


def test_the_health_port_moves_only_while_both_ports_are_open():
    start = {"service.health_port": 8081, "service.trial_path": "/"}
    opened = start | {"service.extra_health_port": 8082}
    moved = start | {"service.health_port": 8082, "service.extra_health_port": 8081}
    state = {"health_check": HealthCheck(8081, "/health", 5), "statuses": (200,) * 3}
    assert "extra_health_port = 8082 first" in explain_refusal(start, moved, **state)
    assert not explain_refusal(start, opened, **state)
    assert "would close port 8081" in explain_refusal(
        opened, {"service.health_port": 8082}, **state
    )
    assert not explain_refusal(opened, moved, **state)
    closed = {"service.extra_health_port": 0}
    assert "would close port 8081" in explain_refusal(moved, closed, **state)
    assert not explain_refusal(moved, closed, health_check=HealthCheck(8082, "/health", 5))


@pytest.mark.parametrize(
    ("before", "changes"),
    [
        (GENERATED, {"service.secrets": {"KEY": "new"}}),
        (ADOPTED, {"adopt.secrets": {"KEY": "orders/new#key"}}),
        ({"adopt.retired_secrets": ["orders/old"]}, {"adopt.retired_secrets": []}),
        (
            {"database.secret": "orders/old", "database.environment": {"DB": "host"}},
            {"database.secret": "orders/new"},
        ),
    ],
)
def test_a_secret_in_use_must_stay_readable(before, changes):
    reason = explain_refusal(before, changes, revisions=USES_SECRET)
    assert "start orders:4 without the secret orders/old." in reason
    assert '"orders/old" in adopt.retired_secrets' in reason
    retired = changes | {"adopt.retired_secrets": ["orders/old"]}
    assert not explain_refusal(before, retired, revisions=USES_SECRET)
    assert not explain_refusal(before, changes, revisions=USES_SECRET[1:])


def test_a_generated_secret_in_use_must_not_be_deleted():
    removed = {"service.secrets": {}}
    advice = 'KEY = "old" under [service.retired_secrets]'
    assert advice in explain_refusal(GENERATED, removed, revisions=USES_SECRET)
    assert advice in explain_refusal(GENERATED, removed | ADOPTED, revisions=USES_SECRET)
    retired = removed | {"service.retired_secrets": {"KEY": "old"}}
    assert not explain_refusal(GENERATED, retired, revisions=USES_SECRET)
    in_production = GENERATED | {"environment.name": "prod"}  # where the secret is retained
    assert not explain_refusal(in_production, removed | ADOPTED, revisions=USES_SECRET)


def test_a_secret_is_recognized_by_name_or_arn_but_only_in_its_own_account():
    arn = f"{SECRETS}:orders/old-a1B2c3"
    assert not explain_refusal(ADOPTED, {"adopt.secrets": {"KEY": arn}}, revisions=USES_SECRET)
    assert not explain_refusal({"adopt.secrets": {"KEY": arn}}, ADOPTED, revisions=USES_SECRET)
    foreign = {"adopt.secrets": {"KEY": arn.replace("123456789012", "210987654321")}}
    assert explain_refusal(ADOPTED, foreign, revisions=USES_SECRET)


@pytest.mark.parametrize(
    ("retired", "error"),
    [({"KEY": "older"}, "adopt.retired_secrets instead"), ({"OTHER": "old"}, "must differ")],
)
def test_a_secret_cannot_be_both_current_and_retired(retired, error):
    with pytest.raises(InvalidConfiguration, match=error):
        make_edit(GENERATED, {"service.retired_secrets": retired})


def test_a_repository_in_use_must_stay_allowed():
    revisions = [Revision(f"{FAMILY}:4", images=(f"{REGISTRY}/orders:v1", "nginx"))]
    renamed = {"names.repository": "shop"}
    allowed = renamed | {"images.allow": [f"{REGISTRY}/orders"]}
    advice = f'"{REGISTRY}/orders" in images.allow'
    assert advice in explain_refusal({}, renamed, revisions=revisions)
    assert not explain_refusal({}, allowed, revisions=revisions)
    assert advice in explain_refusal(allowed, {"images.allow": []}, revisions=revisions)
    assert not explain_refusal(allowed, {"images.allow": [f"{REGISTRY}/*"]}, revisions=revisions)


def test_a_kms_key_cannot_be_removed_once_it_is_deployed():
    before, removed = {"service.kms_key_variable": "SEAL"}, {"service.kms_key_variable": ""}
    revisions = [Revision(f"{FAMILY}:4", kms_variables=("SEAL",))]
    assert "would lose the KMS key" in explain_refusal(before, removed, revisions=revisions)
    assert not explain_refusal(before, {"service.kms_key_variable": "KEY"}, revisions=revisions)
    assert not explain_refusal(before, removed, revisions=USES_SECRET)


@pytest.mark.parametrize(
    ("changes", "engines"),
    [
        ({"load_balancer.listener_port": 81}, ["codedeploy"]),
        ({"load_balancer.rule_priority": 7}, ["ecs"]),
        ({"environment.tags": {"team": "data"}}, ["codedeploy", "ecs"]),
    ],
)
def test_an_edit_that_resets_the_weights_is_refused_while_green_serves(changes, engines):
    for engine in ("codedeploy", "ecs"):
        reason = explain_refusal(ENGINES[engine], changes, listener_refusal="green is serving")
        assert bool(reason) == (engine in engines)
        assert not explain_refusal(ENGINES[engine], changes)


@pytest.mark.guard
def test_an_unrelated_edit_must_not_undo_a_scale_out():
    alarms = {"alarms.own": ["errors"]}
    # With `ecs`, alarms are part of the service, so updating them restores the configured count.
    assert "from 5 tasks to 3" in explain_refusal(ENGINES["ecs"], alarms, desired_count=5)
    assert not explain_refusal(
        ENGINES["ecs"], alarms | {"service.desired_count": 5}, desired_count=5
    )
    assert not explain_refusal(ENGINES["codedeploy"], alarms, desired_count=5)
    tags = {"environment.tags": {"team": "data"}}
    assert "from 5 tasks to 3" in explain_refusal(ENGINES["rolling"], tags, desired_count=5)


def test_scaling_in_requires_reconciliation():
    seven, three = ENGINES["ecs"] | {"service.desired_count": 7}, {"service.desired_count": 3}
    assert not explain_refusal(seven, three, desired_count=7, by_codedeploy=False)
    assert "would stop voters" in explain_refusal(
        seven | {"raft.reconcile": False}, three, desired_count=7, by_codedeploy=False
    )


def test_cloudformation_must_not_update_a_service_that_has_left_codedeploy():
    assert "update-service" in explain_refusal(
        MOVED, {"service.desired_count": 5}, by_codedeploy=False
    )


@pytest.mark.parametrize("current", [3, 7])
def test_with_codedeploy_a_new_desired_count_is_refused_with_the_command_that_scales(current):
    refusal = explain_refusal({}, {"service.desired_count": 5}, desired_count=current)
    command = "aws ecs update-service --cluster orders-cluster --service orders --desired-count 5"
    assert f"`{command}`" in refusal


def test_an_adopted_services_desired_count_can_only_follow_its_task_count():
    edit = make_edit({}, {"service.desired_count": 5}, ROOT / "examples/adopt/quorumshift.toml")
    assert "--desired-count 5" in " ".join(list_refusals(edit, FakeService(desired_count=3)))
    assert not list_refusals(edit, FakeService(desired_count=5))


def test_the_stacks_refuse_another_id_unless_an_update_forces_it():
    ours, theirs = {"service.id": "a1"}, {"service.id": "b2"}
    force = {"environment.force_changes": ["service.id"]}
    assert "differ in service.id" in explain_refusal(ours, theirs)
    assert not explain_refusal(ours, theirs | force)
    assert explain_refusal(ours | force, theirs | {"environment.force_changes": []})

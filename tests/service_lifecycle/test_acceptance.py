"""Tests one blue/green service from its creation to its removal, with real etcd under load.

The operator uses only commands from the manual. The test runs this module as a program, because a
process can hold only one simulated AWS. Pass ``-s`` to pytest to follow the transcript.

Some bugs appear only once a service has a history, so one cluster goes through all these steps:

1. Create the service with quorumshift 0.6.0, deploy v2, and upgrade quorumshift.
2. Move the health check, first to a path that the tasks don't serve, and one that needs a quorum.
3. Switch a secret, and lose a node before the change is applied.
4. Change an environment variable and apply it.
5. Deploy v3 with a migration, while a scheduled deployment starts.
6. Deploy v4, roll it back, and change a setting while the schema is newer than the image.
7. Delete the serving image, lose the leader, and deploy a fix.
8. Scale to five nodes, and receive a retirement notice for every task.
9. Delete a key, restore it from a snapshot while clients write, and undo that restore.
10. Remove the service, and check which resources remain.

The CodeDeploy run manages its stacks with the real CDK CLI, and the ECS run with ``install`` and
``uninstall``.

Between steps, the test checks each task's image, environment variable, traffic, vote and lock, and
reads back every write acknowledged so far.

Here, the *canary* is the scheduled deployment. ``status`` mentions ``--apply-settings`` only while
a setting is waiting to be deployed.
"""

import subprocess
import sys
from pathlib import Path

import pytest

from quorumshift import starter
from tests.service_lifecycle.restoring import restore_and_undo

MIGRATE = {"name": "migrate", "when": "pre-deploy", "function": "orders-migrate", "seconds": 600}
REFUSED = 4
PROVISIONERS = {"codedeploy": "cdk", "ecs": "install"}


@pytest.mark.slow
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("engine", PROVISIONERS)
def test_a_service_works_from_creation_to_removal(engine, tmp_path):
    command = [sys.executable, "-m", __name__, engine, tmp_path]
    subprocess.run(command, cwd=Path(__file__).parents[2], check=True)


def run_whole_life(service, terminal):
    """``expect`` checks the image, the variable, the votes, the locks and every write so far."""
    service.bring_up()  # with quorumshift 0.6.0
    service.expect("v1", retention="1h")

    terminal.run("quorumshift deploy --image v2 --yes")
    service.expect("v2", retention="1h")

    upgrade_quorumshift(service, terminal)
    service.expect("v2", retention="1h")

    move_the_health_check(service, terminal)
    service.expect("v2", retention="1h")

    switch_a_secret_and_lose_a_node(service, terminal)
    service.expect("v2", retention="1h")
    assert service.uses_secret("orders/first")

    change_a_variable(service, terminal)
    service.expect("v2", retention="2h")
    assert service.uses_secret("orders/second")
    assert not service.uses_secret("orders/first")

    migrate_while_the_canary_fires(service, terminal)
    service.expect("v3", retention="2h")

    roll_back_a_bad_version(service, terminal)
    service.expect("v3", retention="2h")

    finish_removing_the_secret(terminal)
    change_a_setting_after_the_rollback(service, terminal)
    service.expect("v3", retention="3h")

    fix_a_degraded_cluster(service, terminal)
    service.expect("v5", retention="3h")

    scale_to_five(service, terminal)
    service.expect("v5", retention="3h", nodes=5)

    retire_the_tasks(service)
    service.expect("v5", retention="3h", nodes=5)

    deleted_key = service.delete_a_verified_key()  # proves that the checks above can fail
    with pytest.raises(AssertionError, match="writes from earlier steps were lost"):
        service.expect("v5", retention="3h", nodes=5)

    restore_and_undo(service, terminal, deleted_key, nodes=5)

    remove_everything(service, terminal)


def upgrade_quorumshift(service, terminal):
    tasks = service.list_tasks()
    terminal.install_quorumshift()
    assert "The stacks run quorumshift 0.6.0" in terminal.run("quorumshift status", REFUSED)
    if terminal.provisioner == "cdk":
        terminal.run("quorumshift synth")
        assert "NetworkUpdateCheck" in terminal.run("npx aws-cdk diff --app cdk.out")
    terminal.update_stacks()
    terminal.run("quorumshift doctor")
    assert "--apply-settings" not in terminal.run("quorumshift status")
    assert service.list_tasks() == tasks
    # The next image gets the new launcher, which `recover --overwrite` needs.
    (terminal.project / starter.LAUNCHER).write_bytes(starter.build_launcher("etcd"))


def move_the_health_check(service, terminal):
    tasks = service.list_tasks()
    assert "returned 404" in terminal.expect_refusal({"service.health_path": "/healthz"})
    assert "quorum" in terminal.expect_refusal({"service.health_path": "/health"})
    assert service.list_health_paths() == {"/livez"}
    terminal.update_stacks({"service.health_path": "/livez?moved"})
    assert service.list_health_paths() == {"/livez?moved"}
    assert service.list_tasks() == tasks


def switch_a_secret_and_lose_a_node(service, terminal):
    switch = {"service.secrets.SESSION_KEY": "second"}
    assert '"orders/first" in adopt.retired_secrets' in terminal.expect_refusal(switch)
    terminal.update_stacks(switch | {"adopt.retired_secrets": ["orders/first"]})
    service.kill_follower()


def finish_removing_the_secret(terminal):
    terminal.update_stacks({"adopt.retired_secrets": []})
    terminal.run("aws secretsmanager delete-secret --secret-id orders/first")


def change_a_variable(service, terminal):
    terminal.edit_configuration({"service.environment.ETCD_AUTO_COMPACTION_RETENTION": "2h"})
    terminal.update_stacks()
    service.expect("v2", retention="1h")
    assert "quorumshift deploy --apply-settings" in terminal.run("quorumshift status")
    command = "install" if terminal.provisioner == "install" else "deploy"
    terminal.run(f"quorumshift {command} --apply-settings --yes")
    assert "--apply-settings" not in terminal.run("quorumshift status")


def migrate_while_the_canary_fires(service, terminal):
    service.push_image("v3")
    terminal.edit_configuration({"checks": [MIGRATE]})
    # The stacks don't have the migration yet.
    assert "migrate" in terminal.run("quorumshift deploy --image v3 --yes", REFUSED)
    terminal.update_stacks()
    with service.pause_migrations():
        terminal.run("quorumshift deploy --image v3 --execution-name release-3 --yes --no-wait")
        service.wait_until(service.list_migrations, "the migration to start")
        assert service.fire_canary() == "Skipped"
    terminal.run("quorumshift watch release-3")
    assert service.list_migrations() == ["v3"]


def roll_back_a_bad_version(service, terminal):
    """v4 passes every check, and the team notices its bug afterwards."""
    service.push_image("v4")
    terminal.run("quorumshift deploy --image v4 --yes")
    service.expect("v4", retention="2h")
    terminal.run("quorumshift rollback --yes")
    assert service.list_migrations() == ["v3", "v4"]


def change_a_setting_after_the_rollback(service, terminal):
    """v3's migration fails on the schema that v4 has left."""
    terminal.update_stacks({"service.environment.ETCD_AUTO_COMPACTION_RETENTION": "3h"})
    assert "--skip-pre-deploy" in terminal.run("quorumshift deploy --apply-settings --yes", REFUSED)
    terminal.run("quorumshift deploy --apply-settings --skip-pre-deploy --yes")
    assert service.list_migrations() == ["v3", "v4", "v3"]


def fix_a_degraded_cluster(service, terminal):
    terminal.run("aws ecr batch-delete-image --repository-name orders --image-ids imageTag=v3")
    service.lose_node()
    service.push_image("v5")
    assert "--allow-degraded" in terminal.run("quorumshift deploy --image v5 --yes", REFUSED)
    terminal.run("quorumshift deploy --image v5 --allow-degraded --yes")
    # ECS may put two new tasks in the lost node's zone. If so, quorumshift redeploys once.
    if service.count_zones() < 3:
        service.wait_for_new_tasks()


def scale_to_five(service, terminal):
    terminal.run(
        "aws ecs update-service --cluster orders-cluster --service orders --desired-count 5"
    )
    if service.configuration.deployment.engine == "ecs":
        assert "from 5 tasks to 3" in terminal.expect_refusal({"service.health_grace_seconds": 90})
        terminal.update_stacks({"service.desired_count": 5})


def retire_the_tasks(service):
    service.announce_retirement()
    service.wait_for_new_tasks()
    assert service.list_migrations() == ["v3", "v4", "v3", "v5"]


def remove_everything(service, terminal):
    """Only the team's migration function and the resources that the guide lists may remain."""
    if terminal.provisioner == "install":
        terminal.run("quorumshift uninstall --delete-service orders --yes")
    else:
        terminal.run("npx aws-cdk destroy --app cdk.out --force orders-deployment")
        terminal.run(
            "aws ecs update-task-protection --cluster orders-cluster --no-protection-enabled "
            "--tasks $(aws ecs list-tasks --cluster orders-cluster --query taskArns --output text)"
        )
        terminal.run("npx aws-cdk destroy --app cdk.out --force orders-service orders-network")
    assert not service.list_tasks()
    left = service.list_resources()
    snapshots, access_logs = left.pop("buckets")
    assert "snapshot" in snapshots
    assert "accesslogs" in access_logs
    assert left == {
        "functions": ["orders-migrate"],
        "log groups": ["/aws/lambda/orders-migrate", "/ecs/orders"],
        "repositories": ["orders"],
    }, left


if __name__ == "__main__":
    from tests.service_lifecycle.service import (
        LiveService,
    )  # slow to import, so not during collection

    with LiveService(sys.argv[1], Path(sys.argv[2])) as live:
        live.terminal.provisioner = PROVISIONERS[sys.argv[1]]
        run_whole_life(live, live.terminal)

"""Tests the task definition that is built for a pre-deploy command."""

import pytest

from quorumshift.domain.deployment.step_task import build_step_definition

RAFT_PORT = 2380
SETTINGS = {
    "name": "app",
    "image": "orders@sha256:1",
    "environment": [{"name": "HOST", "value": "db"}],
    "secrets": [{"name": "PASSWORD", "valueFrom": "arn:secret"}],
}
SERVER = {
    **SETTINGS,
    "entryPoint": ["/launcher"],
    "command": ["serve"],
    "portMappings": [{"containerPort": RAFT_PORT}],
    "healthCheck": {"command": ["CMD", "/launcher", "health"]},
    "restartPolicy": {"enabled": True},
}


def build_migration_definition(*containers, **task):
    revision = {"family": "orders", "containerDefinitions": list(containers), **task}
    return build_step_definition(revision, "app", ("/app", "migrate", "$HOME"), [RAFT_PORT])


def test_the_command_replaces_the_server_and_keeps_its_settings_and_roles():
    roles = {"taskRoleArn": "arn:task", "executionRoleArn": "arn:execution"}
    command = {"entryPoint": ["/app"], "command": ["migrate", "$HOME"]}
    assert build_migration_definition(SERVER, **roles) == {
        "family": "pre-deploy-orders",
        "containerDefinitions": [{**SETTINGS, **command, "essential": True, "portMappings": []}],
        **roles,
    }


def test_only_the_sidecars_that_the_container_needs_are_kept():
    needs = {
        "dependsOn": [{"containerName": "proxy", "condition": "START"}],
        "logConfiguration": {"logDriver": "awsfirelens"},
    }
    definition = build_migration_definition(
        {"name": "mesh"},
        {"name": "certificates"},
        {"name": "proxy", "volumesFrom": [{"sourceContainer": "certificates"}]},
        {"name": "logs", "firelensConfiguration": {"type": "fluentbit"}},
        SERVER | needs,
        proxyConfiguration={"containerName": "mesh"},
    )
    essential = {one["name"]: one["essential"] for one in definition["containerDefinitions"]}
    assert essential == {"app": True, "proxy": False, "logs": False, "certificates": False}
    assert "proxyConfiguration" not in definition  # its container, mesh, was dropped


def test_a_needed_sidecar_that_could_join_the_cluster_is_rejected():
    app = SETTINGS | {"dependsOn": [{"containerName": "etcd", "condition": "START"}]}
    with pytest.raises(ValueError, match="etcd, which listens on Raft port 2380"):
        build_migration_definition(app, SERVER | {"name": "etcd"})


def test_the_task_needs_no_ebs_volume():
    definition = build_migration_definition(
        SERVER, volumes=[{"name": "data", "configuredAtLaunch": True}]
    )
    assert definition["volumes"] == [{"name": "data"}]

"""Tests ``init --from-service`` and ``doctor`` against services that run in the simulated ECS."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from awsstage.core.world import REGION
from awsstage.testing.service import engine, service, until
from quorumshift.cli.main import main
from quorumshift.config import load

pytestmark = pytest.mark.slow

__all__ = ["engine", "service"]


@pytest.fixture
def nodes(service):
    """The names of three services. The ``service`` fixture deletes the first one."""
    yield (names := (service.name, "the-second", "the-third"))
    for name in names[1:]:
        service.ecs.delete_service(cluster=service.name, service=name, force=True)


def test_init_finds_sibling_services_and_doctors_fix_starts_no_deployment(
    service, nodes, tmp_path, monkeypatch, capsys
):
    monkeypatch.setenv("AWS_ENDPOINT_URL", service.world.endpoint)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "a")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "b")
    ecs, cluster, file = service.ecs, service.name, tmp_path / "quorumshift.toml"
    where = ("--config", str(file), "--region", REGION)
    ports = [{"containerPort": port} for port in (8080, 2379)]
    same = {
        "cluster": cluster,
        "taskDefinition": service.definition(portMappings=ports),
        "networkConfiguration": service.network,
    }
    for name in nodes:
        ecs.create_service(serviceName=name, desiredCount=1, launchType="FARGATE", **same)

    def deployments():
        found = ecs.describe_services(cluster=cluster, services=nodes)["services"]
        return {each["id"]: each["rolloutState"] for one in found for each in one["deployments"]}

    def doctor():
        capsys.readouterr()
        main(["doctor", "--output", "json", *where])
        groups = json.loads(capsys.readouterr().out)["groups"]
        its = (one for group in groups if group["name"] == "deployment" for one in group["checks"])
        return {one["name"]: one for one in its if one["state"] == "ng"}

    until(lambda: {*deployments().values()} == {"COMPLETED"})
    before = deployments()
    assert main(["init", "--from-service", f"{cluster}/the-second", *where]) == 0
    assert load(file).ecs_services == tuple(sorted(nodes))
    # The services have ECS's default 100/200 and no volume. Static members need 0/100 and a volume.
    failed = doctor()
    assert failed.keys() == {"percentages", "disk"}
    assert "deployment_maximum_percent = 100" in failed["percentages"]["terraform"]
    pasted = [line for line in failed["percentages"]["commands"] if "the-third" not in line]
    variables = {
        **os.environ,
        "AWS_DEFAULT_REGION": REGION,
        "PATH": str(Path(sys.executable).parent),
    }
    subprocess.run("&&".join(pasted), shell=True, env=variables, check=True, capture_output=True)
    assert doctor().keys() == {"percentages (the-third)", "disk"}
    assert deployments() == before

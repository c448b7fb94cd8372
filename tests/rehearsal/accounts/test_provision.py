"""Tests provisioning CDK stacks in the simulated AWS, and what ``doctor`` reports about them."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from awsstage.cloudformation.provision import ProvisionFailed, provision
from awsstage.core.world import World
from tests.synthesized import ETCD, ROOT, synthesized

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def came_up() -> dict[str, Any]:
    """The sample service's provisioning ``errors``, and ``doctor``'s findings at three points.

    ``bare`` is before provisioning, ``fit`` is after it, and ``spoilt`` is after four resources
    were broken. In each, ``ng`` has the failed checks and ``skip`` the skipped ones.
    """
    command = [
        sys.executable,
        "-m",
        "tests.rehearsal.accounts.provisioned",
        synthesized(ETCD, {}),
        ETCD,
    ]
    process = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert process.returncode == 0, process.stderr
    result = dict(json.loads(process.stdout))
    assert "failed" not in result, result["failed"]
    return result


def test_sample_stacks_are_provisioned_without_errors(came_up: dict[str, Any]) -> None:
    assert came_up["errors"] == []


def test_unsupported_resource_fails_provisioning_with_its_stack_and_type(
    world: World, tmp_path: Path
) -> None:
    manifest = {
        "version": "1.0",
        "artifacts": {
            "Broken": {
                "type": "aws:cloudformation:stack",
                "properties": {"templateFile": "broken.json", "stackName": "broken"},
            }
        },
    }
    template = {"Resources": {"Cache": {"Type": "AWS::ElastiCache::CacheCluster"}}}
    (tmp_path / "manifest.json").write_text(json.dumps(manifest))
    (tmp_path / "broken.json").write_text(json.dumps(template))
    with pytest.raises(ProvisionFailed, match=r"stack broken: .*Cache \(AWS::ElastiCache"):
        provision(world, tmp_path)


def test_stacks_are_provisioned_in_dependency_order(world: World, tmp_path: Path) -> None:
    def stack(name: str, topic: Any, *needs: str, export: str = "") -> dict[str, Any]:
        output: dict[str, Any] = {"Value": {"Ref": "Topic"}}
        if export:
            output["Export"] = {"Name": export}
        made = {
            "Resources": {"Topic": {"Type": "AWS::SNS::Topic", "Properties": topic}},
            "Outputs": {name: output},
        }
        (tmp_path / f"{name}.json").write_text(json.dumps(made))
        properties: dict[str, Any] = {
            "templateFile": f"{name}.json",
            "stackName": f"order-{name}",
            "tags": {"service": name},
        }
        return {
            "type": "aws:cloudformation:stack",
            "properties": properties,
            "dependencies": list(needs),
        }

    artifacts = {
        "second": stack("second", {"DisplayName": {"Fn::ImportValue": "order-first"}}, "first"),
        "first": stack("first", {"TopicName": "order-first"}, export="order-first"),
    }
    (tmp_path / "manifest.json").write_text(json.dumps({"artifacts": artifacts}))
    outputs = provision(world, tmp_path)
    assert list(outputs) == ["first", "second"]
    attributes = world.client("sns").get_topic_attributes(TopicArn=outputs["second"])["Attributes"]
    assert attributes["DisplayName"] == outputs["first"]
    (made,) = world.client("cloudformation").describe_stacks(StackName="order-second")["Stacks"]
    assert made["Tags"] == [{"Key": "service", "Value": "second"}]


def test_doctor_before_provisioning_fails_only_prerequisites_and_skips_stack_checks(
    came_up: dict[str, Any],
) -> None:
    findings = came_up["doctor"]["bare"]
    assert findings["code"] == 4
    assert findings["ng"].keys() == {"images/tags"}
    assert "`cdk deploy` needs one" in findings["skip"]["account/CDK bootstrap"]
    not_yet = [name for name, text in findings["skip"].items() if "not provisioned yet" in text]
    assert {"service/service", "deployment/application", "secrets/sample/api-token"} <= {*not_yet}


EXPECTED_FAILURES = {"images/tags"}
"""The checks that always fail in this setup."""
TASK_DEPENDENT_CHECKS = {"service/steady", "traffic/healthy targets"}
"""These vary from run to run, because the tasks here exit immediately and are restarted."""


def list_failed_checks(findings: dict[str, Any]) -> set[str]:
    """Return the failed checks, except those that fail because the tasks exit immediately."""
    return {
        name
        for name, text in findings["ng"].items()
        if not name.startswith("Raft/") and "has no healthy target" not in text
    } - TASK_DEPENDENT_CHECKS


def test_doctor_finds_no_unexpected_failure_after_provisioning(came_up: dict[str, Any]) -> None:
    findings = came_up["doctor"]["fit"]
    assert list_failed_checks(findings) == EXPECTED_FAILURES
    # No permission check was skipped for lack of IAM's policy simulator.
    assert not [
        name for name, text in findings["skip"].items() if "SimulatePrincipalPolicy" in text
    ]


def test_doctor_reports_a_broken_health_check_listener_hook_and_role(
    came_up: dict[str, Any],
) -> None:
    findings = came_up["doctor"]["spoilt"]["ng"]
    assert list_failed_checks(came_up["doctor"]["spoilt"]) - EXPECTED_FAILURES == {
        "traffic/health check of sample-blue",
        "traffic/test listener",
        "deployment/listeners of the group",
        "deployment/functions of the hooks",
        "roles/deployment role",
    }
    assert (
        "quorumshift.toml expects /health on port 8080"
        in findings["traffic/health check of sample-blue"]
    )
    assert "no listener on port 9090; found listeners on 8080" in findings["traffic/test listener"]
    assert "not found: sample-after-install" in findings["deployment/functions of the hooks"]
    assert (
        "add codedeploy.amazonaws.com to the role's trust policy"
        in findings["roles/deployment role"]
    )

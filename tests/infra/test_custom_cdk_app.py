"""Tests using quorumshift's constructs in a user's own CDK app."""

import json
import os
import subprocess
import sys
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from quorumshift.config import Configuration, Service, checked, load
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.domain.request.request import KEYS
from tests.infra.own_app import SynthesizedStack, read_stacks, synthesize_beside_own_packages
from tests.infra.template import Template, list_warnings, merge_stacks
from tests.synthesized import ADOPT, ETCD, ROLLING, SMALLEST, SNAKETRON

EXAMPLE = Path(__file__).parents[2] / "examples" / "cdk" / "app.py"
ORDERS = """
[service]
name = "orders"
desired_count = 5
clients = []
[environment]
name = "staging"
[raft]
tolerance = 2
[load_balancer]
plain_http = true
internal = true
"""


def count_resource_types(stack: SynthesizedStack) -> Counter[str]:
    """Logical IDs can't be compared, because they vary with a construct's path in the app."""
    return Counter(resource["Type"] for resource in stack.template["Resources"].values())


@pytest.fixture(scope="module")
def example(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The cloud assembly of the example app."""
    folder = tmp_path_factory.mktemp("example")
    bundled = "from infra.bundled_node import use_bundled_node as use; use(); import runpy, sys; "
    run = f"{bundled}runpy.run_path({str(EXAMPLE)!r})"
    variables = {**os.environ, "CDK_OUTDIR": str(folder)}
    subprocess.run([sys.executable, "-c", run], env=variables, check=True)
    return folder


@pytest.mark.slow
def test_example_cdk_app_synthesizes_the_same_resource_types_as_the_cli(
    example: Path, tmp_path: Path
) -> None:
    described = tmp_path / "quorumshift.toml"
    described.write_text(ORDERS, encoding="utf-8")
    command = [sys.executable, "-m", "infra", "--config", str(described)]
    subprocess.run([*command, "--output", str(tmp_path / "ours")], check=True)
    expected = {
        name: count_resource_types(stack) for name, stack in read_stacks(tmp_path / "ours").items()
    }
    expected["orders-deployment"].update(["AWS::IAM::Role", "AWS::IAM::Policy"])  # for the rule
    stacks = read_stacks(example)
    assert set(stacks) == {"orders-network", "orders-service", "orders-deployment", "Shop"}
    assert {name: count_resource_types(stacks[name]) for name in expected} == expected
    assert list_warnings(example) == []


@pytest.mark.slow
def test_example_grants_a_bucket_subscribes_to_the_topic_and_starts_deployments(
    example: Path,
) -> None:
    shop, merged = read_stacks(example)["Shop"], Template(merge_stacks(example))
    assert shop.dependencies == {"orders-service", "orders-deployment"}

    def read_target(reference: Any) -> dict[str, Any]:
        return merged.resources[merged.target(reference)]["Properties"]

    (policy,) = (one for name, one in merged.of("AWS::IAM::Policy").items() if "grants" in name)
    (statement,) = policy["PolicyDocument"]["Statement"]
    assert {"s3:GetObject*", "s3:PutObject"} <= set(statement["Action"])
    assert merged.target(statement["Resource"][0]).startswith("Receipts")
    assert json.dumps(merged.one("AWS::ECS::TaskDefinition")["TaskRoleArn"]) in json.dumps(
        policy["Roles"]
    )

    subscription = merged.one("AWS::SNS::Subscription")
    assert read_target(subscription["TopicArn"])["TopicName"] == "orders-deployments"

    rules = merged.of("AWS::Events::Rule")
    ((target,),) = (rule["Targets"] for name, rule in rules.items() if "DeployReleases" in name)
    assert read_target(target["Arn"])["StateMachineName"] == "orders-deploy"
    starts = {"Action": "states:StartExecution", "Effect": "Allow", "Resource": target["Arn"]}
    role = {"Ref": merged.target(target["RoleArn"])}
    (policy,) = (one for one in merged.of("AWS::IAM::Policy").values() if role in one["Roles"])
    assert policy["PolicyDocument"]["Statement"] == [starts]
    request = target["InputTransformer"]["InputTemplate"].replace("<detail-image-tag>", '"v2"')
    assert json.loads(request).keys() <= set(KEYS)


@pytest.mark.parametrize(
    ("file", "own_imports_first", "stack"),
    [
        pytest.param(ROLLING, True, "keeper-deployment", marks=pytest.mark.extended),
        pytest.param(SMALLEST, False, "orders-deployment", marks=pytest.mark.slow),
    ],
)
def test_app_can_have_its_own_infra_tasks_and_workflows_packages(
    tmp_path: Path, file: Path, own_imports_first: bool, stack: str
) -> None:
    """This is an editable installation. ``tests/wheels`` repeats the test with the wheel."""
    assert stack in synthesize_beside_own_packages(
        sys.executable, tmp_path, file, own_imports_first=own_imports_first
    )


@pytest.mark.parametrize("file", [ETCD, SNAKETRON, ADOPT])
def test_configuration_loaded_from_a_file_passes_validation_unchanged(file: Path) -> None:
    described = load(file)
    assert checked(described) == described


def test_configuration_built_in_python_is_validated_like_a_file() -> None:
    with pytest.raises(InvalidConfiguration, match=r"service.port must be .* not 0"):
        checked(Configuration(service=Service(name="orders", port=0)))

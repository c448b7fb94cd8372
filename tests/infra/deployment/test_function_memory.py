"""Some new accounts reject any Lambda function with more than 512 MB."""

import json

import pytest

from quorumshift.adapters.aws.installed_services import parse_deployment_template
from quorumshift.config import load
from quorumshift.function_specs import build_configured_specs
from quorumshift.install.lambda_memory import warn_of_less_memory
from tests.synthesized import (
    BY_ECS,
    DAILY_SNAPSHOTS,
    ETCD,
    NINE_SERVICE_GUARD,
    ROLLING,
    list_assemblies,
)

RAISED = {"functions.snapshot_memory": 1769}
EVERY_ENGINE = pytest.mark.parametrize(
    ("file", "keys"),
    [(ETCD, {}), (ETCD, BY_ECS), (ROLLING, NINE_SERVICE_GUARD)],
    ids=["codedeploy", "ecs", "rolling"],
)


def find_large_functions(configuration):
    specs = build_configured_specs(configuration)
    return {name: spec.memory for name, spec in specs.items() if spec.memory > 512}


@pytest.mark.extended
def test_no_stack_has_a_function_with_more_than_512_mb():
    templates = [file for folder in list_assemblies() for file in folder.glob("*.template.json")]
    sizes = [
        resource["Properties"].get("MemorySize", 128)
        for file in templates
        for resource in json.loads(file.read_bytes())["Resources"].values()
        if resource["Type"] == "AWS::Lambda::Function"
    ]
    assert max(sizes) == 512


@EVERY_ENGINE
def test_snapshot_memory_raises_only_the_functions_that_save_and_restore(file, keys):
    assert find_large_functions(load(file, keys)) == {}
    raised = find_large_functions(load(file, keys | RAISED))
    assert raised == {"SaveSnapshot": 1769, "Recover": 1769}


@pytest.mark.parametrize(
    ("installed", "keys", "warns"),
    [
        pytest.param(1769, DAILY_SNAPSHOTS, True, id="upgrade"),
        pytest.param(1769, DAILY_SNAPSHOTS | RAISED, False, id="advice followed"),
        pytest.param(1769, {"raft.snapshot_days": 0}, False, id="no snapshots"),
        pytest.param(512, DAILY_SNAPSHOTS, False, id="already upgraded"),
    ],
)
def test_an_update_warns_only_if_it_slows_down_snapshots(installed, keys, warns):
    configuration = load(ETCD, keys)
    names = configuration.names
    resources = {
        state: {"Properties": {"FunctionName": names.function(state), "MemorySize": memory}}
        for state, memory in (("Observe", 256), ("SaveSnapshot", installed))
    }
    stack = parse_deployment_template({"Resources": resources}, names.root)
    warning = warn_of_less_memory(stack, configuration)
    assert ("set functions.snapshot_memory = 1769" in warning) if warns else not warning

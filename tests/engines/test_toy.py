"""Tests that a new engine needs only a package (``toy/`` here), a CDK module and a registry
entry.

The toy engine is a blue/green engine that stores each deployment's status in an SSM parameter.
"""

import sys
from unittest.mock import Mock

import pytest

from quorumshift import registry
from quorumshift.config import load
from quorumshift.config.settings import Settings
from quorumshift.doctor import traffic
from quorumshift.doctor.expected import Expected
from quorumshift.domain.deployment.progress import DeploymentStatus
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.function_specs import build_engine_specs
from quorumshift.wiring import Wiring
from quorumshift.wiring.deployment import DeploymentWiring
from tests.infra.template import Template, merge_stacks
from tests.synthesized import ROLLING, SMALLEST

TOY = {"deployment.engine": "toy"}
REQUIRED = ("deploy", "handover", "topic", "repository", "listener", "test_url")


@pytest.fixture
def configuration(monkeypatch):
    monkeypatch.setitem(registry.ENGINES, "toy", "tests.engines.toy")
    return load(SMALLEST, TOY)


def test_unregistered_engine_is_rejected():
    with pytest.raises(InvalidConfiguration, match=r"deployment\.engine"):
        load(SMALLEST, TOY)


def test_stopping_a_deployment_uses_the_new_engines_adapter(configuration):
    store = {"d-1": DeploymentStatus.RUNNING.value}
    ssm = Mock(
        get_parameter=lambda Name: store[Name],
        put_parameter=lambda Name, Value: store.update({Name: Value}),
    )
    written = Settings.of(configuration, **dict.fromkeys(REQUIRED, "arn")).environment()
    wiring = Wiring(Settings.read(written), {"ssm": ssm}.get)

    was_running, deployment = wiring.job(DeploymentWiring).monitor.stop("d-1", None)

    assert (was_running, deployment.progress) == (True, DeploymentStatus.STOPPED)


def test_lambda_functions_get_only_the_new_engines_iam_actions(configuration):
    specs = build_engine_specs(registry.engine(configuration.deployment.engine))
    assert specs["StopDeployment"].actions == ("ssm:GetParameter", "ssm:PutParameter")
    # The real engines' actions, such as codedeploy:StopDeployment, would match.
    assert not [one for spec in specs.values() for one in spec.actions if "Deployment" in one]


def test_doctor_expects_hooks_and_a_load_balancer_for_the_new_engine(configuration):
    expected = Expected(configuration, "", Mock(), {})
    # `traffic` has the load balancer checks. The five hooks are BeforeInstall to AfterAllowTraffic.
    assert (expected.engine.subjects, len(expected.hooks)) == ((traffic,), 5)


@pytest.mark.guard
def test_blue_green_starter_is_unavailable_with_the_rolling_engine():
    rolling = Wiring(Settings.unprovisioned(load(ROLLING)), Mock())
    with pytest.raises(InvalidConfiguration, match="to be a blue/green engine"):
        _ = rolling.job(DeploymentWiring).starter


@pytest.mark.slow
def test_stacks_contain_the_new_engines_resources_and_permissions(
    configuration, tmp_path, monkeypatch
):
    from infra.bundled_node import use_bundled_node

    use_bundled_node()
    from infra.stacks import synthesize
    from tests.engines.toy import cdk

    monkeypatch.setitem(sys.modules, "infra.engines.toy", cdk)
    template = Template(merge_stacks(synthesize([configuration], tmp_path)))
    assert template.one("AWS::SSM::Parameter")["Name"] == "toy"
    assert not template.of("AWS::CodeDeploy::DeploymentGroup")
    granted = {
        one["Action"]: template.text(one["Resource"])
        for role, one in template.statements()
        if "StopDeploymentRole" in role
    }
    assert granted["ssm:PutParameter"] == "arn:aws:ssm:us-east-1:123456789012:parameter/toy"

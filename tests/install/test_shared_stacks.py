"""Tests ``install`` on stacks that colleagues and other tools change too.

``miniature.run`` checks a command's exit code and returns its output. ``miniature.refuse`` also
checks that no stack changed.
"""

import json
from dataclasses import replace
from unittest.mock import Mock

import pytest

from awsstage.core.world import ACCOUNT, REGION
from awsstage.testing.service import engine, until
from quorumshift.cli.commands.install import installer, waiting
from quorumshift.config import load
from quorumshift.config.tags import build_stack_tags
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.reconciler.gaps import RESTORE_UNFINISHED, ProtectionGap
from quorumshift.domain.reconciler.routing import MISROUTED, TEST_MISROUTED
from quorumshift.domain.releases import VERSION
from quorumshift.install import versions
from tests.install.miniature import (
    FAILING_CODE,
    READY,
    answer_prompt,
    build_resource,
    build_ssm_parameter,
    miniature,
)
from tests.report.sample_status import HEALTHY

__all__ = ["engine", "miniature"]

INSTALL = "install --yes"
_ELB = "ElasticLoadBalancingV2"


def describe_stack(miniature, part):
    cloudformation = miniature.client("cloudformation")
    return cloudformation.describe_stacks(StackName=f"{miniature.name}-{part}")["Stacks"][0]


def read_tags(miniature, part):
    return {tag["Key"]: tag["Value"] for tag in describe_stack(miniature, part)["Tags"]}


def update_from_outside(miniature, part, **arguments):
    """Update a stack as a colleague or another tool would."""
    cloudformation, stack = miniature.client("cloudformation"), describe_stack(miniature, part)
    change_set = cloudformation.create_change_set(
        StackName=stack["StackName"],
        ChangeSetName="outside",
        Parameters=stack["Parameters"],
        Capabilities=["CAPABILITY_NAMED_IAM"],
        **arguments,
    )
    cloudformation.execute_change_set(ChangeSetName=change_set["Id"])
    until(lambda: describe_stack(miniature, part)["StackStatus"] == "UPDATE_COMPLETE")


def test_an_outside_tag_is_kept_and_one_that_left_the_configuration_is_removed(
    miniature, monkeypatch
):
    def synthesize(_, **__):
        tags = build_stack_tags(load(miniature.file))
        return 0, [replace(stack, tags=tags) for stack in miniature.synthesize()]

    monkeypatch.setattr(installer.Installer, "synthesize", synthesize)
    Listener(miniature, 8079)  # an edit of the tags is checked against the weights
    miniature.edit({"environment.tags": {"team": "shop"}})
    miniature.run(INSTALL)
    for part in ("network", "deployment"):
        tags = [*describe_stack(miniature, part)["Tags"], {"Key": "cost", "Value": "4200"}]
        update_from_outside(miniature, part, UsePreviousTemplate=True, Tags=tags)

    output = miniature.refuse(INSTALL, 0)
    assert "changed outside quorumshift: cost. Set tags only in environment.tags" in output

    miniature.edit({"environment.tags": {}})
    miniature.run(INSTALL)
    ours = {"service": miniature.name, "environment": "dev"}
    assert read_tags(miniature, "deployment") == ours | {"cost": "4200"}


def build_forward(serving, idle):
    groups = [{"TargetGroupArn": serving, "Weight": 100}, {"TargetGroupArn": idle, "Weight": 0}]
    return {"Type": "forward", "ForwardConfig": {"TargetGroups": groups}}


class Listener:
    """A listener in the miniature's service stack, whose template forwards to blue. Each test
    needs its own port, because the simulated load balancers share an address."""

    def __init__(self, miniature, port):
        self._elbv2 = miniature.client("elbv2")
        self._names = names = load(miniature.file).names
        subnets = miniature.stage.subnets()
        group = {"Port": 80, "Protocol": "HTTP", "TargetType": "ip", "VpcId": subnets[0]["VpcId"]}
        listener = build_resource(
            f"{_ELB}::Listener",
            LoadBalancerArn={"Ref": "Balancer"},
            Port=port,
            Protocol="HTTP",
            DefaultActions=[build_forward({"Ref": "Blue"}, idle={"Ref": "Green"})],
        )
        self.properties = listener["Properties"]
        miniature.resources["service"] |= {
            "Balancer": build_resource(
                f"{_ELB}::LoadBalancer",
                Name=names.balancer,
                Subnets=[subnet["SubnetId"] for subnet in subnets],
            ),
            "Blue": build_resource(f"{_ELB}::TargetGroup", Name=names.blue, **group),
            "Green": build_resource(f"{_ELB}::TargetGroup", Name=names.green, **group),
            "Listener": listener,
        }

    def forward_to(self, colour):
        elbv2, names = self._elbv2, self._names
        (balancer,) = elbv2.describe_load_balancers(Names=[names.balancer])["LoadBalancers"]
        arn = balancer["LoadBalancerArn"]
        (listener,) = elbv2.describe_listeners(LoadBalancerArn=arn)["Listeners"]
        blue, green = (
            elbv2.describe_target_groups(Names=[name])["TargetGroups"][0]["TargetGroupArn"]
            for name in (names.blue, names.green)
        )
        serving, idle = (blue, green) if colour == "blue" else (green, blue)
        elbv2.modify_listener(
            ListenerArn=listener["ListenerArn"],
            DefaultActions=[build_forward(serving, idle)],
        )


def test_any_change_of_a_listener_is_refused_while_green_serves(miniature, monkeypatch):
    listener = Listener(miniature, 8080)
    miniature.run(INSTALL)
    listener.properties["Port"] = 8081  # the configuration doesn't explain this change
    refusal = f"while {miniature.name}-green is receiving traffic"

    answer_prompt(monkeypatch, lambda: listener.forward_to("green") or True)
    assert refusal in miniature.refuse("install")
    assert refusal in miniature.refuse("install --dry-run")

    listener.forward_to("blue")
    with monkeypatch.context() as patch:
        patch.setattr(
            "quorumshift.adapters.aws.listener_guard.find_refusal",
            Mock(side_effect=ObservationFailed("throttled")),
        )
        assert "Cannot check that it's safe to update the listeners" in miniature.refuse(INSTALL)

    # A deployment that runs while the network stack is updated moves the traffic, too.
    miniature.resources["network"]["New"] = build_ssm_parameter("new")
    with monkeypatch.context() as patch:
        patch.setattr(
            "quorumshift.install.stacks.Stacks.protect_if_configured",
            lambda *_: listener.forward_to("green"),
        )
        assert f"stopped before stack {miniature.name}-service" in miniature.run(INSTALL, 1)

    listener.forward_to("blue")
    assert f"modify 1 {_ELB}::Listener" in miniature.run(INSTALL)


def test_install_fails_unless_production_traffic_reaches_the_tasks(miniature):
    problem = ProtectionGap(MISROUTED, "The group is empty", "run `aws elbv2 modify-listener`")
    miniature.cluster = replace(READY, misrouting=problem)
    output = miniature.run(INSTALL, 1)
    assert "but production traffic is misrouted" in output
    assert "The group is empty. To fix it, run `aws elbv2 modify-listener`" in output

    miniature.cluster = replace(READY, routing_error="traffic was not checked: denied")
    assert "but traffic was not checked: denied" in miniature.run(INSTALL, 1)

    miniature.cluster = replace(READY, misrouting=replace(problem, code=TEST_MISROUTED))
    assert "To fix it, run `aws elbv2" in miniature.run(INSTALL)


def test_the_cluster_status_includes_the_routing_problem_that_status_reports(monkeypatch):
    misrouted = ProtectionGap(MISROUTED, "The group is empty", "change the listener")
    health = replace(HEALTHY, misrouted=misrouted)
    monkeypatch.setattr(waiting, "read_cluster", lambda _: (health, None, ""))
    assert waiting._read_status(Mock()).needs_rerouting


def test_install_knows_that_only_recover_ends_an_unfinished_uninstall(monkeypatch):
    gap = ProtectionGap(RESTORE_UNFINISHED, "An uninstall has not finished", "run recover")
    for health, needs_recovery in (
        (replace(HEALTHY, gaps=(gap,)).without_quorum(), True),
        (HEALTHY.without_quorum(), False),
    ):
        monkeypatch.setattr(waiting, "read_cluster", lambda _, health=health: (health, None, ""))
        assert waiting._read_status(Mock()).needs_recovery is needs_recovery


def test_a_colleagues_packages_survive_a_declined_and_a_successful_update(miniature, monkeypatch):
    s3, bucket = miniature.client("s3"), f"{miniature.name}-guard-{ACCOUNT}-{REGION}"

    def upload(key):
        s3.put_object(Bucket=bucket, Key=key, Body=FAILING_CODE)

    def list_packages():
        keys = (item["Key"] for item in s3.list_objects_v2(Bucket=bucket)["Contents"])
        return {key for key in keys if key.endswith(".zip")}

    def deploy_one_package_and_upload_another():
        template = json.dumps(miniature.synthesize()[-1].template).replace("code.zip", "live.zip")
        update_from_outside(miniature, "deployment", TemplateBody=template)
        upload("planned.zip")
        return True

    miniature.run(INSTALL)
    upload("obsolete.zip")
    miniature.resources["network"]["New"] = build_ssm_parameter("new")
    answer_prompt(monkeypatch, lambda: upload("live.zip"))
    miniature.refuse("install")
    miniature.refuse("install --dry-run", 0)
    assert list_packages() == {"code.zip", "obsolete.zip", "live.zip"}

    answer_prompt(monkeypatch, deploy_one_package_and_upload_another)
    miniature.run("install")
    assert list_packages() == {"code.zip", "live.zip", "planned.zip"}


def test_a_downgrade_is_refused_unless_it_is_requested(miniature, monkeypatch):
    def set_version(version):
        miniature.outputs["network"]["NetworkVersion"] = {"Value": version}

    def upgrade_from_outside():
        set_version("10.0.0")
        template = json.dumps(miniature.synthesize()[0].template)
        update_from_outside(miniature, "network", TemplateBody=template)
        set_version(VERSION)
        return True

    set_version("0.1.0")
    miniature.run(INSTALL)
    miniature.resources["service"]["New"] = build_ssm_parameter("new")
    answer_prompt(monkeypatch, upgrade_from_outside)
    output = miniature.run("install", 4)
    assert f"quorumshift 0.1.0 in the stacks, {VERSION} in this CLI" in output
    assert "The stacks run quorumshift 10.0.0" in output

    assert "add --allow-downgrade" in miniature.refuse(INSTALL)
    assert "quorumshift 10.0.0 in the stacks" in miniature.run(f"{INSTALL} --allow-downgrade")
    assert describe_stack(miniature, "network")["Outputs"][0]["OutputValue"] == VERSION


@pytest.mark.parametrize(
    ("stack_version", "is_refused"),
    [("", False), ("0.8.9", False), ("0.9.0", False), ("0.10.0", True), ("2.0rc1", True)],
)
def test_versions_are_compared_as_numbers(monkeypatch, stack_version, is_refused):
    monkeypatch.setattr(versions, "VERSION", "0.9.0")
    assert bool(versions.check_no_downgrade(stack_version)) is is_refused

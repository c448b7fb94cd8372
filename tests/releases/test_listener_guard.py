"""A stack update never resets the weights: the real templates and guard, in the embedded AWS."""

from __future__ import annotations

import json
import uuid

import pytest
from botocore.exceptions import ClientError

from awsstage.elb import forwarding
from quorumshift_rehearsal.samples import ETCD
from quorumshift_rehearsal.synthesis import assemblies
from tests.infra.template import stacks

pytestmark = pytest.mark.slow

OWN = {
    "service.name": "guarded",
    "load_balancer.listener_port": 18080,
    "load_balancer.test_listener_port": 19090,
}
BY_ECS = {**OWN, "deployment.engine": "ecs"}
FILES = {
    "codedeploy": (OWN, {**OWN, "load_balancer.listener_port": 18081}),
    "ecs": (BY_ECS, {**BY_ECS, "load_balancer.rule_priority": 7}),
}
"""Engine → a configuration, and one with another listener or rule."""
REFUSED = (
    r"CustomResource\): Cannot update a listener or listener rule while \S+-green is receiving"
)


def select(template, is_wanted):
    """Return some of the template's resources, without their dependencies on the others."""
    resources = {name: body for name, body in template["Resources"].items() if is_wanted(name)}
    for resource in resources.values():
        resource["DependsOn"] = list(filter(is_wanted, resource.get("DependsOn", ())))
    return resources


class Balancing:
    """The load balancer of the service's stack, without its tasks."""

    def __init__(self, world, engine):
        self.world, self.name = world, f"g{uuid.uuid4().hex[:6]}"
        self.client, self.engine = world.client("cloudformation"), engine
        self.folders = assemblies([(ETCD.configuration, one) for one in FILES[engine]], print)
        network = self._template("network")
        network["Resources"] = select(network, lambda name: "UpdateCheck" not in name)
        self.client.create_stack(**self._stack("network", network))

    def _template(self, part, changed=False):
        whole = stacks(self.folders[changed])[f"guarded-{part}"]
        return json.loads(json.dumps(whole).replace("guarded", self.name))

    def _stack(self, part, template):
        kept = {key: template[key] for key in ("Resources", "Outputs") if key in template}
        return {"StackName": f"{self.name}-{part}", "TemplateBody": json.dumps(kept)}

    def deploy(self, how, *, changed=False, guard=True, sticky=True, team="one"):
        resources = select(
            self._template("service", changed),
            lambda name: name.startswith("LoadBalancing") and (guard or "Guard" not in name),
        )
        for one in resources.values():
            properties = one["Properties"]
            for action in properties.get("DefaultActions", properties.get("Actions", ())):
                action["ForwardConfig"]["TargetGroupStickinessConfig"]["Enabled"] = sticky
            if "TargetGroupAttributes" in properties:  # AWS wants sticky actions for sticky groups
                del properties["TargetGroupAttributes"]
            if "StackTags" in properties:
                properties["StackTags"].append({"Key": "team", "Value": team})
        stack = self._stack("service", {"Resources": resources})
        getattr(self.client, f"{how}_stack")(**stack, Tags=[{"Key": "team", "Value": team}])

    def listeners(self):
        elb = self.world.client("elbv2")
        (balancer,) = elb.describe_load_balancers(Names=[self.name])["LoadBalancers"]
        return elb.describe_listeners(LoadBalancerArn=balancer["LoadBalancerArn"])["Listeners"]

    def _routes(self):
        arns = [one["ListenerArn"] for one in self.listeners()]
        if self.engine == "codedeploy":
            return arns
        rules = (self.world.client("elbv2").describe_rules(ListenerArn=arn) for arn in arns)
        return [one["RuleArn"] for each in rules for one in each["Rules"] if not one["IsDefault"]]

    def serve(self, colour):
        for route in self._routes():
            groups = forwarding.read_weights(self.world, route)
            forwarding.set_weights(
                self.world, route, {one: 100 * (colour in one) for one in groups}
            )

    def serving(self):
        shares = (forwarding.read_weights(self.world, route).items() for route in self._routes())
        return {"green" if "-green/" in arn else "blue" for each in shares for arn, n in each if n}


@pytest.fixture(params=FILES)
def balancing(world, request):
    made = Balancing(world, request.param)
    yield made
    for listener in made.listeners():
        world.client("elbv2").delete_listener(ListenerArn=listener["ListenerArn"])


def test_without_the_guard_a_changed_route_sends_users_to_blue(balancing):
    balancing.deploy("create", guard=False)
    balancing.serve("green")
    balancing.deploy("update", guard=False, changed=True)
    assert "blue" in balancing.serving()


def test_a_route_changes_only_while_blue_serves(balancing):
    balancing.deploy("create")
    balancing.serve("green")
    for change in ({"changed": True}, {"team": "two"}):
        with pytest.raises(ClientError, match=REFUSED):
            balancing.deploy("update", **change)
        assert balancing.serving() == {"green"}
    balancing.serve("blue")
    balancing.deploy("update", changed=True)
    assert balancing.serving() == {"blue"}


def test_a_stack_without_a_guard_gets_one_while_green_serves_if_no_route_changes(balancing):
    balancing.deploy("create", guard=False)
    balancing.serve("green")
    with pytest.raises(ClientError, match=REFUSED):
        balancing.deploy("update", changed=True)
    balancing.deploy("update")
    assert balancing.serving() == {"green"}


def test_the_listeners_of_format_1_would_change_so_they_are_guarded_too(balancing):
    balancing.deploy("create", guard=False, sticky=False)
    balancing.serve("green")
    with pytest.raises(ClientError, match=REFUSED):
        balancing.deploy("update")
    assert balancing.serving() == {"green"}

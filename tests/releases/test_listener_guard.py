"""Tests that a stack update can't reset the listeners' weights while green serves traffic.

Updating a route (a listener or listener rule) resets its weights to blue. The listener guard is a
custom resource that refuses such an update, and is unrelated to the guard for rolling deployments.
The tests deploy the real templates to the embedded AWS.
"""

import json
import uuid

import pytest
from botocore.exceptions import ClientError

from awsstage.elb import forwarding
from quorumshift.config import load
from quorumshift_rehearsal.samples import ETCD
from quorumshift_rehearsal.synthesis import get_assemblies
from tests.infra.own_app import OwnApp
from tests.infra.template import read_stack_templates

pytestmark = pytest.mark.slow

BASE_OVERRIDES = {
    "service.name": "guarded",
    "load_balancer.listener_port": 18080,
    "load_balancer.test_listener_port": 19090,
}
BY_ECS = {**BASE_OVERRIDES, "deployment.engine": "ecs"}
OVERRIDES_BY_ENGINE = {
    "codedeploy": (BASE_OVERRIDES, {**BASE_OVERRIDES, "load_balancer.listener_port": 18081}),
    "ecs": (BY_ECS, {**BY_ECS, "load_balancer.rule_priority": 7}),
}
"""For each engine, the original configuration and one that changes a listener or rule."""
REFUSED = (
    r"CustomResource\): Cannot update a listener or listener rule while \S+-green is receiving"
)


def select_resources(template, is_wanted):
    """Return some of the template's resources, without their dependencies on the others."""
    resources = {name: body for name, body in template["Resources"].items() if is_wanted(name)}
    for resource in resources.values():
        resource["DependsOn"] = list(filter(is_wanted, resource.get("DependsOn", ())))
    return resources


class LoadBalancerStack:
    """The load balancer of the service's stack, without its tasks."""

    def __init__(self, world, engine):
        self.world, self.name = world, f"g{uuid.uuid4().hex[:6]}"
        self.client, self.engine = world.client("cloudformation"), engine
        self.folders = get_assemblies(
            [(ETCD.configuration, overrides) for overrides in OVERRIDES_BY_ENGINE[engine]], print
        )
        network = self._template("network")
        network["Resources"] = select_resources(network, lambda name: "UpdateCheck" not in name)
        self.client.create_stack(**self._stack("network", network))

    def _template(self, part, changed=False):
        template = read_stack_templates(self.folders[changed])[f"guarded-{part}"]
        return json.loads(json.dumps(template).replace("guarded", self.name))

    def _stack(self, part, template):
        kept = {key: template[key] for key in ("Resources", "Outputs") if key in template}
        return {"StackName": f"{self.name}-{part}", "TemplateBody": json.dumps(kept)}

    def deploy(self, operation, *, changed=False, guard=True, sticky=True, team="one"):
        """Create or update the stack.

        ``changed`` selects the configuration with a changed route, ``guard`` includes the listener
        guard, ``sticky`` enables target group stickiness, and ``team`` is a stack tag's value.
        """
        resources = select_resources(
            self._template("service", changed),
            lambda name: name.startswith("LoadBalancing") and (guard or "Guard" not in name),
        )
        for resource in resources.values():
            properties = resource["Properties"]
            for action in properties.get("DefaultActions", properties.get("Actions", ())):
                action["ForwardConfig"]["TargetGroupStickinessConfig"]["Enabled"] = sticky
            if "TargetGroupAttributes" in properties:  # AWS wants sticky actions for sticky groups
                del properties["TargetGroupAttributes"]
            if "StackTags" in properties:
                properties["StackTags"].append({"Key": "team", "Value": team})
        stack = self._stack("service", {"Resources": resources})
        getattr(self.client, f"{operation}_stack")(**stack, Tags=[{"Key": "team", "Value": team}])

    def deploy_from_own_app(self, operation, folder, **tags):
        """Create or update the stack from a team's CDK app that calls ``Tags.of(app).add``. As
        after ``cdk init``, the app tags each resource, but not the stack."""
        own = OwnApp(folder, {"@aws-cdk/core:explicitStackTags": True})
        overrides = {**OVERRIDES_BY_ENGINE[self.engine][0], "service.name": self.name}
        own.add_service(load(ETCD.configuration, overrides))
        for key, value in tags.items():
            own.cdk.Tags.of(own.app).add(key, value)
        template = own.synthesize()[f"{self.name}-service"].template
        resources = select_resources(template, lambda name: name.startswith("LoadBalancing"))
        stack = self._stack("service", {"Resources": resources})
        getattr(self.client, f"{operation}_stack")(**stack)

    def listeners(self):
        elb = self.world.client("elbv2")
        (balancer,) = elb.describe_load_balancers(Names=[self.name])["LoadBalancers"]
        return elb.describe_listeners(LoadBalancerArn=balancer["LoadBalancerArn"])["Listeners"]

    def _routes(self):
        arns = [listener["ListenerArn"] for listener in self.listeners()]
        if self.engine == "codedeploy":
            return arns
        rules = (self.world.client("elbv2").describe_rules(ListenerArn=arn) for arn in arns)
        return [
            rule["RuleArn"]
            for response in rules
            for rule in response["Rules"]
            if not rule["IsDefault"]
        ]

    def serve(self, colour):
        """Send all traffic to the blue or the green target group."""
        for route in self._routes():
            groups = forwarding.read_weights(self.world, route)
            forwarding.set_weights(
                self.world, route, {arn: 100 * (colour in arn) for arn in groups}
            )

    def serving(self):
        """Return the colours that receive traffic."""
        shares = (forwarding.read_weights(self.world, route).items() for route in self._routes())
        return {
            "green" if "-green/" in arn else "blue"
            for weights in shares
            for arn, weight in weights
            if weight
        }


@pytest.fixture(params=OVERRIDES_BY_ENGINE)
def balancing(world, request):
    stack = LoadBalancerStack(world, request.param)
    yield stack
    for listener in stack.listeners():
        world.client("elbv2").delete_listener(ListenerArn=listener["ListenerArn"])


def test_without_the_guard_a_changed_route_sends_users_to_blue(balancing):
    balancing.deploy("create", guard=False)
    balancing.serve("green")
    balancing.deploy("update", guard=False, changed=True)
    assert "blue" in balancing.serving()


def test_route_and_tag_updates_are_refused_while_green_serves(balancing):
    balancing.deploy("create")
    balancing.serve("green")
    for change in ({"changed": True}, {"team": "two"}):
        with pytest.raises(ClientError, match=REFUSED):
            balancing.deploy("update", **change)
        assert balancing.serving() == {"green"}
    balancing.serve("blue")
    balancing.deploy("update", changed=True)
    assert balancing.serving() == {"blue"}


def test_tags_from_a_teams_own_app_are_refused_while_green_serves(balancing, tmp_path):
    balancing.deploy_from_own_app("create", tmp_path / "untagged")
    balancing.serve("green")
    with pytest.raises(ClientError, match=REFUSED):
        balancing.deploy_from_own_app("update", tmp_path / "tagged", team="shop")
    assert balancing.serving() == {"green"}

    balancing.serve("blue")
    balancing.deploy_from_own_app("update", tmp_path / "retried", team="shop")
    assert balancing.serving() == {"blue"}


def test_listener_guard_can_be_added_while_green_serves_only_if_no_route_changes(balancing):
    balancing.deploy("create", guard=False)
    balancing.serve("green")
    with pytest.raises(ClientError, match=REFUSED):
        balancing.deploy("update", changed=True)
    balancing.deploy("update")
    assert balancing.serving() == {"green"}


def test_upgrading_non_sticky_listeners_is_refused_while_green_serves(balancing):
    """Stacks from configuration format 1 have no stickiness, so an upgrade changes their routes."""
    balancing.deploy("create", guard=False, sticky=False)
    balancing.serve("green")
    with pytest.raises(ClientError, match=REFUSED):
        balancing.deploy("update")
    assert balancing.serving() == {"green"}

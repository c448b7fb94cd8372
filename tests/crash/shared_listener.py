"""Puts the simulated service behind rules, on listeners whose default action serves a neighbour."""

from dataclasses import replace

from quorumshift.adapters.aws.load_balancer import ListenerRule, group_name
from tests.sample import SETTINGS

GROUP = "arn:aws:elasticloadbalancing:us-east-1:1:targetgroup/{}/1"
RULE = "arn:listener-rule/{}"
TEST_PRIORITY = 50


def forward(shares):
    """Build a rule's forward action from weights by target group name."""
    groups = [
        {"TargetGroupArn": GROUP.format(name), "Weight": weight} for name, weight in shares.items()
    ]
    return [{"Type": "forward", "ForwardConfig": {"TargetGroups": groups}}]


class SharedListener:
    """``stuck``: the weights of the production rules that CodeDeploy doesn't move, by priority."""

    def __init__(self, world, rules=2):
        self.priorities = list(range(1, rules + 1))
        self.stuck = {}
        self.stuck_test_rule = None
        self.error = None
        self._service = world.service
        world.settings = replace(world.settings, rule_groups=("blue", "green"))
        ecs, elbv2 = world.aws.operations["ecs"], world.aws.operations["elbv2"]
        self._services, self._listeners = ecs["describe_services"], elbv2["describe_listeners"]
        ecs["describe_services"] = self._describe_services
        elbv2["describe_listeners"] = self._describe_listeners
        elbv2.update(describe_rules=self._describe_rules, modify_rule=self._modify_rule)

    def _describe_services(self, **request):
        response = self._services(**request)
        groups = {task_set.id: GROUP.format(task_set.group) for task_set in self._service.sets}
        for task_set in response["services"][0]["taskSets"]:
            task_set["loadBalancers"] = [{"targetGroupArn": groups[task_set["id"]]}]
        return response

    def _describe_listeners(self, **request):
        default = {"DefaultActions": forward({"neighbour": 1})}
        return {
            "Listeners": [
                listener | default for listener in self._listeners(**request)["Listeners"]
            ]
        }

    def _describe_rules(self, ListenerArn):
        if ListenerArn != SETTINGS.listener:
            ours = {TEST_PRIORITY: self.stuck_test_rule or self._service.test}
        elif self.error:
            raise self.error
        else:
            ours = {
                priority: self.stuck.get(priority, self._service.production)
                for priority in self.priorities
            }
        rules = [
            {
                "RuleArn": RULE.format(priority),
                "Priority": str(priority),
                "Actions": forward(shares),
            }
            for priority, shares in (ours | {99: {"neighbour": 1}}).items()
        ]
        return {"Rules": [*rules, {"IsDefault": True, "Actions": forward({"neighbour": 1})}]}

    def _modify_rule(self, RuleArn, Actions):
        shares = {group_name(arn): weight for arn, weight in ListenerRule(Actions).weights.items()}
        if RuleArn == RULE.format(TEST_PRIORITY):
            self.stuck_test_rule = shares
        else:
            self.stuck[int(RuleArn.rpartition("/")[2])] = shares
        return {}

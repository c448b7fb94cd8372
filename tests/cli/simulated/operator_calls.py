"""Adds the AWS calls that only an operator makes to the blue/green simulation."""

from quorumshift.adapters.aws.load_balancer import ListenerRule, group_name
from tests.crash.aws import TEST_LISTENER
from tests.crash.by_ecs import RULE, SERVICE
from tests.sample import SETTINGS

GROUP = "arn:aws:elasticloadbalancing:us-east-1:1:targetgroup/{}/1"


def _parse_weights(actions):
    return {group_name(arn): weight for arn, weight in ListenerRule(actions).weights.items()}


class OperatorCalls:
    def __init__(self, world):
        self._service = world.service
        self._operations = world.aws.operations
        self._ecs = dict(self._operations["ecs"])
        self._get_group = self._operations["codedeploy"]["get_deployment_group"]
        self._engine = world.engine
        self._tags = {}

    def install(self):
        self._operations["codedeploy"]["get_deployment_group"] = self._get_deployment_group
        self._operations["elbv2"].update(
            modify_listener=self._modify_listener, modify_rule=self._modify_rule
        )
        self._operations["ecs"].update(
            describe_services=self._describe_services,
            update_service=self._update_service,
            tag_resource=self._tag_resource,
            untag_resource=self._untag_resource,
            stop_task=self._stop_task,
            delete_task_set=self._delete_task_set,
        )

    def _get_deployment_group(self, **request):
        response = self._get_group(**request)
        pair = {
            "prodTrafficRoute": {"listenerArns": [SETTINGS.listener]},
            "testTrafficRoute": {"listenerArns": [TEST_LISTENER]},
        }
        response["deploymentGroupInfo"]["loadBalancerInfo"] = {"targetGroupPairInfoList": [pair]}
        return response

    def _modify_listener(self, ListenerArn, DefaultActions):
        if ListenerArn == TEST_LISTENER:
            self._service.test = _parse_weights(DefaultActions)
            return {}
        assert ListenerArn == SETTINGS.listener
        return self._forward(DefaultActions)

    def _modify_rule(self, RuleArn, Actions):
        assert RuleArn == RULE.format("production")
        return self._forward(Actions)

    def _forward(self, actions):
        self._service.lead(_parse_weights(actions))
        return {}

    def _describe_services(self, **request):
        (service,) = self._ecs["describe_services"](**request)["services"]
        for described, task_set in zip(
            service.get("taskSets", ()), self._service.sets, strict=False
        ):
            described["loadBalancers"] = [{"targetGroupArn": GROUP.format(task_set.group)}]
        for balancer in service.get("loadBalancers", ()):
            balancer["targetGroupArn"] = GROUP.format("blue")
            balancer["advancedConfiguration"]["alternateTargetGroupArn"] = GROUP.format("green")
        return {"services": [{**service, "serviceArn": SERVICE, "tags": list(self._tags.values())}]}

    def _update_service(self, **request):
        if "networkConfiguration" in request:  # ECS redeploys the current revision
            request["taskDefinition"] = self._service.primary.revision
            request["deploymentConfiguration"] = self._engine.configuration
        if "desiredCount" not in request:
            return self._ecs["update_service"](**request)
        self._service.scale(request["desiredCount"])
        return {}

    def _tag_resource(self, resourceArn, tags):
        if resourceArn == SERVICE:
            self._tags.update({tag["key"]: tag for tag in tags})
        return self._ecs["tag_resource"](resourceArn, tags)

    def _untag_resource(self, resourceArn, tagKeys):
        if resourceArn == SERVICE:
            self._tags = {key: tag for key, tag in self._tags.items() if key not in tagKeys}
        return self._ecs["untag_resource"](resourceArn, tagKeys)

    def _stop_task(self, task, reason="Task stopped by user", **_):
        for running in self._service.tasks:
            if running.arn == task:
                self._service.end(running, reason)
        return {}

    def _delete_task_set(self, cluster, service, taskSet, force):
        assert (cluster, service) == (SETTINGS.cluster, SETTINGS.service)
        self._service.drain(
            next(task_set for task_set in self._service.sets if task_set.id == taskSet)
        )
        return {}

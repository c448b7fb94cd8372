"""A fake AWS account with one ECS service, and the variations (*traits*) that adoption must handle.

A trait modifies the account and states the expected results: values in the file that ``init``
writes, text in its messages, and ``doctor`` checks that fail. No other problem may be reported.
"""
# ruff: noqa: E501 # a trait is one line

from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from tests.adapters.aws.api import Api, make_client_error

ACCOUNT, REGION = "111122223333", "us-east-1"
ELB = f"arn:aws:elasticloadbalancing:{REGION}:{ACCOUNT}"
BALANCER = f"{ELB}:loadbalancer/app/shop/{'1' * 16}"
BLUE, GREEN, OTHER = (f"{ELB}:targetgroup/{name}/{name * 16}" for name in "abc")
ECR = f"{ACCOUNT}.dkr.ecr.{REGION}.amazonaws.com"
DIGEST = f"sha256:{'1' * 64}"
CODEDEPLOY, ECS = "CODE_DEPLOY", "ECS"


def build_forward_actions(group: str) -> list[dict[str, Any]]:
    return [{"Type": "forward", "TargetGroupArn": group}]


def listener_arn(port: int) -> str:
    return f"{ELB}:listener/app/shop/{'1' * 16}/{port:016}"


def rule_arn(port: int, priority: int) -> str:
    return f"{listener_arn(port).replace(':listener/', ':listener-rule/')}/{priority:016}"


class Account:
    """An account whose service, ``main/ledger``, runs three etcd nodes and can be adopted as it is.

    The attributes are parts of AWS's responses, which tests edit in place:

    ``app``: the main container's definition.
    ``live``: the primary deployment or task set.
    ``target``, ``targets``: the service's ``loadBalancers`` entry, and the list that holds it.
    ``health``: the target groups' port and health check.
    ``deploys``: the ECS ``deploymentConfiguration``.
    ``group``, ``pair``: the CodeDeploy deployment group, and its target group pair.
    """

    def __init__(self, controller: str) -> None:
        ports = [{"containerPort": port} for port in (8080, 2379, 2380)]
        self.app = {"name": "app", "image": f"{ECR}/ledger:v1", "portMappings": ports}
        self.definition = {
            "taskDefinitionArn": f"arn:aws:ecs:{REGION}:{ACCOUNT}:task-definition/ledger:7",
            "family": "ledger",
            "networkMode": "awsvpc",
            "executionRoleArn": f"arn:aws:iam::{ACCOUNT}:role/starts",
            "containerDefinitions": [self.app],
        }
        self.target = {"targetGroupArn": BLUE, "containerName": "app", "containerPort": 8080}
        self.network = {
            "subnets": [f"subnet-{n * 8}" for n in "abc"],
            "securityGroups": ["sg-" + "a" * 8],
        }
        self.live = {
            "taskDefinition": self.definition["taskDefinitionArn"],
            "launchType": "FARGATE",
            "runningCount": 3,
            "networkConfiguration": {"awsvpcConfiguration": self.network},
        }
        self.targets = [self.target]
        self.service = {
            "serviceArn": f"arn:aws:ecs:{REGION}:{ACCOUNT}:service/main/ledger",
            "status": "ACTIVE",
            "desiredCount": 3,
            "deploymentController": {"type": controller},
            "loadBalancers": self.targets,
        }
        self.health = {"Port": 8080, "HealthCheckPort": "traffic-port", "HealthCheckPath": "/ok"}
        self.balancer = BALANCER
        self.cluster = {"status": "ACTIVE", "capacityProviders": ["FARGATE"]}
        self.listeners, self.rules = {}, defaultdict(list)
        self.stacks, self.scheduled, self.repositories = {}, [], {"ledger"}
        self.deploys = {"strategy": "BLUE_GREEN"}
        self.pair = {"targetGroups": [{"name": "a"}, {"name": "b"}]}
        self.group = {
            "applicationName": "shop",
            "deploymentGroupName": "ledger",
            "deploymentConfigName": "CodeDeployDefault.ECSAllAtOnce",
            "ecsServices": [{"clusterName": "main", "serviceName": "ledger"}],
            "loadBalancerInfo": {"targetGroupPairInfoList": [self.pair]},
            "blueGreenDeploymentConfiguration": {},
        }
        self.by_ecs = controller == ECS
        for port, route in ((80, "prodTrafficRoute"), (9000, "testTrafficRoute")):
            self.listen(port, OTHER if self.by_ecs else BLUE)
            self.pair[route] = {"listenerArns": [listener_arn(port)]}
            if self.by_ecs:
                self.rule(port, 5, BLUE)
        if self.by_ecs:
            self.service["deploymentConfiguration"] = self.deploys
            self.target["advancedConfiguration"] = {
                "alternateTargetGroupArn": GREEN,
                "productionListenerRule": rule_arn(80, 5),
                "testListenerRule": rule_arn(9000, 5),
            }

    def listen(self, port: int, group: str) -> None:
        """Add or replace a listener whose default action forwards to a target group."""
        self.listeners[port] = {"ListenerArn": listener_arn(port), "Port": port, "Protocol": "HTTP"}
        self.listeners[port]["DefaultActions"] = build_forward_actions(group)

    def rule(self, port: int, priority: int, group: str) -> None:
        """Add a listener rule that forwards to a target group."""
        rule = {"RuleArn": rule_arn(port, priority), "Priority": str(priority)}
        self.rules[port].append({**rule, "Actions": build_forward_actions(group)})

    def alarms(self, *names: str) -> None:
        """Set the deployment alarms, for both ECS and CodeDeploy."""
        self.deploys["alarms"] = {"alarmNames": [*names], "enable": True, "rollback": True}
        alarms = [{"name": name} for name in names]
        self.group["alarmConfiguration"] = {"enabled": True, "alarms": alarms}

    def wait(self, minutes: int, action: str = "TERMINATE") -> None:
        """Set ECS's bake time and CodeDeploy's termination wait."""
        self.deploys["bakeTimeInMinutes"] = minutes
        self.group["blueGreenDeploymentConfiguration"][
            "terminateBlueInstancesOnDeploymentSuccess"
        ] = {"action": action, "terminationWaitTimeInMinutes": minutes}

    def beside(self, name: str, image: str, *ports: int, **more: Any) -> None:
        """Add a container, and move the main container's mappings for ``ports`` to it."""
        moved = [
            mapping for mapping in self.app["portMappings"] if mapping.get("containerPort") in ports
        ]
        self.app["portMappings"] = [
            mapping for mapping in self.app["portMappings"] if mapping not in moved
        ]
        container = {"name": name, "image": image, "portMappings": moved, **more}
        self.definition["containerDefinitions"].insert(0, container)
        if 8080 in ports:
            self.target["containerName"] = name

    def api(self, service: str) -> Api:
        """Return a fake client that denies every operation missing from ``_answers``."""
        api = Api(service)
        api.answers = defaultdict(
            lambda: make_client_error("AccessDeniedException"), self._answers()
        )
        return api

    def _answers(self) -> dict[str, Any]:
        serving = {**self.live, "id": "ecs-svc/1", "status": "PRIMARY"}
        parts = {"deployments": [serving]} if self.by_ecs else {"taskSets": [serving]}
        balancer = {"LoadBalancerArn": self.balancer, "Type": "application", "Scheme": "internal"}
        balancer |= {"State": {"Code": "active"}, "DNSName": "shop.example.com"}
        balancer |= {"VpcId": "vpc-" + "a" * 8, "SecurityGroups": ["sg-" + "b" * 8]}
        healthy_targets = [
            {"Target": {"Id": f"10.0.0.{n}"}, "TargetHealth": {"State": "healthy"}} for n in "123"
        ]
        linear = {"timeBasedLinear": {"linearPercentage": 2, "linearInterval": 10}}
        return {
            "get_caller_identity": {"Account": ACCOUNT, "Arn": f"arn:aws:iam::{ACCOUNT}:user/a"},
            "describe_clusters": {"clusters": [self.cluster]},
            "describe_services": {"services": [{**self.service, **self.live, **parts}]},
            "describe_task_definition": {"taskDefinition": self.definition},
            "describe_load_balancers": {"LoadBalancers": [balancer]},
            "describe_target_groups": self._target_groups,
            "describe_target_group_attributes": {"Attributes": []},
            "describe_target_health": {"TargetHealthDescriptions": healthy_targets},
            "describe_listeners": {"Listeners": [*self.listeners.values()]},
            "describe_rules": self._rules,
            "list_applications": {"applications": [self.group["applicationName"]]},
            "list_deployment_groups": {"deploymentGroups": [self.group["deploymentGroupName"]]},
            "get_application": {"application": {"computePlatform": "ECS"}},
            "get_deployment_group": {"deploymentGroupInfo": self.group},
            "get_deployment_config": {"deploymentConfigInfo": {"trafficRoutingConfig": linear}},
            "describe_scheduled_actions": {"ScheduledActions": self.scheduled},
            "describe_stacks": lambda StackName: self.stacks.get(
                StackName, make_client_error("ValidationError")
            ),
            "describe_repositories": self._repository,
            "describe_images": {"imageDetails": [{"imageDigest": DIGEST}]},
            "get_function": make_client_error("ResourceNotFoundException"),
            "describe_state_machine": make_client_error("StateMachineDoesNotExist"),
        }

    def _target_groups(self, TargetGroupArns: Any = (BLUE, GREEN), **_: Any) -> Any:
        shared_fields = {
            "TargetType": "ip",
            "VpcId": "vpc-" + "a" * 8,
            "LoadBalancerArns": [self.balancer],
        }
        groups = ({"TargetGroupArn": arn, "TargetGroupName": arn[-1]} for arn in TargetGroupArns)
        return {"TargetGroups": [{**group, **shared_fields, **self.health} for group in groups]}

    def _rules(self, ListenerArn: str) -> Any:
        port = int(ListenerArn[-16:])
        default_rule = {"RuleArn": rule_arn(port, 0), "Priority": "default", "IsDefault": True}
        return {
            "Rules": [
                *self.rules[port],
                {**default_rule, "Actions": self.listeners[port]["DefaultActions"]},
            ]
        }

    def _repository(self, repositoryNames: list[str], **_) -> Any:
        (name,) = repositoryNames
        if name not in self.repositories:
            return make_client_error("RepositoryNotFoundException")
        return {
            "repositories": [{"repositoryUri": f"{ECR}/{name}", "imageTagMutability": "IMMUTABLE"}]
        }


@dataclass(frozen=True)
class Trait:
    """A variation of the account, and the expected results of adopting its service.

    ``change``: modifies the account.
    ``keeps``: attribute of the generated configuration → its value.
    ``says``: text that ``init`` prints to stderr.
    ``fails``: the ``doctor`` checks that fail, separated by ``|``.
    ``ends``: set if ``init`` can't finish the adoption. It writes no file (``refused``), a file for
    a second service (``beside``), or a file that the user must finish (``incomplete``).
    ``only``: the deployment controller to which the trait applies, or empty for both.
    """

    change: Callable[[Account], object]
    keeps: dict[str, Any] = field(default_factory=dict)
    says: str = ""
    fails: str = ""
    ends: str = ""
    only: str = ""


def rename_container(account: Account, name: str) -> None:
    account.app["name"] = account.target["containerName"] = name


def use_external_image(account: Account, image: str) -> None:
    account.app["image"], account.repositories = image, set()


def add_scheduled_scaling(account: Account, when: str, **limits: int) -> None:
    action = {"ScheduledActionName": "night", "ScheduledActionARN": "arn", "ResourceId": "id"}
    action |= {"ServiceNamespace": "ecs", "CreationTime": "2020-01-01", "Schedule": when}
    account.scheduled.append({**action, "ScalableTargetAction": limits})


def make_environment_change(**values: str) -> Callable[[Account], object]:
    return lambda a: a.app.update(environment=[{"name": k, "value": v} for k, v in values.items()])


def make_canary_change(percent: float) -> Callable[[Account], object]:
    steps = {"canaryPercent": percent, "canaryBakeTimeInMinutes": 300}
    return lambda a: a.deploys.update(strategy="CANARY", canaryConfiguration=steps)


OTHER_ACCOUNT_REPOSITORY = f"444455556666.dkr.ecr.{REGION}.amazonaws.com/ledger"
OTHER_REGION_REPOSITORY = f"{ACCOUNT}.dkr.ecr.eu-west-1.amazonaws.com/team/ledger"
APPSPEC = {"content": "Hooks:\n  - AfterInstall: 'smoke-test'\n# - BeforeInstall: old"}
MANUAL = {"actionOnTimeout": "STOP_DEPLOYMENT", "waitTimeInMinutes": 600}
ETCDCTL = {"command": ["CMD", "etcdctl", "endpoint", "health"]}
NIGHTLY = "cron(0 20 * * ? *)"

# fmt: off
TRAITS: dict[str, dict[str, Trait]] = {
    "containers": {
        "named by the CDK": Trait(lambda a: rename_container(a, "App_Container"), {"service.container": "App_Container"}),
        "behind a proxy": Trait(lambda a: a.beside("web", f"{ECR}/nginx:1", 8080), {"service.container": "app", "service.port": 8080}, "only that container, not web"),
        "behind a public image": Trait(lambda a: a.beside("gate", "kong:3", 8080), {"service.container": "app"}, "only that container, not gate"),
        "beside an agent": Trait(lambda a: a.beside("logs", f"{ECR}/fluent-bit:2", stopTimeout=2), {"service.container": "app"}),
        "beside etcd": Trait(lambda a: a.beside("db", f"{ECR}/etcd:3", 2379, 2380), {"service.container": "app", "raft.port": 2379}, "only that container, not db"),
        "etcd is killed early": Trait(lambda a: a.beside("db", "etcd:3", 2379, 2380, stopTimeout=5), says="only that container, not db", fails="stop timeout"),
        "etcd is not essential": Trait(lambda a: a.beside("db", "etcd:3", 2379, 2380, essential=False), fails="essential"),
        "healthy only with a quorum": Trait(lambda a: a.app.update(healthCheck=ETCDCTL), fails="health check of app"),
        "a range of ports": Trait(lambda a: a.app["portMappings"].append({"containerPortRange": "7000-7999"})),
        "the peers' port is not mapped": Trait(lambda a: a.app["portMappings"].pop()),
    },
    "image": {
        "of another account": Trait(lambda a: use_external_image(a, f"{OTHER_ACCOUNT_REPOSITORY}@{DIGEST}"), {"images.allow": (OTHER_ACCOUNT_REPOSITORY,)}, OTHER_ACCOUNT_REPOSITORY),
        "of another region, by tag": Trait(lambda a: use_external_image(a, f"{OTHER_REGION_REPOSITORY}:v1"), {"images.allow": (OTHER_REGION_REPOSITORY,)}, OTHER_REGION_REPOSITORY, "image is allowed"),
        "by IPv6": Trait(lambda a: a.app.update(image=f"{ACCOUNT}.dkr-ecr.{REGION}.on.aws/ledger:v1"), {"given_names.repository": "ledger"}),
    },
    "variables": {
        "labels": Trait(make_environment_change(ETCD_INITIAL_CLUSTER_TOKEN="ledger", USE_TOKEN="true")),
        "a password": Trait(make_environment_change(DB_PASSWORD="hunter2"), says="DB_PASSWORD", fails="secrets"),
    },
    "health": {
        "the group's port is 80": Trait(lambda a: a.health.update(Port=80)),
        "its port is written out": Trait(lambda a: a.health.update(HealthCheckPort="8080"), {"service.health_port": 0}),
        "an odd path": Trait(lambda a: a.health.update(HealthCheckPath="/v1/node:check?a=%20"), {"service.health_path": "/v1/node:check?a=%20"}),
        "a path that no file takes": Trait(lambda a: a.health.update(HealthCheckPath="/a'b"), says="service.health_path", ends="incomplete"),
        "on another port": Trait(lambda a: a.health.update(HealthCheckPort="3001"), says="service.trial_path", ends="incomplete"),
        "redirects pass": Trait(lambda a: a.health.update(Matcher={"HttpCode": "200-399"}), says="200-399"),
        "only 401 passes": Trait(lambda a: a.health.update(Matcher={"HttpCode": "401"}), says="401", fails="health check of a|health check of b"),
        "by HTTPS": Trait(lambda a: a.health.update(HealthCheckProtocol="HTTPS"), says="HTTPS", fails="health check of a|health check of b"),
        "of HTTP/2": Trait(lambda a: a.health.update(ProtocolVersion="HTTP2"), says="HTTP/2", fails="protocol version"),
    },
    "listeners": {
        "a second one": Trait(lambda a: a.listen(8443, BLUE), says="port 8443", fails="listener on port 8443"),
        "a rule of another": Trait(lambda a: (a.listen(81, OTHER), a.rule(81, 7, GREEN)), says="rule 7", fails="listener on port 81"),
        "a second rule": Trait(lambda a: a.rule(80, 1, BLUE), says="rule 1", fails="production listener"),
        "the default too": Trait(lambda a: a.listen(80, BLUE), says="port 80 also forwards", fails="production listener", only=ECS),
        "shared": Trait(lambda a: (a.listen(80, OTHER), a.rule(80, 1, BLUE)), only=CODEDEPLOY),
        "another service's": Trait(lambda a: a.listen(81, OTHER)),
        "HTTPS for users only": Trait(lambda a: a.listeners[80].update(Protocol="HTTPS"), {"load_balancer.plain_http": True}),
        "HTTPS for both": Trait(lambda a: [one.update(Protocol="HTTPS") for one in a.listeners.values()], says="load_balancer.host", ends="incomplete"),
        "a login for tests": Trait(lambda a: a.listeners[9000].update(MutualAuthentication={"Mode": "verify"}), says="requires authentication"),
        "a header for tests": Trait(lambda a: a.rules[9000][0].update(Conditions=[{"Field": "http-header"}]), says="http-header", only=ECS),
        "none for tests": Trait(lambda a: a.pair.pop("testTrafficRoute"), says="add it to the deployment group", ends="incomplete", only=CODEDEPLOY),
    },
    "alarms": {
        "two": Trait(lambda a: a.alarms("failed payments", 'Zähler "5xx"'), {"alarms.own": ("failed payments", 'Zähler "5xx"')}),
        "five": Trait(lambda a: a.alarms(*"abcd", "fifth"), {"alarms.own": tuple("abcd")}, "fifth", "alarms", only=ECS),
        "five in the group": Trait(lambda a: a.alarms(*"abcd", "fifth"), {"alarms.own": tuple("abcd")}, "fifth", only=CODEDEPLOY),
    },
    "steps": {
        "a canary": Trait(lambda a: a.group.update(deploymentConfigName="CodeDeployDefault.ECSCanary10Percent15Minutes"), {"deployment.config": "CodeDeployDefault.ECSCanary10Percent15Minutes"}, only=CODEDEPLOY),
        "the team's own": Trait(lambda a: a.group.update(deploymentConfigName="slow@2"), {"deployment.config": "slow@2"}, only=CODEDEPLOY),
        "by hand": Trait(lambda a: a.group["blueGreenDeploymentConfiguration"].update(deploymentReadyOption=MANUAL), says="continue-deployment", only=CODEDEPLOY),
        "hooks": Trait(lambda a: a.group.update(targetRevision={"appSpecContent": APPSPEC}), says="AfterInstall hook smoke-test", only=CODEDEPLOY),
        "hooks in S3": Trait(lambda a: a.group.update(targetRevision={"revisionType": "S3"}), says="in S3", only=CODEDEPLOY),
        "a canary of ECS": Trait(make_canary_change(5.0), {"deployment.config": "canary:5%/300m"}, only=ECS),
        "half a percent": Trait(make_canary_change(0.5), {"deployment.config": "canary:1%/300m"}, "0.5%", only=ECS),
        "linear": Trait(lambda a: a.deploys.update(strategy="LINEAR"), {"deployment.config": "linear:10%/6m"}, only=ECS),
        "a pause": Trait(lambda a: a.deploys.update(lifecycleHooks=[{"targetType": "PAUSE", "lifecycleStages": ["POST_SCALE_UP"]}]), says="POST_SCALE_UP", only=ECS),
    },
    "wait": {
        "none": Trait(lambda a: a.wait(0), {"deployment.minutes_after_traffic": 0}),
        "an hour": Trait(lambda a: a.wait(60), {"deployment.termination_wait_minutes": 60}),
        "a day": Trait(lambda a: a.wait(1440), {"deployment.minutes_after_traffic": 1440}),
        "for ever": Trait(lambda a: a.wait(5, "KEEP_ALIVE"), says="KEEP_ALIVE", fails="waits", only=CODEDEPLOY),
    },
    "names": {
        "of CodeDeploy": Trait(lambda a: a.group.update(applicationName="shop.v2"), {"given_names.application": "shop.v2", "adopt.deployment_group": True}, only=CODEDEPLOY),
        "the team's stack": Trait(lambda a: a.stacks.update({"ledger-network": {"Stacks": [{"StackName": "ledger-network", "CreationTime": "2020-01-01", "StackStatus": "CREATE_COMPLETE"}]}}), {"service.name": "ledger-qs"}, "ledger-network"),
    },
    "scaling": {
        "to zero at night": Trait(lambda a: add_scheduled_scaling(a, NIGHTLY, MinCapacity=0, MaxCapacity=0), fails="scheduled scaling"),
        "at most one": Trait(lambda a: add_scheduled_scaling(a, NIGHTLY, MaxCapacity=1), fails="scheduled scaling"),
        "up": Trait(lambda a: add_scheduled_scaling(a, NIGHTLY, MinCapacity=5)),
        "long ago": Trait(lambda a: add_scheduled_scaling(a, "at(2020-01-01T00:00:00)", MaxCapacity=0)),
    },
    "kind": {
        "Express Mode": Trait(lambda a: a.service.update(resourceManagementType="ECS"), says="Express", ends="refused"),
        "a network load balancer": Trait(lambda a: setattr(a, "balancer", BALANCER.replace("/app/", "/net/")), says="Network Load", ends="refused"),
        "a classic one": Trait(lambda a: a.target.pop("targetGroupArn"), says="Classic Load", ends="refused"),
        "none": Trait(lambda a: a.targets.clear(), says="no load balancer", ends="refused"),
        "bridge": Trait(lambda a: a.definition.pop("networkMode"), says="bridge", ends="refused"),
        "a daemon": Trait(lambda a: a.service.update(schedulingStrategy="DAEMON"), says="DAEMON", ends="refused"),
        "on EC2": Trait(lambda a: a.live.update(launchType="EC2"), says="run on EC2", ends="beside"),
        "two target groups": Trait(lambda a: a.targets.append({**a.target, "targetGroupArn": OTHER}), says="uses 2 target groups", ends="beside"),
        "one target group": Trait(lambda a: a.target.pop("advancedConfiguration"), says="no alternate target group", ends="beside", only=ECS),
        "external": Trait(lambda a: a.service.update(deploymentController={"type": "EXTERNAL"}), says="EXTERNAL", ends="beside"),
    },
}
"""Subject → name → trait. An account has at most one trait of each subject."""
# fmt: on

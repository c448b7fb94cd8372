"""Provides the names and Lambda function settings of the sample service that tests deploy."""

from dataclasses import replace

from quorumshift import registry
from quorumshift.config.settings import Settings
from quorumshift.domain.cluster.policy import Policy
from quorumshift.function_specs import build_engine_specs
from quorumshift.ports.raft import RaftControl
from quorumshift.wiring import Wiring

ACCOUNT = "123456789012"

DEFINITION = f"arn:aws:ecs:us-east-1:{ACCOUNT}:task-definition/sample:"

MACHINE = f"arn:aws:states:us-east-1:{ACCOUNT}:stateMachine:sample-"

EXECUTION = {
    "id": f"arn:aws:states:us-east-1:{ACCOUNT}:execution:sample-deploy:one",
    "name": "one",
    "startTime": "2026-11-22T10:00:00.000Z",
}

DIGEST = "sha256:" + "2" * 64

REPOSITORY = f"{ACCOUNT}.dkr.ecr.us-east-1.amazonaws.com/sample"

SETTINGS = Settings(
    service="sample",
    cluster="sample-cluster",
    application="sample",
    deployment_group="sample",
    family="sample",
    container="app",
    port=8080,
    health_url=":8080/health",
    websocket_path="/ws",
    test_url="https://lb.example:9090",
    dashboard="shop",
    hook_prefix="sample-",
    deploy=f"{MACHINE}deploy",
    handover=f"{MACHINE}handover",
    topic=f"arn:aws:sns:us-east-1:{ACCOUNT}:sample-deployments",
    project="",
    repository=REPOSITORY,
    dialect="etcd",
    raft_port=2379,
    policy=Policy(stabilisation_seconds=2, settle_deadline_seconds=20),
    deployment_config="CodeDeployDefault.ECSLinear10PercentEvery1Minutes",
    poll_seconds=15,
    deadline_minutes=100,
    listener="arn:production",
    trial_path="/health",
    host="play.example.com",
)

SNAKETRON = replace(
    SETTINGS,
    dialect="snaketron",
    raft_port=50051,
    raft_peer_port=50052,
    discovery="postgres",
    database_secret="snaketron-prod/database",
    database_region="us-east-1",
)


def build_raft_client(settings: Settings) -> RaftControl:
    """Build the Raft client that the functions would use. The settings must not require AWS."""
    return Wiring(settings, {}.__getitem__).raft


FUNCTIONS_OF = {name: build_engine_specs(registry.engine(name)) for name in registry.list_engines()}
"""Each Lambda function's spec, including its IAM actions, by engine and function name."""
EVERY_SPEC = [spec for name in ("codedeploy", "ecs") for spec in FUNCTIONS_OF[name].values()]
"""The specs of the blue/green engines, in which each function has its own role."""

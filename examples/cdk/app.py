"""Your own CDK app, with a service that quorumshift deploys.

Properties are the tables and keys of quorumshift.toml (docs/reference/configuration.md).
A file works too: Deployments(app, "Orders", "quorumshift.toml").
"""

import aws_cdk as cdk
from aws_cdk import aws_events as events
from aws_cdk import aws_events_targets as targets
from aws_cdk import aws_s3 as s3
from aws_cdk import aws_sns_subscriptions as subscriptions
from aws_cdk import aws_sqs as sqs

from quorumshift.cdk import Deployments
from quorumshift.config import Configuration, Environment, LoadBalancer, Raft, Service

app = cdk.App()
env = cdk.Environment(account="123456789012", region="us-east-1")  # replace with your own

configuration = Configuration(
    service=Service(name="orders", port=8080, health_path="/health", desired_count=5, clients=()),
    environment=Environment(name="staging"),
    raft=Raft(dialect="etcd", port=2379, tolerance=2),
    load_balancer=LoadBalancer(plain_http=True, internal=True),
)
orders = Deployments(app, "Orders", configuration, env=env)
cdk.Tags.of(orders).add("team", "shop")

# Your own stack, which the CDK deploys after the service's stacks.
shop = cdk.Stack(app, "Shop", env=env)

# Let the tasks use your bucket.
receipts = s3.Bucket(shop, "Receipts", enforce_ssl=True)
receipts.grant_read_write(orders.task_role)

# Send the notifications to your queue.
notifications = sqs.Queue(shop, "Notifications", enforce_ssl=True)
orders.topic.add_subscription(subscriptions.SqsSubscription(notifications))

# Deploy each image that is pushed with a tag such as release-42.
pushed = events.EventPattern(
    source=["aws.ecr"],
    detail_type=["ECR Image Action"],
    detail={
        "action-type": ["PUSH"],
        "result": ["SUCCESS"],
        "repository-name": ["orders"],
        "image-tag": events.Match.prefix("release-"),
    },
)
request = events.RuleTargetInput.from_object(
    {"image": events.EventField.from_path("$.detail.image-tag"), "initiator": "ECR push"}
)
events.Rule(
    shop,
    "DeployReleases",
    event_pattern=pushed,
    targets=[targets.SfnStateMachine(orders.state_machine, input=request)],
)

app.synth()

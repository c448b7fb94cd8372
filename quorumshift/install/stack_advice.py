"""Explains how to get past the CloudFormation failures that need a command of the AWS CLI."""

from collections.abc import Callable, Iterable, Sequence

from quorumshift.domain.text import and_list
from quorumshift.install.assembly import Json

AwsCommand = Callable[..., str]
"""Returns an AWS CLI command line, like ``Account.command``."""
_ROUTE_TYPES = (
    "AWS::ElasticLoadBalancingV2::Listener",
    "AWS::ElasticLoadBalancingV2::ListenerRule",
)


def is_early_validation_failure(reason: str) -> bool:
    """Return whether CloudFormation rejected the template before it changed any resource. Only its
    DescribeEvents operation then names the resource (CloudFormation User Guide, "Validate stack
    deployments")."""
    return "EarlyValidation" in reason or "DescribeEvents" in reason


def explain_early_validation(command: AwsCommand, option: str, arn: str) -> str:
    """Return the advice for a stack or change set, which ``option`` selects. Only an ARN finds a
    deleted stack, or a change set without its stack."""
    line = command(f"cloudformation describe-events --filters FailedEvents=true {option}", arn)
    return f"To see which resource failed validation, run `{line}`"


def explain_failed_rollback(command: AwsCommand, stack_id: str, events: Iterable[Json]) -> str:
    """Return the way out of ``UPDATE_ROLLBACK_FAILED``. ``events`` are the stack's, newest first.

    Rolling back a listener or rule reapplies the template's weights, which send all traffic to the
    blue target group. So the advice warns if the rollback hasn't finished with one.
    """
    update, rollback = _split_last_update(stack_id, events)
    latest = {event["LogicalResourceId"]: event for event in rollback}
    stuck = [event for event in latest.values() if event["ResourceStatus"] == "UPDATE_FAILED"]
    rolled_back = {
        name for name, event in latest.items() if event["ResourceStatus"] == "UPDATE_COMPLETE"
    }
    routes = {
        event["LogicalResourceId"]
        for event in (*update, *rollback)
        if event["ResourceType"] in _ROUTE_TYPES and event["ResourceStatus"].startswith("UPDATE_")
    }
    sentences = [
        f"{event['LogicalResourceId']} could not be rolled back: "
        f"{str(event.get('ResourceStatusReason') or 'no reason was given').rstrip('. ')}"
        for event in stuck
    ]
    if pending_routes := sorted(routes - rolled_back):
        sentences.append(
            f"WARNING: continuing the rollback resets {and_list(pending_routes)}, which sends all "
            "traffic to the blue target group. If the green target group is receiving traffic, "
            "first run `quorumshift deploy` to move the traffic to blue"
        )
    name = stack_id.split("/")[1]  # the ARN ends with stack/NAME/UUID
    line = command("cloudformation continue-update-rollback --stack-name", name)
    sentences.append(f"Fix the cause, run `{line}`, and then run `quorumshift install` again")
    if stuck:
        skipped = " ".join(event["LogicalResourceId"] for event in stuck)
        sentences.append(
            f"If you can't fix it, add `--resources-to-skip {skipped}` to the AWS command. A "
            "skipped resource stays as it is, even if it differs from the template"
        )
    return ". ".join(sentences)


def _split_last_update(
    stack_id: str, events: Iterable[Json]
) -> tuple[Sequence[Json], Sequence[Json]]:
    """Return the resources' events of the last update, and those of all attempts to roll it back.
    Both lists are oldest first."""
    rollback: list[Json] = []
    earlier: list[Json] = []
    for event in events:
        if event.get("PhysicalResourceId") != stack_id:
            earlier.insert(0, event)
        elif event["ResourceStatus"] == "UPDATE_ROLLBACK_IN_PROGRESS":
            rollback, earlier = earlier + rollback, []
        elif event["ResourceStatus"] == "UPDATE_IN_PROGRESS":
            break
    return earlier, rollback

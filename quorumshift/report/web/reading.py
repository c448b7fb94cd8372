"""Reads the story of a deployment from AWS."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorumshift.report.findings import table
from quorumshift.report.web.page import PageModel

if TYPE_CHECKING:
    from quorumshift.adapters.aws.stepfunctions.executions import (
        HandoverHistories,
        StepFunctionsExecutions,
    )
    from quorumshift.domain.cluster.policy import Policy


def read_page_model(
    executions: StepFunctionsExecutions, handovers: HandoverHistories, arn: str, policy: Policy
) -> PageModel:
    """What the execution ``arn`` and its handovers did."""
    story = PageModel(policy)
    for event in executions.history(arn):
        story.take(event)
    add_handovers(story, handovers)
    return story


def add_handovers(story: PageModel, handovers: HandoverHistories) -> None:
    """Add what the handovers of the story's deployment have done since the last time."""
    if deployment := table(story.document, "deployment").get("id"):
        story.take_handovers(handovers.news(str(deployment)))

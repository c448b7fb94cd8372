"""Reads the data of a deployment's page from AWS."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorumshift.domain.data import table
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
    """Read the histories of the execution ``arn`` and of its handovers."""
    model = PageModel(policy)
    for event in executions.history(arn):
        model.take(event)
    add_handovers(model, handovers)
    return model


def add_handovers(model: PageModel, handovers: HandoverHistories) -> None:
    """Add the events of the deployment's handovers since the last call."""
    if deployment := table(model.document, "deployment").get("id"):
        model.take_handovers(handovers.news(str(deployment)))

"""Builds handover previews from the planner's named test cases (see tests/domain/cases.py)."""

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.serialization import from_json
from quorumshift.report.model.forecast import PlanPreview
from quorumshift.report.read.handover_simulation import preview_handover
from tests.domain import cases


def preview_planner_case(name: str) -> PlanPreview:
    inputs = cases.load_inputs("handover", name)
    dialect, policy = (
        from_json(Capabilities, inputs["dialect"]),
        from_json(Policy, inputs["policy"]),
    )
    return preview_handover(
        cases.load_observation("handover", name), Colour(inputs["goal"]), dialect, policy
    )

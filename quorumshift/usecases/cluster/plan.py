"""Plans a handover's next step, and explains why one ended without moving the votes to green."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.progress import WAS_STOPPED, HookResult
from quorumshift.domain.execution_state import HandoverState, HandoverStep
from quorumshift.domain.handover.bad_copies import COPIES_DIFFER
from quorumshift.domain.handover.steps import HandoverInput, StepKind

if TYPE_CHECKING:
    from quorumshift.domain.handover.memory import Iteration


def plan_next_step(
    handover_input: HandoverInput,
    state: HandoverState,
    capabilities: Capabilities,
    policy: Policy,
    find_unshifted_traffic: Callable[[str], str],
) -> Iteration:
    """Plan the handover's next step from the latest observation and the previous step's result.

    A handover to green is vetoed before its first step if some traffic still goes to blue.
    """
    # The planner is slow to import, so load it only when it's needed.
    from quorumshift.domain.cluster.state import ClusterState
    from quorumshift.domain.handover.iteration import next_iteration
    from quorumshift.domain.handover.memory import Iteration, StepResult

    observation = state.read_section(ClusterState, "observation")
    previous = state.read_optional_section(Iteration, "plan")
    veto = ""
    if previous is None and handover_input.colour is Colour.GREEN and not observation.stopped:
        # The hook checked this too, but `quorumshift approve` may start the handover much later.
        veto = find_unshifted_traffic(handover_input.deployment)
    # If the step got no response, $.act holds an error. The observation shows if it took effect.
    step_result = (
        state.read_optional_section(StepResult, "act") if state.act.error is None else None
    )
    return next_iteration(
        observation,
        handover_input.colour,
        previous,
        step_result,
        capabilities,
        policy,
        between_deployments=not handover_input.deployment,
        # A reverse handover belongs to a deployment, but no hook waits for its result.
        rolling_back=bool(handover_input.deployment) and not handover_input.hook,
        veto=veto,
    )


def find_unknown_member_removal(state: HandoverState, planned: Iteration) -> str:
    """Return the address of the unrecognized member that the planned step removes, if any. A
    repetition of the previous step doesn't count."""
    from quorumshift.domain.cluster.state import ClusterState
    from quorumshift.domain.handover.memory import Iteration, IterationDecision

    def find_removed(iteration: Iteration | None) -> str:
        acts = iteration is not None and iteration.decision is IterationDecision.STEP
        step = iteration.plan.step if iteration and acts else None
        return step.address if step and step.kind is StepKind.REMOVE else ""

    address = find_removed(planned)
    if not address or address == find_removed(state.read_optional_section(Iteration, "plan")):
        return ""
    cluster = state.read_section(ClusterState, "observation").cluster
    return address if address in cluster.unrecognized else ""


@dataclass(frozen=True, slots=True)
class Conclusion:
    """How a handover ended, if it didn't move the votes to green."""

    error: str
    reason: str
    votes_are_on_blue: bool


def conclude_handover(state: HandoverState) -> Conclusion:
    """Work out whether the handover failed, was blocked or moved the votes to blue, and why."""
    if state.failure:
        return Conclusion(state.failure.name, state.failure.message, votes_are_on_blue=False)
    plan = state.plan
    why_reversed = plan.turned
    reason = why_reversed or plan.reason or "a reverse handover was requested"
    if plan.decision == "done":
        return Conclusion("HandedBack", reason, votes_are_on_blue=True)
    if why_reversed and plan.reason:
        reason = f"{why_reversed}; {plan.reason}"
    return Conclusion(
        COPIES_DIFFER if plan.bad_copy else "HandoverBlocked", reason, votes_are_on_blue=False
    )


def build_hook_failure(conclusion: Conclusion, plan: HandoverStep) -> HookResult:
    """Build the failed hook result that says why the handover ended and where the votes are.

    If a stop reversed the handover (``plan.turned``), the failure is marked as a consequence, so
    that it isn't reported as the rollback's cause.
    """
    if conclusion.votes_are_on_blue:
        votes = "the blue tasks are the voters"
    else:
        votes = "the votes were not moved back to blue"
    return HookResult(
        HANDOVER_STAGE,
        passed=False,
        reason=f"{conclusion.reason} ({votes})",
        evidence={"goal": plan.goal, "plan": plan.reason or None},
        consequence=plan.turned.startswith(WAS_STOPPED),
    )

"""Formats the plan of ``recover``."""

from quorumshift.domain.messages.notice import describe_voters
from quorumshift.domain.recovery.quorum_recovery import RecoveryPlan
from quorumshift.report.wrapping import wrap_with_prefix


def format_recovery_page(plan: RecoveryPlan) -> str:
    """Format the plan of ``quorumshift recover``: the surviving voters, what to do, and what may be
    lost."""
    lines = []
    if plan.lost:
        lost = plan.lost
        problem = (
            "There is no leader" if len(lost.answering) >= lost.quorum else "The quorum is lost"
        )
        lines += [
            f"{problem}: {len(lost.answering)} of {lost.voters} voters responded "
            f"({lost.quorum} required).",
            *(f"  {line}" for line in describe_voters(lost)),
            "",
        ]
    lines += wrap_with_prefix("", plan.reason)
    if plan.costs:
        lines += ["", "What may be lost:"]
        lines += [line for cost in plan.costs for line in wrap_with_prefix("  - ", cost)]
    return "\n".join(lines)

"""What is decided about the nodes after one observation."""

from dataclasses import dataclass

from quorumshift.domain.cluster.observation import Node
from quorumshift.domain.deployment.approval import ApprovalPoint
from quorumshift.domain.handover.steps import Step
from quorumshift.domain.rules import DueNode, Rule
from quorumshift_guard.model.observation import Observation
from quorumshift_guard.model.poll_state import WAIT, PollState
from quorumshift_guard.model.state import GuardState


@dataclass(frozen=True, slots=True)
class Move:
    """The next step to take, or the reason to wait."""

    reason: str
    step: Step | None = None
    shared: bool = False
    """Whether the step is safe even if another execution or reconciler acts at the same time."""
    at_rest: bool = False
    """No change of members is under way, and every voter that can be locked is locked."""
    is_fully_healthy: bool = False
    """At rest, and all wanted voters are healthy."""
    pending: bool = True
    """A step may follow that no event of ECS announces."""
    due: tuple[DueNode, ...] = ()
    """The nodes to replace, in order."""
    rule: Rule | None = None
    """The rule that blocks the first due node's step."""
    compare: bool = False
    """Whether the members' data must be compared first."""
    rescues: bool = False
    """The step releases a broken node during an outage."""


@dataclass(frozen=True, slots=True)
class Decision:
    """The state to store and the work to do after one observation."""

    poll: PollState
    """The next poll state. Its ``assessment`` determines whether the execution continues."""
    state: GuardState
    """To be saved if it differs from the observed one."""
    move: Move
    node_to_check: Node | None = None
    """A new voter to run the team's checks on."""
    approval_to_request: ApprovalPoint | None = None
    starts_rollback: bool = False
    """Whether more services have received the bad version since the rollback began."""
    services_to_unpin: tuple[str, ...] = ()
    """The services to redeploy with the team's image tags instead of the pinned digests."""

    def only_waits(self, observation: Observation) -> bool:
        """Whether the decision is just to keep polling, with no action, failure or state change."""
        deploys = self.starts_rollback or self.services_to_unpin
        acts = (
            self.move.step
            or self.move.compare
            or self.node_to_check
            or self.approval_to_request
            or deploys
        )
        # ``fault`` is set once any poll has found the version to be bad.
        keeps_polling = self.poll.assessment == WAIT and not self.poll.history.fault
        return keeps_polling and not acts and self.state == observation.state

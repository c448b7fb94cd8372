"""What is decided about the nodes after one observation."""

from __future__ import annotations

from dataclasses import dataclass

from quorumshift.domain.cluster.observation import Node
from quorumshift.domain.deployment.approval import ApprovalPoint
from quorumshift.domain.handover.steps import Step
from quorumshift.domain.rules import DueNode, Rule
from quorumshift.guard.model.observation import Observation
from quorumshift.guard.model.poll_state import WAIT, PollState
from quorumshift.guard.model.state import GuardState


@dataclass(frozen=True, slots=True)
class Move:
    """A step, or what to wait for."""

    reason: str
    step: Step | None = None
    shared: bool = False
    """The step is safe beside any other actor."""
    at_rest: bool = False
    """No change of members is under way, and every voter that can be locked is locked."""
    whole: bool = False
    """At rest, and all wanted voters are healthy."""
    pending: bool = True
    """A step may follow that no event of ECS announces."""
    due: tuple[DueNode, ...] = ()
    """In the order of their turns."""
    rule: Rule | None = None
    """The rule that holds the step of the first due node."""
    compare: bool = False
    """The members' copies must be compared first."""
    rescues: bool = False
    """The step releases a broken node during an outage."""


@dataclass(frozen=True, slots=True)
class Decision:
    """What to store, and what to do."""

    poll: PollState
    """Its ``meaning`` says whether the execution goes on."""
    state: GuardState
    """To be saved if it differs from the observed one."""
    move: Move
    check: Node | None = None
    """A new voter to run the team's checks on."""
    ask: ApprovalPoint | None = None
    """An approval to ask for."""
    starts_rollback: bool = False
    """Services have got the bad version since the rollback began, and must go back too."""
    unpins: tuple[str, ...] = ()
    """The services that must get their revision with its tags, and not our pinned copy."""

    def only_waits(self, seen: Observation) -> bool:
        """Whether nothing is to be done, stored or ended."""
        deploys = self.starts_rollback or self.unpins
        acts = self.move.step or self.move.compare or self.check or self.ask or deploys
        goes_on = self.poll.assessment == WAIT and not self.poll.memory.fault
        return goes_on and not acts and self.state == seen.state

"""Tests a handover from three blue voters to three green ones on each example server, under
continuous writes."""

import itertools

import pytest

from quorumshift.domain.cluster.health import Decision, assess_termination
from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.domain.handover.steps import Step, StepKind
from tests.servers.bench import until
from tests.servers.examples.cluster import ExampleBench
from tests.servers.handover import SIZE, HandoverDriver, Writer

pytestmark = pytest.mark.slow


class LeaderKillingHandover(HandoverDriver):
    """A handover that kills the leader between planning a step and running it.

    ``before`` selects the step: ``(PROMOTE, 2)`` is the second promotion. It's reset to ``None``
    after the kill. As in ECS, the leader's task and lock disappear, and a green task is replaced.
    """

    def __init__(self, bench: ExampleBench, before: tuple[StepKind, int] | None) -> None:
        super().__init__(bench)
        self.before = before
        self._steps: list[StepKind] = []

    def act(self, step: Step, observation: ClusterObservation) -> None:
        if self.before == (step.kind, self._steps.count(step.kind) + 1):
            self.before = None
            (dead,) = (
                node.address
                for node in observation.voters
                if node.report and node.report.leader == node.raft_id
            )
            self.bench.crash(dead)
            self.crashes += 1
            self.locks.until.pop(f"task/{dead}", None)
            if self.colours.pop(dead) is Colour.GREEN:
                self.bench.boot(self.bench.spare(SIZE))
                self.colours[self.bench.spare(SIZE)] = Colour.GREEN
        super().act(step, observation)
        self._steps.append(step.kind)


@pytest.mark.parametrize(
    "before",
    [(StepKind.PROMOTE, 2), (StepKind.TRANSFER, 1), (StepKind.REMOVE, 3)],
    ids=["blue leader at promote", "blue leader at transfer", "green leader"],
)
def test_handover_loses_no_acknowledged_write_even_if_the_leader_dies(
    bench: ExampleBench, before: tuple[StepKind, int]
) -> None:
    handover, writer = LeaderKillingHandover(bench, before), Writer(bench, bench.running)
    with writer.writing():
        handover.run()
        seen = handover.observe()
        verdict = assess_termination(seen, Colour.BLUE, handover.policy)
        assert verdict.decision is Decision.PROCEED, verdict.sentence
        for address in bench.voters:
            bench.crash(address)  # all of blue ends at once
        written = len(writer.acknowledged)
        until(bench, "more writes", lambda: len(writer.acknowledged) >= written + 20)

    print(f"{len(writer.acknowledged)} writes, longest {writer.longest * 1000:.0f} ms")
    assert handover.before is None  # the planned kill happened
    assert [node.colour for node in seen.voters] == [Colour.GREEN] * SIZE
    steps = list(itertools.pairwise(handover.voters))
    assert all(len(one ^ other) <= 1 for one, other in steps), "one voter at a time"
    via = seen.voters[0].address
    lost = [key for key in writer.acknowledged if f"key-{bench.read(key, via)}" != key]
    assert lost == []

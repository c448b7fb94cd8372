"""Tests the guard's rendered state machines."""

from quorumshift.domain.rules import Phase
from quorumshift_guard.workflows.rolling import MACHINES as VARIANTS
from workflows.rendered import machine


def test_the_guard_has_a_state_named_after_each_phase_except_three() -> None:
    """This makes the phase visible in the Step Functions console. ``WhichPhase`` chooses the
    snapshot, or one of several states that all run ``PollDeployment``."""
    assert {name: machine(name) for name in VARIANTS} == {
        name: make() for name, make in VARIANTS.items()
    }, "run `make golden`"
    rolling = machine("guard")["States"]
    snapshot, *phases = rolling["WhichPhase"]["Choices"]
    assert rolling[snapshot["Next"]]["Resource"] == "${SaveSnapshot}"
    chosen = {choice["StringEquals"]: choice["Next"] for choice in phases}
    assert chosen.keys() < {*Phase}
    assert {rolling[name]["Resource"] for name in chosen.values()} == {"${PollDeployment}"}
    named = {name[0].lower() + name[1:] for name in rolling}
    assert {*Phase} - named == {Phase.PREPARING, Phase.REPLACING, Phase.ENDED}

"""May every task of one colour end at this instant?"""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.cluster.health import (
    Decision,
    Verdict,
    alarms,
    evidence_of,
    health_of,
    membership_problems,
)
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, quorum
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.text import comma_list


def termination_guard(observation: ClusterObservation, ending: Colour, policy: Policy) -> Verdict:
    """*Proceed* only if the cluster keeps its quorum and the required tolerance when every task of
    ``ending`` ends now. *Wait*: not known yet.

    The member of an ended task stays in the cluster, so the quorum is counted from all voters of
    today. In the evidence only the voters that stay are healthy.
    """
    reading = health_of(observation, policy)
    evidence = evidence_of(observation, reading)
    doubts = membership_problems(observation, policy)
    if not observation.nodes:
        return Verdict(Decision.ABORT, ("No node of the service was found.",), evidence)
    if stops := (*observation.unsupported, *alarms(observation)):
        return Verdict(Decision.ABORT, stops, evidence)
    if doubts or reading.leader is None:
        return Verdict(Decision.WAIT, doubts or (reading.doubt,), evidence)
    voters = observation.voters
    going = (ending, Colour.NONE)  # nodes of neither colour may end at any time
    staying = [node for node in reading.healthy if node.colour not in going and node.task]
    tolerance = len(staying) - quorum(len(voters))
    evidence = replace(
        evidence, healthy=tuple(node.address for node in staying), tolerance=tolerance
    )
    where = (
        f"Without {ending}, {len(staying)} of {len(voters)} voters stay healthy "
        f"({comma_list(evidence.healthy)}); the quorum is {evidence.quorum}"
    )
    reasons = []
    if tolerance < 0:
        reasons.append(f"{where}: it would be lost. Keep {ending} until its votes are handed over.")
    elif tolerance < policy.tolerance:
        reasons.append(
            f"{where}: tolerance would be {tolerance}, the policy requires {policy.tolerance}."
        )
    if len(staying) < policy.minimum_voters:
        reasons.append(
            f"Without {ending}, {len(staying)} healthy voters are left, the policy requires "
            f"at least {policy.minimum_voters}."
        )
    if reading.leader.colour is ending:
        reasons.append(f"{reading.leader.address} leads and is {ending}: move leadership first.")
    if reasons:
        return Verdict(Decision.ABORT, tuple(reasons), evidence)
    well = f"{where}, {reading.leader.address} leads, tolerance is {tolerance}: {ending} may end."
    return Verdict(Decision.PROCEED, (well,), evidence)

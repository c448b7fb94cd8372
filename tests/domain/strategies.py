"""Provides builders and Hypothesis strategies for observations, policies and server
capabilities."""

from dataclasses import replace

from hypothesis import strategies as st

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    MemberStatus,
    Node,
    NodeCapabilities,
    RaftRole,
)
from quorumshift.domain.cluster.policy import Capabilities, Policy

ETCD = Capabilities("etcd", 1, leadership_transfer=True, removal=True, joins_need_every_voter=True)
NO_LEARNERS = replace(ETCD, name="http", learners_at_a_time=0)
NO_TRANSFER = replace(ETCD, name="http", leadership_transfer=False)
NEITHER = replace(NO_LEARNERS, leadership_transfer=False)
LACKING = {"no learners": NO_LEARNERS, "no transfer": NO_TRANSFER, "neither": NEITHER}
"""Servers that lack learners, leadership transfer, or both."""
NOW = 1_000_000.0
LATER = NOW + 7200
TERM, LAST = 7, 1000


def node(
    address: str,
    standing: RaftRole,
    *,
    leader: str | None = None,
    term: int = TERM,
    index: int = LAST,
    silent: bool = False,
    gone: bool = False,
    locked_until: float | None = None,
    ready: bool = True,
    limited: bool = False,
    alarms: tuple[str, ...] = (),
    learns: bool = False,
) -> Node:
    """Build a node, which is blue if its address starts with b and green otherwise.

    Its Raft ID is ``id-<address>``. With ``learns``, it reports that it's a learner, whatever its
    role in the member list (``standing``). See ``fleet`` for the other options.
    """
    member = standing is not RaftRole.NON_MEMBER
    colour = Colour.BLUE if address.startswith("b") else Colour.GREEN
    return Node(
        address=address,
        colour=Colour.NONE if gone else colour,
        role=standing,
        task=None if gone else f"task/{address}",
        ready=ready and not gone,
        locked_until=None if gone else locked_until,
        raft_id=f"id-{address}" if member else None,
        report=MemberStatus(
            f"id-{address}",
            term,
            leader and f"id-{leader}",
            index,
            index,
            capabilities=NodeCapabilities.LIMITED if limited else NodeCapabilities.FULL,
            alarms=alarms,
            learns=learns,
        )
        if member and not silent and not gone
        else None,
    )


def fleet(
    blue: int,
    green: int,
    *,
    desired: int | None = None,
    voters: str | None = None,
    learners: str = "",
    leader: str = "b1",
    locked: str = "",
    silent: str = "",
    gone: str = "",
    behind: str = "",
    unready: str = "",
    limited: str = "",
) -> ClusterObservation:
    """Build an observation of ``blue`` tasks named b1, b2, … and ``green`` tasks named g1, g2, ….

    ``desired`` is the service's desired count, and defaults to the larger number. ``leader=""``
    means that there is no leader. The other arguments are space-separated addresses:

    - ``voters``, ``learners``: the members. By default, the blue tasks vote.
    - ``locked``: tasks that are locked for the next two hours.
    - ``silent``: members that don't respond.
    - ``gone``: members whose tasks have stopped.
    - ``behind``: members whose log is empty.
    - ``unready``: tasks that aren't ready.
    - ``limited``: members that can only admit and promote. If one leads, the member list is
      inferred.
    """
    addresses = [f"b{number}" for number in range(1, blue + 1)] + [
        f"g{number}" for number in range(1, green + 1)
    ]
    voting = voters.split() if voters is not None else addresses[:blue]
    nodes = tuple(
        node(
            address,
            RaftRole.VOTER
            if address in voting
            else RaftRole.LEARNER
            if address in learners.split()
            else RaftRole.NON_MEMBER,
            leader=leader,
            index=0 if address in behind.split() else LAST,
            silent=address in silent.split(),
            gone=address in gone.split(),
            locked_until=LATER if address in locked.split() else None,
            ready=address not in unready.split(),
            limited=address in limited.split(),
        )
        for address in addresses
    )
    wanted = desired if desired is not None else max(blue, green)
    inferred = leader in limited.split()
    membership = MemberListSource.INFERRED if inferred else MemberListSource.CONFIRMED
    return ClusterObservation(NOW, nodes, wanted, membership)


@st.composite
def observations(draw: st.DrawFn, members: int = 7) -> ClusterObservation:
    """Generate observations of up to ``members`` nodes, including inconsistent ones."""
    addresses = [f"b{number}" for number in range(draw(st.integers(0, 4)))]
    addresses += [f"g{number}" for number in range(draw(st.integers(0, members - len(addresses))))]
    leaders = [None, *addresses]
    usual_leader = draw(st.sampled_from(leaders))
    limited_nodes = draw(st.sampled_from(["", "", "b", "g", "b g", "b1 g1"]))
    alarms = draw(st.sampled_from([(), (), (), ("NOSPACE",)]))
    nodes = [
        node(
            address,
            draw(st.sampled_from([RaftRole.VOTER, RaftRole.VOTER, *RaftRole])),
            leader=draw(
                st.sampled_from([usual_leader, usual_leader, usual_leader, usual_leader, *leaders])
            ),
            term=draw(st.sampled_from([TERM, TERM, TERM, TERM, TERM - 1])),
            index=draw(st.sampled_from([LAST, LAST, LAST, LAST - 250, LAST - 251, 0])),
            silent=draw(st.sampled_from([False, False, False, True])),
            gone=draw(st.sampled_from([False, False, False, False, True])),
            locked_until=draw(st.sampled_from([None, LATER, NOW + 60, NOW - 1])),
            ready=draw(st.sampled_from([True, True, True, False])),
            limited=address in limited_nodes.split() or address[0] in limited_nodes.split(),
            alarms=draw(st.sampled_from([(), (), alarms])),
            learns=draw(st.sampled_from([False] * 9 + [True])),
        )
        for address in addresses
    ]
    sources = [
        source for source in MemberListSource if source is not MemberListSource.DECLARED
    ]  # never handed over
    membership = draw(st.sampled_from([MemberListSource.CONFIRMED] * 6 + sources))
    return ClusterObservation(NOW, tuple(nodes), draw(st.integers(1, 5)), membership)


@st.composite
def mid_handover_observations(draw: st.DrawFn) -> ClusterObservation:
    """Generate states that a handover between three blue and three green tasks may reach."""
    nodes = ["b1", "b2", "b3", "g1", "g2", "g3"]
    voters = draw(st.sets(st.sampled_from(nodes), min_size=1))
    silent = draw(st.sets(st.sampled_from(sorted(voters)), max_size=1)) if len(voters) > 1 else ()
    responding_voters = sorted(voters - set(silent))
    limited = draw(st.sampled_from(["", "", "b1 b2 b3", "g1 g2 g3", "b1 b2", " ".join(nodes)]))
    return fleet(
        3,
        3,
        desired=draw(st.integers(3, 4)),
        voters=" ".join(voters),
        leader=draw(st.sampled_from(responding_voters)),
        locked=" ".join(draw(st.sets(st.sampled_from(nodes), max_size=4))),
        silent=" ".join(silent),
        limited=limited,
    )


def policies() -> st.SearchStrategy[Policy]:
    return st.builds(
        Policy,
        tolerance=st.integers(0, 2),
        minimum_voters=st.sampled_from([1, 3]),
        allow_unlocked=st.booleans(),
        bake_before_majority=st.booleans(),
        allow_inferred=st.booleans(),
    )


def dialects() -> st.SearchStrategy[Capabilities]:
    """Generate servers with different combinations of capabilities."""
    return st.builds(
        Capabilities,
        name=st.just("some"),
        learners_at_a_time=st.integers(0, 3),
        leadership_transfer=st.sampled_from([True, True, False]),
        removal=st.sampled_from([True, True, False]),
        membership_list=st.sampled_from([True, True, True, False]),
        joins_need_every_voter=st.booleans(),
    )

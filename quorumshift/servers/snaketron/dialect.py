"""What SnakeTron's Raft can do. Importing this does not load gRPC.

It describes nodes that speak the extension of the contract (``docs/snaketron.md``). A node that
only speaks the first contract says so in its report (``Report.capabilities``).
"""

from __future__ import annotations

from quorumshift.domain.cluster.policy import Capabilities, LimitedContract

DIALECT = Capabilities(
    name="snaketron",
    learners_at_a_time=1,
    leadership_transfer=True,
    removal=True,
    membership_list=True,
    joins_need_every_voter=True,
    learners_in_all=1,
    limited_contract=LimitedContract(
        name="SnakeTron's first contract",
        lacks=("RequestRemoval", "RequestLeadershipTransfer"),
        page="docs/snaketron.md",
    ),
)

ENVIRONMENT = {"SNAKETRON_RAFT_PROMOTION": "orchestrated"}
"""Variables that a node's container needs. Without them each node asks for its own promotion, and
green votes before any traffic moves."""

"""The upgrades that the makers of the presets' servers do not let anybody undo, and the presets
that are outdated.

They are here and not in the presets, so that they also hold for a file that an earlier release has
drafted. For any other server ``deployment.irreversible`` says it.
"""

from __future__ import annotations

from quorumshift.guard.model.versions import MAJOR, MINOR, PATCH, OneWay
from quorumshift.servers.declared.config import Declaration

ONE_WAY = {
    # "Upgrade Elasticsearch": a node cannot be downgraded.
    "elasticsearch": OneWay(("elasticsearch",), PATCH, at_first_start=True),
    # An older node exits on a folder that a newer one has opened (OpenSearch issue 2405).
    "opensearch": OneWay(("opensearch",), PATCH, at_first_start=True),
    # "Upgrading RabbitMQ", section "Downgrades": they are not supported, and may work for a patch.
    "rabbitmq": OneWay(("rabbitmq",), MINOR, at_first_start=True),
    # A broker refuses the state of any newer release (its class VersionCompatibilityCheck).
    "zeebe": OneWay(("zeebe",), PATCH, at_first_start=True),
    # "Upgrade CockroachDB": an upgrade is finalized by itself once all nodes have it.
    "cockroachdb": OneWay(("cockroach",), MINOR, at_first_start=False),
    # 7.4 exits on the files of 8.8, and 7.2 on those of 7.4 (Redis issue 14064).
    "redis": OneWay(("redis",), MINOR, at_first_start=True),
    # Its file format changed with 9.0, and 9.0.3 reads the files of 9.1.0.
    "valkey": OneWay(("valkey",), MAJOR, at_first_start=True),
    # "Downgrade 8.0 to 7.0": not supported, or only with the help of its makers.
    "mongodb": OneWay(
        ("mongo", "mongodb", "mongodb-community-server", "mongodb-enterprise-server"),
        MINOR,
        at_first_start=True,
    ),
}
"""``raft.declared.server`` → its rule."""
_LACKS = {
    "kafka": ("spare_container", "ready asks about the whole cluster, so a fix may have to wait"),
    "opensearch": (
        "done_if",
        "an upgrade can wait for green in vain, and done erases your own setting",
    ),
    "qdrant": ("members", "a node that reaches no peer counts as ready"),
    "rabbitmq": ("members", "a node that has founded a cluster of its own counts as ready"),
    "weaviate": ("members", "a node that is alone counts as ready, and none while one catches up"),
}
"""``raft.declared.server`` → a key that its preset has since 0.4.0, and the risk without it."""


def why_outdated(table: Declaration) -> str:
    """Say what a file risks that has an earlier preset; empty: nothing."""
    if table.server == "patroni" and "pause" not in table.spare:
        return "a node of a paused cluster is replaced, and does not come back"
    key, risk = _LACKS.get(table.server, ("server", ""))
    return "" if getattr(table, key) else risk

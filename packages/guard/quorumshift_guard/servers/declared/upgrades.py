"""Lists the upgrades that each preset's server can't roll back, and detects outdated presets.

These rules live outside the presets so that they also apply to a configuration that an earlier
release generated. For other servers, users set ``deployment.irreversible``.
"""

from quorumshift.domain.upgrades import MAJOR, MINOR, PATCH, IrreversibleUpgrades
from quorumshift_guard.servers.declared.config import Declaration

IRREVERSIBLE_UPGRADES = {
    # "Upgrade Elasticsearch": a node cannot be downgraded.
    "elasticsearch": IrreversibleUpgrades(("elasticsearch",), PATCH, at_first_start=True),
    # An older node exits on a folder that a newer one has opened (OpenSearch issue 2405).
    "opensearch": IrreversibleUpgrades(("opensearch",), PATCH, at_first_start=True),
    # "Upgrading RabbitMQ", section "Downgrades": they are not supported, and may work for a patch.
    "rabbitmq": IrreversibleUpgrades(("rabbitmq",), MINOR, at_first_start=True),
    # A broker refuses the state of any newer release (its class VersionCompatibilityCheck).
    "zeebe": IrreversibleUpgrades(("zeebe", "camunda"), PATCH, at_first_start=True),
    # Qdrant migrates its storage at startup, and supports no downgrade (qdrant/landing_page#711).
    "qdrant": IrreversibleUpgrades(("qdrant",), PATCH, at_first_start=True),
    # The first new node migrates the database. Only patch releases can run side by side
    # ("Checking if rolling updates are possible").
    "keycloak": IrreversibleUpgrades(("keycloak",), MINOR, at_first_start=True, external_data=True),
    # "Upgrade CockroachDB": an upgrade is finalized by itself once all nodes have it.
    "cockroachdb": IrreversibleUpgrades(("cockroach",), MINOR, at_first_start=False),
    # 7.4 exits on the files of 8.8, and 7.2 on those of 7.4 (Redis issue 14064).
    "redis": IrreversibleUpgrades(("redis",), MINOR, at_first_start=True),
    # Its file format changed with 9.0, and 9.0.3 reads the files of 9.1.0.
    "valkey": IrreversibleUpgrades(("valkey",), MAJOR, at_first_start=True),
    # "Downgrade 8.0 to 7.0": not supported, or only with the help of its makers.
    "mongodb": IrreversibleUpgrades(
        ("mongo", "mongodb", "mongodb-community-server", "mongodb-enterprise-server"),
        MINOR,
        at_first_start=True,
    ),
}
"""``raft.declared.server`` → its rule."""
_LONE_NODE = "a node that has formed its own cluster counts as ready"
_KEYS_MISSING_FROM_OLD_PRESETS = {
    "cockroachdb": (
        "spare_container",
        "the guard doesn't wait for under-replicated ranges to recover",
    ),
    "kafka": (
        "spare_container",
        "the ready check covers the whole cluster, which can block a hotfix",
    ),
    "keycloak": (
        "members",
        f"{_LONE_NODE}. Deploy Keycloak with KC_METRICS_ENABLED=true before you add the new check",
    ),
    "opensearch": (
        "done_if",
        "an upgrade can get stuck waiting for green status, and the done request erases your own "
        "allocation setting",
    ),
    "qdrant": ("members", "a node that can't reach its peers counts as ready"),
    "rabbitmq": ("members", _LONE_NODE),
    "rqlite": ("members", _LONE_NODE),
    "typesense": ("leader", f"{_LONE_NODE}, so a bad deployment can lose all data"),
    "weaviate": (
        "members",
        f"{_LONE_NODE}, and every node fails the ready check while any node is catching up",
    ),
    "zeebe": ("caught_up", "a broker counts as ready before its partitions are healthy"),
}
"""``raft.declared.server`` → a key that its earlier presets lacked, and the risk without it."""
_OLD_SCRIPTS = {
    "mongodb": (
        "const voters = admin.runCommand({ replSetGetConfig: 1 })",
        "with access control, it never passes on an arbiter",
    ),
    "kafka": ('test -z "$found" || exit 1', "it doesn't check the KRaft quorum"),
}
"""``raft.declared.server`` → text that only 0.5.0's ``spare`` container has, and its defect."""


def why_outdated(declaration: Declaration) -> str:
    """Return the risk of keeping this copy of an earlier preset, or an empty string if it's
    current."""
    # Patroni's earlier presets are recognized by the text of their `spare` checks.
    if declaration.server == "patroni" and "pause" not in declaration.spare:
        return (
            "the guard would replace a node while the cluster is paused, and the new node "
            "wouldn't start"
        )
    if declaration.server == "patroni" and "to_number(replay_lag) >" in declaration.spare:
        return "the spare check treats a replica whose lag is unknown as caught up"
    if declaration.server not in _KEYS_MISSING_FROM_OLD_PRESETS:
        return ""
    key, risk = _KEYS_MISSING_FROM_OLD_PRESETS[declaration.server]
    return "" if getattr(declaration, key) else risk


def why_spare_is_outdated(server: str, script: str) -> str:
    """Return the defect of a ``spare`` container that an earlier release printed, if any."""
    marker, defect = _OLD_SCRIPTS.get(server, ("", ""))
    return defect if marker in script else ""

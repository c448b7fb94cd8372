"""What each preset can't verify before a restart. ``init`` and ``doctor`` print these."""

EXPERIMENTAL = (
    "cockroachdb",
    "kafka",
    "qdrant",
    "rqlite",
    "typesense",
    "weaviate",
    "zeebe",
)
"""The presets that have never run against a real server. Their files are marked NOT TESTED.
That includes Kafka's sidecars, although the built-in Kafka adapter is tested."""

_UNREPLICATED_INDEX = (
    "that every index has a replica. An index without one is unavailable while its node restarts"
)
_SENTINEL = (
    "that persistence is on, or that the replicas have the primary's latest writes. A failover can "
    "lose writes that a client didn't confirm with WAIT"
)
_UNCHECKED = {
    "cockroachdb": (
        "for under-replicated ranges across the whole cluster. The spare container sees only the "
        "ranges that its own node reports. It also doesn't check that a node joined the right "
        "cluster"
    ),
    "elasticsearch": _UNREPLICATED_INDEX,
    "hazelcast": "the CP subsystem's quorum, or that every data structure has a backup",
    "kafka": (
        "that each topic has more replicas than min.insync.replicas, that a broker's advertised "
        "address works, or that a controller-only node is ready. The spare container's result can "
        "be two minutes old"
    ),
    "keycloak": (
        "that the caches have rebalanced, or that two versions can run side by side. Run "
        "`kc.sh update-compatibility` before an upgrade"
    ),
    "mongodb": (
        "that majority writes can continue during a restart. With a primary, one secondary and an "
        "arbiter, they stall while either data node is down"
    ),
    "opensearch": _UNREPLICATED_INDEX,
    "qdrant": (
        "that each shard has an active replica on another node. Give every collection a "
        "replication factor of at least 2"
    ),
    "rabbitmq": "classic queues, which are unavailable while their node restarts",
    "redis": _SENTINEL,
    "rqlite": (
        "that a node has applied the entries it received, or that the member list is free of dead "
        "voters, which count towards the quorum"
    ),
    "typesense": (
        "the member list or the number of documents. If a node forms a separate cluster, the "
        "guard notices only while both clusters report a leader"
    ),
    "valkey": _SENTINEL,
    "weaviate": (
        "that objects have an up-to-date replica on another node. It checks only the metadata"
    ),
    "zeebe": (
        "that each partition keeps a quorum, or that a follower has finished replaying its log. It "
        "checks partition health only on a broker that a deployment has just restarted"
    ),
}


def describe_preset_limits(server: str) -> str:
    """Return what a preset doesn't check, or an empty string if nothing is known."""
    unchecked = _UNCHECKED.get(server)
    return f"the {server} preset doesn't check {unchecked}" if unchecked else ""

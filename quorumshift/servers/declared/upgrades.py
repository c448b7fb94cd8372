"""The upgrades that the makers of the presets' servers do not let anybody undo.

They are here and not in the presets, so that they also hold for a file that an earlier release has
drafted. For any other server ``deployment.irreversible`` says it.
"""

from __future__ import annotations

from quorumshift.guard.decisions.versions import MINOR, PATCH, OneWay

ONE_WAY = {
    # An older node exits on a folder that a newer one has opened (OpenSearch issue 2405).
    "opensearch": OneWay(("opensearch",), PATCH, at_first_start=True),
    # "Upgrading RabbitMQ", section "Downgrades": they are not supported, and may work for a patch.
    "rabbitmq": OneWay(("rabbitmq",), MINOR, at_first_start=True),
    # A broker refuses the state of any newer release (its class VersionCompatibilityCheck).
    "zeebe": OneWay(("zeebe",), PATCH, at_first_start=True),
    # "Upgrade CockroachDB": an upgrade is finalized by itself once all nodes have it.
    "cockroachdb": OneWay(("cockroach",), MINOR, at_first_start=False),
}
"""``raft.declared.server`` → its rule."""

"""Declares and validates the configuration keys for Kafka."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorumshift.config.keys import SAFE, ConfigExtension, keyword, one_of

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource

PAGE = "docs/servers/kafka.md"
BROKER_PORT, CONTROLLER_PORT = 9092, 9093
NO_SASL, _SAME = "none", "same"
_MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", NO_SASL)


@dataclass(frozen=True, slots=True)
class KafkaOptions:
    """``[raft.kafka]``: how the guard connects to brokers on ``raft.port``, and to controller-only
    nodes on ``raft.peer_port``."""

    sasl_mechanism: str = keyword("SCRAM-SHA-512", effect=SAFE, **one_of(_MECHANISMS))
    """The SASL mechanism for brokers. The guard uses SASL only if ``raft.secret`` has a username
    and password."""
    controller_sasl_mechanism: str = keyword(_SAME, effect=SAFE, **one_of((*_MECHANISMS, _SAME)))
    """The SASL mechanism for controller-only nodes, if it differs from the brokers'."""
    controller_plaintext: bool = keyword(False, effect=SAFE)
    """Whether to connect to controller-only nodes without TLS, even if ``raft.tls`` is on."""
    empty_disk: bool = keyword(False, effect=SAFE)
    """Whether to allow broker-only nodes without a persistent volume. Each replacement then copies
    all of its partitions from the other brokers."""

    def choose_mechanism(self, *, controller: bool) -> str:
        """Return the SASL mechanism for a controller listener or a broker listener."""
        if controller and self.controller_sasl_mechanism != _SAME:
            return self.controller_sasl_mechanism
        return self.sasl_mechanism


def _check_service_per_node(configuration: Configuration, source: ConfigSource) -> None:
    if configuration.pooled:  # an ECS service runs several nodes
        source.refuse(
            "cluster.services",
            "must list one ECS service for each Kafka node, because every node needs its own "
            f"node.id and data directory ({PAGE})",
        )


KEYS = ConfigExtension(
    KafkaOptions,
    # This dialect accepts these keys. Each text is the error for a dialect that doesn't.
    exclusive={
        "raft.tls": "this dialect does not support TLS",
        "raft.secret": "this dialect does not use credentials",
    },
    defaults={"raft.port": BROKER_PORT, "raft.peer_port": CONTROLLER_PORT},
    check=_check_service_per_node,
)

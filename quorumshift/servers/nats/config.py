"""Declares the configuration keys for NATS, and the constants that its modules share."""

from typing import TYPE_CHECKING

from quorumshift.config.keys import ConfigExtension

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource

CLIENT_PORT, ROUTE_PORT = 4222, 6222
META_GROUP = "_meta_"
"""The Raft group that lists the servers, and assigns them streams."""
MANUAL = "docs/servers/nats.md"


def _check_configuration(configuration: Configuration, source: ConfigSource) -> None:
    if not configuration.raft.secret:
        source.refuse(
            "raft.secret",
            "is required, because NATS only reports its members to a system account user. Set it "
            f"to a secret that contains that user's username and password ({MANUAL})",
        )
    if configuration.raft.voters != "all":
        source.refuse("raft.voters", 'must be "all", because every JetStream server is a voter')


KEYS = ConfigExtension(
    # This dialect accepts these keys. Each text is the error for a dialect that doesn't.
    exclusive={
        "raft.tls": "this dialect does not support TLS",
        "raft.secret": "this dialect does not use credentials",
    },
    defaults={"raft.port": CLIENT_PORT, "raft.peer_port": ROUTE_PORT},
    check=_check_configuration,
    drafted=(
        'secret = "NAME/guard" # JSON with the username and password of a system account user',
    ),
)

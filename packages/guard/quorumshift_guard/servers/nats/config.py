"""Declares the configuration keys for NATS, and the constants that its modules share."""

from typing import TYPE_CHECKING

from quorumshift.config import secure
from quorumshift.config.keys import ConfigExtension, SecureSetup

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource

CLIENT_PORT, ROUTE_PORT = 4222, 6222
META_GROUP = "_meta_"
"""The Raft group that lists the servers, and assigns them streams."""
MANUAL = "docs/servers/nats.md"


def _check_configuration(configuration: Configuration, source: ConfigSource) -> None:
    secure.check(configuration, source, needs_launcher=False)
    if not configuration.nodes_secret:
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
        "raft.snapshot_days": "this dialect does not support snapshots",
        "raft.secure": secure.UNSUPPORTED,
        "raft.tls": "this dialect does not support TLS",
        "raft.secret": "this dialect does not use credentials",
    },
    defaults={"raft.port": CLIENT_PORT, "raft.peer_port": ROUTE_PORT},
    check=_check_configuration,
    secure=SecureSetup(
        variables=("QUORUMSHIFT_ROOT_PASSWORD", *secure.CLIENT_VARIABLES),
        has_tls=False,
        contents="the endpoint and a login",
        commands=(
            f'login="{secure.PRINT_LOGIN}"',
            'nats --server "nats://$login@{endpoint}" stream add orders --replicas 3',
        ),
    ),
    snapshots_need_setup=True,
    drafted=(
        'secret = "NAME/guard" # JSON with the username and password of a system account user',
    ),
)

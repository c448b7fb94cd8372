"""Declares and validates the configuration keys for ZooKeeper."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorumshift.config import secure
from quorumshift.config.keys import SAFE, STATIC, ConfigExtension, SecureSetup, key

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource

PAGE = "docs/servers/zookeeper.md"
CLIENT_PORT, PEER_PORT, ELECTION_PORT = 2181, 2888, 3888
OLDEST, TOO_NEW = (3, 5), (4, 0)
"""Before 3.5 a server cannot list its members."""
SUPPORTED = "quorumshift supports 3.5 and later 3.x versions"


@dataclass(frozen=True, slots=True)
class Admin:
    """``[raft.zookeeper]``: how to reach ZooKeeper's AdminServer, which quorumshift needs only if
    you set ``raft.snapshot_days``."""

    admin_port: int = key(8080, effect=SAFE, least=1, most=65535)
    """The AdminServer's port. It must match ZooKeeper's ``admin.serverPort`` setting."""


def _check_configuration(configuration: Configuration, source: ConfigSource) -> None:
    raft = configuration.raft
    if configuration.is_blue_green:
        source.refuse(
            "raft.dialect",
            '"zookeeper" does not support blue/green deployments, because the load balancer can '
            'only shift HTTP traffic. Set deployment.engine = "rolling"',
        )
    skips_acls = "skipACL=yes" in configuration.service.environment.get("ZOO_CFG_EXTRA", "").split()
    secure.check(configuration, source, needs_launcher=True)
    if raft.secure and skips_acls:
        source.refuse(
            "service.environment.ZOO_CFG_EXTRA",
            "has skipACL=yes, which would make ZooKeeper ignore every ACL despite raft.secure. "
            "Remove that option",
        )
    if raft.snapshot_days and not (configuration.nodes_secret or skips_acls):
        source.refuse(
            "raft.snapshot_days",
            "requires raft.secure or raft.secret, because ZooKeeper only sends snapshots to an "
            f"authenticated user ({PAGE})",
        )
    if not raft.launcher:
        if configuration.membership != STATIC:
            source.refuse(
                "raft.launcher",
                "must be true with managed membership, because the launcher assigns each new task "
                "its myid. To run without the launcher, list one service per node in "
                "cluster.services",
            )
        return
    if not configuration.discovery.cloud_map and not configuration.adopt.service:
        source.refuse(
            "raft.launcher",
            "requires discovery.cloud_map so that the tasks can find each other. Add cloud_map = "
            f'"{configuration.service.name}.internal" to [discovery]',
        )
    if not raft.bootstrap_port or raft.recovery_port:
        source.refuse(
            "raft.launcher",
            "requires raft.bootstrap_port to be set and raft.recovery_port to be unset. The "
            "launcher can start an ensemble, but cannot recover one that has lost its quorum",
        )


KEYS = ConfigExtension(
    Admin,
    # This dialect accepts these keys. Each text is the error for a dialect that doesn't.
    exclusive={
        "raft.snapshot_days": "this dialect does not support snapshots",
        "raft.launcher": "the launcher only supports etcd and ZooKeeper",
        "raft.secure": secure.UNSUPPORTED,
        "raft.tls": "this dialect does not support TLS",
        "raft.secret": "this dialect does not use credentials",
    },
    defaults={"raft.port": CLIENT_PORT, "raft.peer_port": PEER_PORT},
    check=_check_configuration,
    secure=SecureSetup(
        variables=("QUORUMSHIFT_ROOT_PASSWORD",),
        has_tls=False,
        contents="the endpoint and a login to use in ACLs",
        commands=(
            f'login="{secure.PRINT_LOGIN}"',
            "create='create /greeting hello auth::cdrwa'",
            r"""printf '%s\n' "addauth digest $login" "$create" quit |""",
            "  zkCli.sh -server {endpoint}",
        ),
    ),
    drafted_if_managed=(
        f"launcher = true # TO DO: a shared service needs the launcher in its image ({PAGE})",
        "bootstrap_port = 2381",
    ),
    snapshots_need_setup=True,
)

"""Declares and validates the configuration keys for etcd."""

from typing import TYPE_CHECKING

from quorumshift.config import secure
from quorumshift.config.keys import ConfigExtension, SecureSetup

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource

ETCD_PORT, ETCD_PEER_PORT = 2379, 2380
"""The ports that etcd registered: for clients, and for other members."""


def _check_launcher(configuration: Configuration, source: ConfigSource) -> None:
    """If ``raft.launcher`` is set, reject discovery and port settings that the launcher can't
    use."""
    raft = configuration.raft
    key = "raft.launcher"
    secure.check(configuration, source, needs_launcher=True)
    if raft.secure and configuration.service.port == raft.port:
        source.refuse(
            "service.port",
            f"must differ from raft.port (both are {raft.port}) with raft.secure, because only the "
            "launcher keeps clients out until authentication is on. Use 23790",
        )
    if not raft.launcher:
        return
    # An adopted ECS service (``adopt.service``) already exists, with its own service discovery.
    if not configuration.discovery.cloud_map and not configuration.adopt.service:
        source.refuse(
            key,
            "requires discovery.cloud_map so that the tasks can find each other. Add cloud_map = "
            f'"{configuration.service.name}.internal" to [discovery]',
        )
    if not raft.bootstrap_port or raft.bootstrap_port != raft.recovery_port:
        source.refuse(
            key,
            "requires raft.bootstrap_port and raft.recovery_port to be set to the same port (got "
            f"{raft.bootstrap_port} and {raft.recovery_port}), because the launcher uses one port "
            "for both",
        )
    if raft.port == configuration.service.port and configuration.is_blue_green:
        source.refuse(
            "raft.port",
            f"must differ from service.port (both are {raft.port}). In a blue/green deployment, a "
            "new task receives traffic before its etcd starts, so the launcher runs a proxy on "
            "service.port",
        )


KEYS = ConfigExtension(
    # This dialect accepts these keys. Each text is the error for a dialect that doesn't.
    exclusive={
        "raft.launcher": "the launcher only supports etcd and ZooKeeper",
        "raft.snapshot_days": "this dialect does not support snapshots",
        "raft.secure": secure.UNSUPPORTED,
        "raft.client_certificates": "this setting is specific to etcd",
        "raft.client_secret": "this setting is specific to etcd",
        "raft.grpc": "the other dialects support only one protocol",
        "raft.max_learners": "this setting is specific to etcd",
        "raft.tls": "this dialect does not support TLS",
        "raft.secret": "this dialect does not use credentials",
    },
    defaults={"raft.port": ETCD_PORT, "raft.peer_port": ETCD_PEER_PORT},
    check=_check_launcher,
    secure=SecureSetup(
        variables=(*secure.ADMIN_VARIABLES, *secure.CLIENT_VARIABLES),
        contents="the endpoint, the certificates and the login",
        commands=(
            'printf %s "$secret" | jq -r .ca > etcd-ca.pem',
            "export ETCDCTL_ENDPOINTS={endpoint} ETCDCTL_CACERT=etcd-ca.pem",
            f'export ETCDCTL_USER="{secure.PRINT_LOGIN}"',
            "etcdctl put greeting hello",
        ),
        certificate_commands=(
            "for part in ca certificate key; do",
            '  (umask 077; printf %s "$secret" | jq -r .$part > etcd-$part.pem)',
            "done",
            "export ETCDCTL_ENDPOINTS={endpoint} ETCDCTL_CACERT=etcd-ca.pem",
            "export ETCDCTL_CERT=etcd-certificate.pem ETCDCTL_KEY=etcd-key.pem",
            "etcdctl put {key} hello",
        ),
    ),
    # These aren't secrets: one seeds the cluster's ID, and the other selects a type of token.
    plain_variables=("ETCD_INITIAL_CLUSTER_TOKEN", "ETCD_AUTH_TOKEN"),
)

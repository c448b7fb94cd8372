"""Names what ``raft.secure`` adds to a service, and rejects the keys that conflict with it."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorumshift.config import choices
from quorumshift.config.keys import TLS_OFF, SecureSetup

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource

ADMIN_VARIABLES = {
    "QUORUMSHIFT_TLS_CA": "ca",
    "QUORUMSHIFT_TLS_CA_KEY": "ca_key",
    "QUORUMSHIFT_TOKEN_KEY": "token_key",
    "QUORUMSHIFT_ROOT_PASSWORD": "password",
}
CLIENT_VARIABLES = {
    "QUORUMSHIFT_CLIENT_USER": "username",
    "QUORUMSHIFT_CLIENT_PASSWORD": "password",
}
"""The tasks' variables, and the keys of the two secrets that they come from."""
PRINT_LOGIN = """$(printf %s "$secret" | jq -r '.username + ":" + .password')"""
"""A shell expression for ``USER:PASSWORD``, in a server's ``SecureSetup.commands``."""
UNSUPPORTED = "quorumshift creates certificates and logins only for etcd, NATS, Vault and ZooKeeper"
CLIENT_CERTIFICATES_VARIABLE = "ETCD_CLIENT_CERT_AUTH"
"""Passes ``raft.client_certificates`` on. The launcher of 0.11.0 exits instead of ignoring it."""
_KEY = "raft.secure"
_OWN_CREDENTIALS = "To manage TLS and users yourself, remove raft.secure instead"


@dataclass(frozen=True, slots=True)
class SecureNames:
    """The names of a service's two secrets, and its clients' URL."""

    configuration: Configuration

    @property
    def setup(self) -> SecureSetup:
        return choices.kind_rules(self.configuration.raft.dialect).own_keys.secure

    @property
    def admin_secret(self) -> str:
        return self.configuration.names.secret(f"{self.configuration.raft.dialect}-admin")

    @property
    def client_secret(self) -> str:
        raft = self.configuration.raft
        name = raft.client_secret if self.setup.certificate_commands else f"{raft.dialect}-app"
        return self.configuration.names.secret(name)

    @property
    def endpoint(self) -> str:
        scheme = "https://" if self.setup.has_tls else ""
        return f"{scheme}{self.configuration.peers_name}:{self.configuration.service.port}"


def check(configuration: Configuration, source: ConfigSource, *, needs_launcher: bool) -> None:
    """Raise ``InvalidConfiguration`` if the service can't have ``raft.secure``."""
    raft, service, adopt = configuration.raft, configuration.service, configuration.adopt
    if not raft.secure:
        return
    if needs_launcher and not raft.launcher:
        source.refuse(
            _KEY, "requires raft.launcher = true, because the launcher sets up the logins"
        )
    if adopt.service:
        source.refuse(_KEY, "applies only to a new service, so it can't be used with adopt.service")
    if not (needs_launcher or configuration.peers_name):  # the launcher has its own check
        source.refuse(_KEY, "requires discovery.cloud_map, whose name is in the certificates")
    if raft.tls != TLS_OFF and not SecureNames(configuration).setup.has_tls:
        source.refuse("raft.tls", f"can't be used with {_KEY} for this server. {_OWN_CREDENTIALS}")
    if configuration.load_balancer.grpc:
        source.refuse(
            "load_balancer.grpc",
            f"can't be used with {_KEY}, whose clients connect to {configuration.peers_name} "
            "instead of the load balancer. Remove the key",
        )
    for key, value in (("secret", raft.secret), ("grpc", raft.grpc), ("tls_name", raft.tls_name)):
        if value:
            source.refuse(
                f"raft.{key}", f"can't be used with {_KEY}. Remove the key. {_OWN_CREDENTIALS}"
            )
    tables = {
        "service.environment": service.environment,
        "service.secrets": service.secrets,
        "adopt.secrets": adopt.secrets,
    }
    for table, variables in tables.items():
        for name in variables.keys() & {
            *ADMIN_VARIABLES,
            *CLIENT_VARIABLES,
            CLIENT_CERTIFICATES_VARIABLE,
        }:
            source.refuse(
                f"{table}.{name}", f"is set by {_KEY}. Remove the key. {_OWN_CREDENTIALS}"
            )

"""Declares and validates the configuration keys for Vault."""

from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from quorumshift.config import secure
from quorumshift.config.keys import CHECKED, ConfigExtension, SecureSetup, key

if TYPE_CHECKING:
    from quorumshift.config.raft import Raft
    from quorumshift.config.schema import ConfigSource

API_PORT, CLUSTER_PORT = 8200, 8201
_NAME = r"[A-Za-z0-9_][A-Za-z0-9._-]{0,127}"


@dataclass(frozen=True, slots=True)
class Login:
    """``[raft.vault]``: how the Lambda functions log in to Vault, using their IAM roles and Vault's
    AWS auth method."""

    role: str = key("", effect=CHECKED, pattern=f"|{_NAME}", allowed="a Vault role name, or empty")
    """The Vault role to log in with. If you omit it, ``raft.secret`` must contain a ``token``."""
    mount: str = key(
        "aws",
        effect=CHECKED,
        pattern=f"{_NAME}(/{_NAME})*",
        allowed="a path without leading or trailing slashes",
    )
    """The path at which the AWS auth method is enabled."""
    server_id: str = key(
        "", effect=CHECKED, pattern=r"[!-~]{0,253}", allowed="a string without spaces"
    )
    """The auth method's ``iam_server_id_header_value``, if you've configured one."""
    sts_region: str = key(
        "", effect=CHECKED, pattern=r"|[a-z]+(-[a-z]+)+-\d+", allowed="an AWS Region, or empty"
    )
    """The auth method's ``sts_region``. Omit it if Vault uses the global STS endpoint."""


def _check_login(raft: Raft, source: ConfigSource) -> None:
    if not (raft.options.role or raft.secret):
        source.refuse(
            "raft.dialect",
            '"vault" requires a login to read the member list. Set raft.vault.role, or set '
            "raft.secret to a secret that contains a token (docs/servers/vault.md)",
        )


KEYS = ConfigExtension(
    Login,
    # This dialect accepts these keys. Each text is the error for a dialect that doesn't.
    exclusive={
        "raft.snapshot_days": "this dialect does not support snapshots",
        "raft.secure": secure.UNSUPPORTED,
        "raft.tls": "this dialect does not support TLS",
        "raft.secret": "this dialect does not use credentials",
    },
    defaults={"raft.port": API_PORT, "raft.peer_port": CLUSTER_PORT},
    check=partial(secure.check, needs_launcher=False),
    check_readable=_check_login,
    secure=SecureSetup(
        variables=("QUORUMSHIFT_TLS_CA", "QUORUMSHIFT_TLS_CA_KEY"),
        contents="the endpoint and the CA certificate",
        commands=(
            'printf %s "$secret" | jq -r .ca > vault-ca.pem',
            "export VAULT_ADDR={endpoint} VAULT_CACERT=vault-ca.pem",
            "vault status",
        ),
    ),
    drafted=('secret = "NAME/guard" # JSON with a token; or set raft.vault.role instead',),
)

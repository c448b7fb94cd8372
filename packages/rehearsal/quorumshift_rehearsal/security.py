"""Decides how much of a configuration's TLS and logins a rehearsal runs, and sets that up.

With ``raft.secure``, the stack creates the secrets as on AWS. Otherwise, only etcd's launcher has
them: a team's own certificate authority (CA) is replaced with a new one, and its users are unknown.
"""

import functools
import json
import re
import shutil
import subprocess
from typing import Any

import trustme

from awsstage.core.world import World
from quorumshift.adapters.new_secrets import create_authority
from quorumshift.config import Configuration
from quorumshift.config.keys import TLS_OFF
from quorumshift.config.secure import SecureNames
from quorumshift.domain.text import and_list
from quorumshift.launcher.task import CA, CA_KEY
from quorumshift_rehearsal.credentials import Credentials

_OWN_CA_SECRET = "rehearsal/certificates"
_MIN_OPENSSL = 3


@functools.cache
def find_openssl() -> str:
    """Return the path of an openssl with which the launcher can issue certificates, or ""."""
    if not (program := shutil.which("openssl")):
        return ""
    output = subprocess.run([program, "version"], capture_output=True, text=True).stdout
    major = re.match(r"OpenSSL (\d+)", output)
    return program if major and int(major[1]) >= _MIN_OPENSSL else ""


def build_security_overrides(
    original: Configuration, *, runs_launcher: bool, runs_starter: bool
) -> dict[str, Any]:
    """Return the overrides for the TLS and the logins that can't run as they're configured. The
    tasks run etcd's launcher, another server's starter, or neither."""
    raft = original.raft
    can_use_tls = runs_launcher and bool(find_openssl())
    if raft.secure:
        lacks_openssl = original.nodes_tls != TLS_OFF and not find_openssl()
        is_supported = (runs_launcher or runs_starter) and not lacks_openssl
        return {} if is_supported else {"raft.secure": False, "raft.tls": TLS_OFF}
    if can_use_tls and raft.tls != TLS_OFF and CA in original.adopt.secrets:
        secrets = {CA: f"{_OWN_CA_SECRET}#ca", CA_KEY: f"{_OWN_CA_SECRET}#ca_key"}
        return {"adopt.secrets": secrets, "raft.secret": _OWN_CA_SECRET, "raft.tls_name": ""}
    if raft.tls != TLS_OFF or raft.secret:
        return {"raft.tls": TLS_OFF, "raft.tls_name": "", "raft.secret": ""}
    return {}


def create_own_authority(world: World, configuration: Configuration) -> None:
    """Store a new CA and a client certificate in place of a team's, if the overrides ask for it."""
    if configuration.raft.secret != _OWN_CA_SECRET:
        return
    ca, ca_key = create_authority("rehearsal")
    client = trustme.CA.from_pem(ca.encode(), ca_key.encode()).issue_cert("rehearsal.test")
    value = {
        "ca": ca,
        "ca_key": ca_key,
        "certificate": client.cert_chain_pems[0].bytes().decode(),
        "key": client.private_key_pem.bytes().decode(),
    }
    world.client("secretsmanager").create_secret(
        Name=_OWN_CA_SECRET, SecretString=json.dumps(value)
    )


def fetch_credentials(world: World, configuration: Configuration) -> Credentials:
    """Read the credentials for etcd from the simulated account, once the stacks exist."""

    def read(name: str) -> dict[str, str]:
        secret = world.client("secretsmanager").get_secret_value(SecretId=name)
        return dict(json.loads(secret["SecretString"]))

    if configuration.raft.secure:
        names = SecureNames(configuration)
        client, admin = read(names.client_secret), read(names.admin_secret)
        return Credentials(
            ca=client["ca"],
            certificate=client.get("certificate", ""),
            key=client.get("key", ""),
            username=client["username"],
            password=client["password"],
            token_key=admin["token_key"],
            root_certificate=admin.get("certificate", ""),
            root_key=admin.get("key", ""),
            certificate_is_login=configuration.raft.client_certificates,
        )
    if configuration.raft.secret == _OWN_CA_SECRET:
        own = read(_OWN_CA_SECRET)
        return Credentials(own["ca"], own["certificate"], own["key"])
    return Credentials()


def describe_left_out(original: Configuration, effective: Configuration) -> str:
    """Name the safeguards that the file asks for and the rehearsal doesn't run, or return ""."""
    has_own_logins = effective.nodes_secret and effective.raft.secret != _OWN_CA_SECRET
    is_missing = {
        "the nodes' TLS": original.nodes_tls != TLS_OFF and effective.nodes_tls == TLS_OFF,
        "logins": original.nodes_secret and not has_own_logins,
        "the load balancer's HTTPS": (
            original.load_balancer.certificate or original.creates_certificate
        ),
        "snapshots": original.raft.snapshot_days and not effective.raft.snapshot_days,
    }
    text = and_list([name for name, missing in is_missing.items() if missing] or [""])
    issues_certificates = original.raft.launcher or original.raft.secure
    if issues_certificates and is_missing["the nodes' TLS"] and not find_openssl():
        text += f" (the launcher's TLS needs OpenSSL {_MIN_OPENSSL} on your PATH)"
    return text

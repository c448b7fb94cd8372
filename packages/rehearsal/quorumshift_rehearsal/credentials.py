"""Stores the credentials for a rehearsal's etcd in a file, for its clients and its observer."""

import json
import ssl
from dataclasses import asdict, dataclass
from pathlib import Path

from quorumshift.adapters.access import Access, NodeCredentials, build_tls_context
from quorumshift.servers.etcd.client import EtcdClient
from quorumshift.servers.etcd.signing_client import SigningEtcdClient

_FILE = "credentials.json"


@dataclass(frozen=True, slots=True)
class Credentials:
    """All fields are empty for a cluster without TLS.

    ``certificate``, ``key``, ``username`` and ``password`` are the application's. Only the observer
    and the faults use ``token_key``, and ``root_certificate`` and ``root_key`` with it.
    """

    ca: str = ""
    certificate: str = ""
    key: str = ""
    username: str = ""
    password: str = ""
    token_key: str = ""
    root_certificate: str = ""
    root_key: str = ""
    certificate_is_login: bool = False

    def save(self, folder: Path) -> None:
        (folder / _FILE).write_text(json.dumps(asdict(self)))

    def build_tls(self) -> ssl.SSLContext | None:
        """Return the application's TLS settings."""
        own = NodeCredentials(self.ca, self.certificate, self.key)
        return build_tls_context(own) if self.ca else None

    def build_root_tls(self) -> ssl.SSLContext | None:
        return build_tls_context(self._root) if self.ca else None

    def connect_as_root(self, port: int) -> EtcdClient:
        access = Access(lambda: self._root, tls=bool(self.ca))
        return (SigningEtcdClient if self.token_key else EtcdClient)(port, access)

    @property
    def _root(self) -> NodeCredentials:
        if not self.token_key:
            return NodeCredentials(self.ca, self.certificate, self.key)
        return NodeCredentials(
            self.ca, self.root_certificate, self.root_key, "root", token_key=self.token_key
        )

    def write_etcdctl_variables(self, folder: Path) -> dict[str, str]:
        """Write the PEM files that etcdctl needs, and return its environment variables."""
        has_password = self.username and not self.certificate_is_login
        variables = {"ETCDCTL_USER": f"{self.username}:{self.password}"} if has_password else {}
        for name, pem in (("CACERT", self.ca), ("CERT", self.certificate), ("KEY", self.key)):
            if pem:
                file = folder / f"etcdctl-{name.lower()}.pem"
                file.write_text(pem)
                variables[f"ETCDCTL_{name}"] = str(file)
        return variables


def load_credentials(folder: Path) -> Credentials:
    """Read the credentials that were saved in a rehearsal's folder, if any."""
    file = folder / _FILE
    return Credentials(**json.loads(file.read_text())) if file.exists() else Credentials()

"""Builds the warnings about certificates and logins that will keep a lost node from returning."""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime

from quorumshift.domain.cluster.warnings import ClusterWarning

CANNOT_JOIN, REPLACED_CA = "cannot-join", "replaced-ca"
_EXPIRY_WARNING_DAYS = 30
MANUAL = "`quorumshift manual credentials`"


@dataclass(frozen=True, slots=True)
class CertificateExpiry:
    """``label`` names a certificate as the subject of a sentence, and ``at`` is in epoch
    seconds."""

    label: str
    at: float


def warn_of_expiry(certificates: Iterable[CertificateExpiry], now: float) -> list[ClusterWarning]:
    """Warn about the certificate that expires first, if that's soon."""
    first = min(certificates, key=lambda certificate: certificate.at, default=None)
    if first is None or first.at - now > _EXPIRY_WARNING_DAYS * 86_400:
        return []
    verb = "expires" if first.at > now else "expired"
    when = f"{datetime.fromtimestamp(first.at, UTC):%Y-%m-%d %H:%M} UTC"
    cause = f"{first.label} {verb} at {when}. After that, no connection can use it"
    fix = f"replace the certificate; see {MANUAL}"
    return [ClusterWarning("certificate-expiry", f"a certificate {verb}", cause, fix)]


def warn_of_task_access(problem: str) -> list[ClusterWarning]:
    """``problem`` is a clause that begins with a task's address, or an empty string."""
    if not problem:
        return []
    fix = (
        "correct the secret. A task reads its secrets only when it starts, so then stop that task "
        f"if it isn't a voter, or otherwise deploy; see {MANUAL}"
    )
    return [
        ClusterWarning(CANNOT_JOIN, "a task's credentials are rejected", f"Task {problem}", fix)
    ]


def warn_of_replaced_ca(address: str) -> list[ClusterWarning]:
    """``address`` is a node that only the previous version of the secret trusts, or is empty."""
    if not address:
        return []
    cause = (
        f"The CA that signed the certificate of {address} is no longer in raft.secret. A task that "
        "starts with only the new CA can't join the other nodes"
    )
    fix = f"store both CAs in the secrets until every node has a new certificate; see {MANUAL}"
    return [ClusterWarning(REPLACED_CA, "the nodes' CA was replaced", cause, fix)]

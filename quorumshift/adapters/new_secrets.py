"""Generates the two secrets of a service that has ``raft.secure``.

Only the function that fills the secrets has ``cryptography``, so no other may import this module.
"""

from __future__ import annotations

import secrets
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

_NEVER = datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC)
"""The expiry of a certificate that has none (RFC 5280, section 4.1.2.5)."""
_SIGNS_CERTIFICATES = x509.KeyUsage(
    digital_signature=False,
    content_commitment=False,
    key_encipherment=False,
    data_encipherment=False,
    key_agreement=False,
    key_cert_sign=True,
    crl_sign=True,
    encipher_only=False,
    decipher_only=False,
)


def build_admin_secret() -> dict[str, str]:
    """Return the value of the secret that only the tasks, the functions and administrators read."""
    certificate, key = create_authority("quorumshift CA")
    return {
        "ca": certificate,
        "ca_key": key,
        "token_key": secrets.token_hex(32),
        "username": "root",
        "password": secrets.token_hex(24),
    }


def build_client_secret(endpoint: str, ca: str) -> dict[str, str]:
    """Return the value of the secret that has everything that an application needs."""
    return {"endpoint": endpoint, "ca": ca, "username": "app", "password": secrets.token_hex(24)}


def create_authority(common_name: str) -> tuple[str, str]:
    """Return a new CA's certificate and key, as PEM text. It never expires, because every client
    would have to be given its successor in time."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, common_name)])
    certificate = (
        x509.CertificateBuilder(issuer_name=name, subject_name=name, public_key=key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime.now(UTC) - timedelta(days=1))  # a client's clock may be behind
        .not_valid_after(_NEVER)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_SIGNS_CERTIFICATES, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )
    pem = serialization.Encoding.PEM
    key_pem = key.private_bytes(
        pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return certificate.public_bytes(pem).decode(), key_pem.decode()

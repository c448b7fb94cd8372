"""Generates the two secrets of a service that has ``raft.secure``.

Of the Lambda functions, only the one that fills the secrets has ``cryptography``.
"""

import secrets
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from quorumshift.domain.etcd_users import APP, KEYS_URI, ROOT, derive_password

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


def build_admin_secret(*, has_certificate: bool = True) -> dict[str, str]:
    """Return the value of the secret that only the tasks, the functions and administrators read."""
    certificate, key = create_authority("quorumshift CA")
    admin = {
        "ca": certificate,
        "ca_key": key,
        "token_key": secrets.token_hex(32),
        "username": ROOT,
        "password": secrets.token_hex(24),
    }
    return add_certificate(admin, admin) if has_certificate else admin


def build_client_secret(endpoint: str, admin: Mapping[str, str]) -> dict[str, str]:
    """Return the value of the secret that has everything that an application needs. It has a client
    certificate if the admin secret does."""
    login = {"username": APP, "password": secrets.token_hex(24)}
    secret = {"endpoint": endpoint, "ca": admin["ca"], **login}
    return add_certificate(secret, admin) if "certificate" in admin else secret


def build_user_secret(
    endpoint: str, admin: Mapping[str, str], username: str, prefix: str
) -> dict[str, str]:
    """Return a secret whose user the launchers create when it first connects. If it replaces an
    earlier user, it gets that one's roles, and otherwise the keys that begin with ``prefix``."""
    login = {"username": username, "password": derive_password(admin["token_key"], username)}
    secret = {"endpoint": endpoint, "ca": admin["ca"], **login, "prefix": prefix}
    return add_certificate(secret, admin, KEYS_URI + prefix.encode().hex())


def add_certificate(
    secret: Mapping[str, str], admin: Mapping[str, str], uri: str = ""
) -> dict[str, str]:
    """Return the secret with a new client certificate for its user, which never expires.

    Root's has no common name. The Lambda functions use it with etcd's JSON gateway, which rejects
    one. ``uri`` becomes an alternative name.
    """
    authority = x509.load_pem_x509_certificate(admin["ca"].encode())
    authority_key = serialization.load_pem_private_key(admin["ca_key"].encode(), None)
    if not isinstance(authority_key, ec.EllipticCurvePrivateKey):
        raise TypeError("ca_key is not the key that the stack created")
    subject = [x509.NameAttribute(x509.NameOID.ORGANIZATION_NAME, "quorumshift")]
    if secret["username"] != ROOT:
        subject.append(x509.NameAttribute(x509.NameOID.COMMON_NAME, secret["username"]))
    key = ec.generate_private_key(ec.SECP256R1())
    builder = (
        _begin_certificate(x509.Name(subject), authority.subject, key)
        .add_extension(x509.ExtendedKeyUsage([x509.OID_CLIENT_AUTH]), critical=False)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(authority_key.public_key()),
            critical=False,
        )
    )
    if uri:
        names = x509.SubjectAlternativeName([x509.UniformResourceIdentifier(uri)])
        builder = builder.add_extension(names, critical=False)
    certificate, key_pem = _encode(builder.sign(authority_key, hashes.SHA256()), key)
    return {**secret, "certificate": certificate, "key": key_pem}


def create_authority(common_name: str) -> tuple[str, str]:
    """Return a new CA's certificate and key, as PEM text. It never expires, because every client
    would have to be given its successor in time."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, common_name)])
    certificate = (
        _begin_certificate(name, name, key)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_SIGNS_CERTIFICATES, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )
    return _encode(certificate, key)


def _begin_certificate(
    subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePrivateKey
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder(issuer, subject, key.public_key(), x509.random_serial_number())
        .not_valid_before(datetime.now(UTC) - timedelta(days=1))  # a client's clock may be behind
        .not_valid_after(_NEVER)
    )


def _encode(certificate: x509.Certificate, key: ec.EllipticCurvePrivateKey) -> tuple[str, str]:
    pem = serialization.Encoding.PEM
    key_pem = key.private_bytes(
        pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return certificate.public_bytes(pem).decode(), key_pem.decode()

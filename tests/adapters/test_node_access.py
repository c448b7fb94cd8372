"""Tests building TLS contexts from node credentials, and rotating the credentials."""

import ssl

import pytest
import trustme
from cryptography.hazmat.primitives import serialization

from quorumshift.adapters.access import Access, NodeCredentials, build_tls_context
from quorumshift.domain.errors import MissingResource


def test_a_client_key_is_loaded_and_must_match_its_certificate() -> None:
    ours, other = (trustme.CA().issue_cert("client") for _ in range(2))
    certificate = ours.cert_chain_pems[0].bytes().decode()
    key, wrong = (one.private_key_pem.bytes().decode() for one in (ours, other))
    build_tls_context(NodeCredentials(certificate=certificate, key=key))  # must not raise
    with pytest.raises(ssl.SSLError, match="KEY_VALUES_MISMATCH"):
        build_tls_context(NodeCredentials(certificate=certificate, key=wrong))


def test_ca_bundle_may_contain_non_ascii_comments() -> None:
    bundle = f"# Főtanúsítvány\n{trustme.CA().cert_pem.bytes().decode()}"
    assert len(build_tls_context(NodeCredentials(ca=bundle)).get_ca_certs()) == 1
    with pytest.raises(ssl.SSLError):  # no fallback to the system CAs
        build_tls_context(NodeCredentials(ca="ő"))


def test_key_with_a_passphrase_is_refused_without_prompting() -> None:
    ours = trustme.CA().issue_cert("client")
    key = serialization.load_pem_private_key(ours.private_key_pem.bytes(), None).private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.BestAvailableEncryption(b"not-a-secret"),
    )
    credentials = NodeCredentials(
        certificate=ours.cert_chain_pems[0].bytes().decode(), key=key.decode()
    )
    with pytest.raises(MissingResource, match="not have a passphrase"):
        Access(lambda: credentials, tls=True).refresh()


def test_expect_rotation_makes_the_next_refresh_reread_the_credentials():
    versions = [NodeCredentials(token="old")]
    access = Access(lambda: versions[-1])
    access.refresh()
    versions.append(NodeCredentials(token="new", previous=versions[0]))
    access.refresh()
    assert (access.security.token, access.security.old_token) == ("Bearer old", "")
    access.expect_rotation()
    access.refresh()
    assert (access.security.token, access.security.old_token) == ("Bearer new", "Bearer old")


def test_previous_ca_is_also_trusted_unless_it_is_malformed():
    new, old = (trustme.CA().cert_pem.bytes().decode() for _ in range(2))
    each = (NodeCredentials(ca=new, previous=NodeCredentials(ca=one)) for one in (old, "junk"))
    assert [len(build_tls_context(one).get_ca_certs()) for one in each] == [2, 1]

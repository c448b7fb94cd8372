"""Provides the fixtures that the launcher's tests share."""

import subprocess

import pytest

from quorumshift_rehearsal.programs.etcd import build_loopback_tls_variables


@pytest.fixture
def authority(tmp_path):
    """The environment variables that enable TLS: a CA certificate and its key, created with
    OpenSSL's defaults, which omit the key usage extension."""
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 3650"
    output_options = "-subj /CN=etcd -keyout ca.key -out ca.pem"
    subprocess.run(
        f"{command} {output_options}".split(), cwd=tmp_path, check=True, capture_output=True
    )
    return {
        "QUORUMSHIFT_TLS_CA": (tmp_path / "ca.pem").read_text(),
        "QUORUMSHIFT_TLS_CA_KEY": (tmp_path / "ca.key").read_text(),
        **build_loopback_tls_variables(),
    }

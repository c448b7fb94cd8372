"""Tests the secrets that ``quorumshift user`` stores, with the simulated AWS."""

import json
import re
import uuid

import pytest
from cryptography import x509

from quorumshift import starter
from quorumshift.adapters.new_secrets import build_admin_secret, build_client_secret
from quorumshift.config import load
from quorumshift.config.secure import SecureNames
from quorumshift.domain.errors import InvalidRequest
from quorumshift.install.user_secrets import UserSecrets


@pytest.fixture
def configure(tmp_path):
    file = tmp_path / "quorumshift.toml"
    file.write_bytes(starter.build_files("etcd", f"s{uuid.uuid4().hex[:8]}")[file.name])
    return lambda changes=None: load(file, changes or {})


@pytest.fixture
def client(aws, configure):
    """Secrets Manager, with the two secrets that the stack creates."""
    client, names = aws.world.client("secretsmanager"), SecureNames(configure())
    admin = build_admin_secret()
    client.create_secret(Name=names.admin_secret, SecretString=json.dumps(admin))
    application = build_client_secret(names.endpoint, admin) | {"note": "kept"}
    client.create_secret(Name=names.client_secret, SecretString=json.dumps(application))
    return client


def read(client, stored):
    return json.loads(client.get_secret_value(SecretId=stored.secret)["SecretString"])


def test_no_secrets_name_ends_like_an_arn(configure, client):
    names = SecureNames(configure())
    further = UserSecrets(configure(), client).create("my-worker", "").secret
    for name in (names.admin_secret, names.client_secret, further):
        assert not re.search(r"-[A-Za-z0-9]{6}$", name)


def test_a_rotation_keeps_the_secret_and_its_prefix_and_changes_the_whole_login(configure, client):
    secrets = UserSecrets(configure(), client)
    first = read(client, secrets.create("billing", "billing/"))
    assert set(first) == {"endpoint", "ca", "certificate", "key", "username", "password", "prefix"}
    secrets.rotate("billing")
    stored = secrets.rotate("billing")
    third = read(client, stored)
    assert (stored.user, stored.previous_user) == ("billing.3", "billing.2")
    assert {key for key in first if first[key] == third[key]} == {"endpoint", "ca", "prefix"}
    subject = x509.load_pem_x509_certificate(third["certificate"].encode()).subject
    assert "CN=billing.3," in subject.rfc4514_string()

    own = read(client, secrets.rotate("app"))
    assert (own["username"], own["note"]) == ("app.2", "kept")


@pytest.mark.parametrize(
    ("call", "error"),
    [
        (lambda secrets: secrets.create("app", ""), "already has the secret"),
        (lambda secrets: secrets.create("root", ""), "is in the admin secret"),
        (lambda secrets: secrets.create("app.2", ""), "must begin with a letter"),
        (lambda secrets: secrets.create("billing", "a\n"), "must be printable"),
        (lambda secrets: secrets.rotate("billing"), "has no secret"),
    ],
)
def test_a_bad_request_is_refused(configure, client, call, error):
    with pytest.raises(InvalidRequest, match=error):
        call(UserSecrets(configure(), client))


@pytest.mark.parametrize("key", ["raft.secure", "raft.client_certificates"])
def test_a_service_whose_launcher_may_not_create_users_is_refused(configure, key):
    with pytest.raises(InvalidRequest, match=r"needs raft\.secure and raft\.client_certificates"):
        UserSecrets(configure({key: False}), None)

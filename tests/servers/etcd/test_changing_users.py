"""Tests that a change to etcd's users, which makes every JSON Web Token stale, fails no read."""

import pytest

from quorumshift.adapters import http as json_http
from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.servers.etcd.client import EtcdClient
from quorumshift.servers.etcd.signing_client import SigningEtcdClient
from tests.servers.etcd.cluster import CLIENT, ROOT_USER
from tests.servers.etcd.fixtures import start_single_etcd

pytestmark = pytest.mark.slow

TOKEN_KEY, SECONDS = "not-a-secret", 30.0
RANGE, AUTH_STATUS = "/v3/kv/range", "/v3/auth/status"


@pytest.fixture
def etcd(tmp_path):
    key_file = tmp_path / "token-key"
    key_file.write_text(TOKEN_KEY)
    tokens = f"jwt,priv-key={key_file},sign-method=HS256"
    with start_single_etcd(tmp_path, auth_token=tokens, bcrypt_cost="4") as bench:
        bench.wait_ready()
        bench.require_user()
        yield bench


def connect_with_password():
    return EtcdClient(CLIENT, Access(lambda: NodeCredentials(**ROOT_USER)))


def connect_with_token_key():
    return SigningEtcdClient(CLIENT, Access(lambda: NodeCredentials(token_key=TOKEN_KEY)))


def read_a_key(client, etcd):
    return client.post(etcd.voters[0], RANGE, {"key": "AA=="}, SECONDS)


def add_role(etcd, name):
    added = connect_with_token_key().post(
        etcd.voters[0], "/v3/auth/role/add", {"name": name}, SECONDS
    )
    assert added.ok, added


def test_a_client_with_a_password_replaces_its_stale_token(etcd):
    client = connect_with_password()
    assert read_a_key(client, etcd).ok
    add_role(etcd, "new")
    response = read_a_key(client, etcd)
    assert response.ok, response


def test_a_token_is_signed_again_if_the_users_change_before_it_arrives(etcd, monkeypatch):
    post, roles = json_http.post, ["first", "second"]

    def change_the_users_first(address, port, path, *rest):
        if path == RANGE and roles:
            add_role(etcd, roles.pop())
        return post(address, port, path, *rest)

    monkeypatch.setattr(json_http, "post", change_the_users_first)
    response = read_a_key(connect_with_token_key(), etcd)
    assert response.ok, response
    assert not roles


def test_a_read_is_sent_once_if_no_newer_auth_revision_is_known(etcd, monkeypatch):
    post, paths = json_http.post, []

    def hide_the_revision(address, port, path, *rest):
        paths.append(path)
        return post(address, port, "/missing" if path == AUTH_STATUS else path, *rest)

    monkeypatch.setattr(json_http, "post", hide_the_revision)
    assert "auth store is old" in read_a_key(connect_with_token_key(), etcd).message
    assert paths.count(RANGE) == 1

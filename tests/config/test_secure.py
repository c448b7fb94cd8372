"""Tests ``raft.secure``: what it implies, and the keys that it can't be combined with."""

import pytest

from quorumshift import starter
from quorumshift.config import load
from quorumshift.config.secure import ADMIN_VARIABLES, CLIENT_VARIABLES, SecureNames
from quorumshift.domain.deleted_resources import REBUILD, advise_on_deleted_secret
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.launcher.task import CA, CA_KEY
from quorumshift.servers.etcd.launcher import security


@pytest.fixture(params=["codedeploy", "rolling"])
def file(request, tmp_path):
    path = tmp_path / starter.CONFIGURATION
    path.write_bytes(starter.build_files("etcd", "orders", request.param)[path.name])
    return path


def test_the_starter_is_secure_and_deleting_one_line_opens_it(file):
    secure = load(file)
    assert (secure.nodes_tls, secure.nodes_secret) == ("verify-full", "orders/etcd-admin")
    lines = file.read_text().splitlines(keepends=True)
    file.write_text("".join(line for line in lines if not line.startswith("secure = ")))
    assert (load(file).nodes_tls, load(file).nodes_secret) == ("off", "")
    assert "ETCD_CLIENT_CERT_AUTH" not in load(file).provided_variables


def test_only_a_new_service_requires_certificates_and_has_the_renamed_secret(file):
    def describe():
        configuration = load(file)
        requirement = configuration.provided_variables.get("ETCD_CLIENT_CERT_AUTH")
        return requirement, SecureNames(configuration).client_secret

    assert describe() == ("true", "orders/etcd-app")
    lines = file.read_text().splitlines(keepends=True)
    file.write_text("".join(line for line in lines if not line.startswith("client_")))
    assert describe() == (None, "orders/etcd-client")


@pytest.mark.parametrize(
    ("overrides", "message"),
    [
        ({"raft.launcher": False}, "raft.secure .*requires raft.launcher"),
        ({"raft.secret": "orders/raft"}, "raft.secret .*can't be used with raft.secure"),
        ({"raft.grpc": True}, "raft.grpc .*can't be used with raft.secure"),
        ({"service.port": 2379}, "must differ from raft.port"),
        ({"adopt.secrets": {CA: "orders/ca"}}, "QUORUMSHIFT_TLS_CA .*is set by raft.secure"),
    ],
)
def test_a_conflicting_key_is_refused(file, overrides, message):
    with pytest.raises(InvalidConfiguration, match=message):
        load(file, overrides)


def test_the_stack_sets_the_variables_that_the_launcher_reads():
    variables = ADMIN_VARIABLES | CLIENT_VARIABLES
    assert security.read_secrets(variables) is not None
    assert CA_KEY in variables


@pytest.mark.parametrize(
    ("server", "tls", "endpoint"),
    [
        ("vault", "verify-full", "https://orders.orders.internal:8200"),
        ("zookeeper", "off", "orders.orders.internal:2181"),
    ],
)
def test_other_starters_get_secrets_of_their_own(tmp_path, server, tls, endpoint):
    file = tmp_path / starter.CONFIGURATION
    file.write_bytes(starter.build_files(server, "orders")[file.name])
    configuration = load(file)
    names = SecureNames(configuration)
    assert (configuration.nodes_tls, names.endpoint) == (tls, endpoint)
    assert configuration.nodes_secret == f"orders/{server}-admin"
    assert advise_on_deleted_secret(names.client_secret) == REBUILD
    with pytest.raises(InvalidConfiguration, match=r"requires discovery\.cloud_map"):
        load(file, {"discovery.cloud_map": ""})

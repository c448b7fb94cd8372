"""Tests ``init`` for each built-in server: the configuration drafted from running services, and the
starter's stacks."""

import pytest

from guard_tests.simulations.accounts import RollingAccount
from quorumshift import starter
from quorumshift.config import load
from quorumshift_rehearsal.synthesis import get_assemblies
from tests.infra.service.resources import index_ingress_sources
from tests.infra.template import Template, merge_stacks

pytestmark = pytest.mark.extended

IMAGES_AND_PORTS = {
    "zookeeper": ("zookeeper:3.9.4", (2888, 3888, 2181)),
    "nats": ("nats:2.10-alpine", (6222, 4222)),
    "consul": ("hashicorp/consul:1.21", (8300, 8301, 8500)),
    "nomad": ("hashicorp/nomad:1.11", (4647, 4648, 4646)),
    "vault": ("hashicorp/vault:2.0.1", (8201, 8200)),
}
"""Each server's official image, and the ports on which its tasks call each other. The last is the
client port."""


@pytest.mark.parametrize("known_by", ["image", "ports"])
@pytest.mark.parametrize("server", IMAGES_AND_PORTS)
def test_init_detects_the_server_from_its_image_or_ports(server, known_by, tmp_path):
    """When the ports are mapped, ``doctor`` must also report no failed ("ng") check."""
    (image, ports), names = IMAGES_AND_PORTS[server], ("node-1", "node-2", "node-3")
    account, file = RollingAccount(*names), tmp_path / starter.CONFIGURATION
    for app in map(account.app_of, names):
        if known_by == "image":
            app.update(image=image, command=["server"], portMappings=[])
        else:
            app["portMappings"] = [{"containerPort": one} for one in ports]
    code, said = account.init(file, "main/node-1")
    assert code == 0
    if "raft.secret" in said:
        file.write_text(file.read_text().replace("[raft]\n", '[raft]\nsecret = "nodes"\n'))
    drafted = load(file)
    assert (drafted.raft.dialect, drafted.raft.port) == (server, ports[-1])
    assert drafted.membership == "static"
    if known_by == "ports":
        assert [name for name, one in account.doctor(file).items() if one["state"] == "ng"] == []


@pytest.mark.slow
def test_each_starter_opens_the_ports_of_its_server(tmp_path):
    """``sources`` maps each port of the tasks' security group to the groups that may connect.
    ZooKeeper's snapshots also need port 8080."""
    described = []
    for server in IMAGES_AND_PORTS:
        file = tmp_path / f"{server}.toml"
        file.write_bytes(starter.build_files(server, "sample")[starter.CONFIGURATION])
        saves = {"raft.snapshot_days": 7, "raft.secret": "nodes"} if server == "zookeeper" else {}
        described.append((file, saves))
    for (server, (_, ports)), folder in zip(
        IMAGES_AND_PORTS.items(), get_assemblies(described, print), strict=True
    ):
        sources = index_ingress_sources(Template(merge_stacks(folder)), "Tasks")
        assert {port for port, who in sources.items() if "Tasks" in who} >= set(ports)
        assert "Functions" in sources[ports[-1]]
        assert all(sources[port] == {"Tasks"} for port in ports[:-1])
        assert sources.get(8080) == ({"Functions"} if server == "zookeeper" else None)

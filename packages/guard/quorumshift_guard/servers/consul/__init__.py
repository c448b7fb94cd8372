"""The servers of Consul 1.7 and later, unmodified."""

from types import MappingProxyType

from quorumshift.config.keys import TRANSFER
from quorumshift_guard.servers.autopilot import AutopilotKind, Table


class Consul(AutopilotKind):
    name = "consul"
    title = "Consul"
    static_settings = ("-node-id",)
    images = (name,)
    variables = ("CONSUL_LOCAL_CONFIG", "CONSUL_BIND_INTERFACE")
    # The tests have no Consul that can transfer leadership, so a team has to ask for it.
    defaults = MappingProxyType(
        {"raft.port": 8500, "raft.peer_port": 8300, "raft.without": [TRANSFER]}
    )
    oldest = (1, 7)
    transfers_from = (1, 15)
    transfer = ("POST", "operator/raft/transfer-leader")
    join = "agent/join/{gossip}"
    leave = "agent/leave"
    snapshot = "snapshot"
    rights = 'a token with operator = "write", and policy = "write" for agent_prefix ""'
    rights_test = ("PUT", join)  # the leader joins itself
    # The values may be large, and secret.
    tables = (Table("the key names", "kv/?keys&stale", str),)
    filters_listings = True


KIND = Consul()

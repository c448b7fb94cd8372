"""Rehearses Consul servers, with load on the key-value store."""

from quorumshift_rehearsal.stock.autopilot import AutopilotServer


class Consul(AutopilotServer):
    name = "consul"
    install = "micromamba install -c conda-forge consul"
    ports = (8500, 8300, 8301, 8600)
    path = "kv/{}"
    read_query = "?raw&consistent"


SERVER = Consul()

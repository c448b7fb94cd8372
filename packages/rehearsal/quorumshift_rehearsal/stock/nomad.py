"""Rehearses Nomad servers, with load on Nomad Variables."""

from quorumshift_rehearsal.stock.autopilot import AutopilotServer


class Nomad(AutopilotServer):
    name = "nomad"
    install = "micromamba install -c conda-forge nomad"
    ports = (4646, 4647, 4648)
    path = "var/{}"


SERVER = Nomad()

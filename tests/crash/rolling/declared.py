"""The simulated cluster behind a declaration, through the real client.

It is as strict as OpenSearch: after a drain, a restarted node gets its replicas back only with
``done``. And it is as exact as RabbitMQ: a node can be spared if the others are a quorum.
"""

from __future__ import annotations

import json
from urllib.parse import urlsplit

from quorumshift.adapters.access import Access
from quorumshift.domain.cluster.observation import quorum
from quorumshift.servers.declared import KIND
from quorumshift.servers.declared.config import Declaration
from quorumshift.servers.declared.control import Answer, DeclaredNodes

DECLARATION = Declaration(
    ready="/state#/ready = true",
    spare="/state#/spare = true",
    leader="/state#/leads = true",
    drain="POST /drain",
    done="POST /done",
)
TRAILING = 250


class Server:
    """``early``: a node says "ready" as soon as its task runs. ``drained``: the tasks that ran at
    the drain; ``None``: nothing is switched off."""

    def __init__(self, world, *, early):
        self.world, self.early, self.drained = world, early, None

    def drain(self, whom, via):
        self.drained = self.drained or {*self.world.service.tasks}

    def done(self, whom, via):
        self.drained = None

    def state(self, address, reports):
        """``reports``: of the nodes that Raft could be asked about."""
        world = self.world
        runs = any(one.running and one.address == address for one in world.service.tasks)
        if address not in reports and not (runs and self.early and reports):
            return None
        last = len(world.cluster.log)
        up = (one for one in world.cluster.voters() if one.up and last - one.applied <= TRAILING)
        whole = {one.address for one in up}
        replicated = self.drained is None or self.drained >= {*world.service.tasks}
        report = reports.get(address)
        return {
            "ready": self.early or (address in whole and report.leader is not None),
            "spare": replicated and len(whole - {address}) >= quorum(world.size),
            "leads": bool(report) and report.leader == report.raft_id,
        }


class Nodes(DeclaredNodes):
    """Each observation and each request is one call of ``raft``, which the faults strike."""

    def __init__(self, server, raft):
        super().__init__(server.world.settings.raft_options, 0, Access(), KIND.full_capabilities)
        self._server, self._raft, self._reports = server, raft, {}

    def _view(self, healthy):
        self._reports = self._raft.observe([*healthy]).reports
        return super()._view(healthy)

    def _call(self, method, address, path, body=None):
        if method == "POST":
            self._raft._change(urlsplit(path).path[1:], address, [address])
            return Answer(False, "sent"), 200, b""
        state = self._server.state(address, self._reports)
        if state is None:
            return Answer(False, "no connection", came=False, usable=False), 0, b""
        return Answer(False, f"GET {path} answered 200"), 200, json.dumps(state).encode()


IN_TURN = {"quorumshift.servers.declared.control.in_parallel": lambda f, some: [*map(f, some)]}

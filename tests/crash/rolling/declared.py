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
from quorumshift.servers.declared.control import CallResult, DeclaredNodes

DECLARATION = Declaration(
    ready="/state#/ready = true",
    spare="/state#/spare = true",
    members="/state#/members",
    leader="/state#/leads = true",
    drain="POST /drain",
    done="POST /done",
)
TRAILING = 250


class Server:
    """``early``: a node says "ready" as soon as its task runs. ``lone``: so does one that has not
    joined, but it sees only itself. ``wide``: none is ready while one is missing. ``drained``: the
    tasks that ran at the drain; ``None``: nothing is switched off."""

    def __init__(self, world, how):
        self.world, self.drained = world, None
        self.early, self.lone, self.wide = (one in how for one in ("early", "lone", "wide"))

    def drain(self, whom, via):
        self.drained = self.drained or {*self.world.service.tasks}

    def done(self, whom, via):
        self.drained = None

    def state(self, address, reports):
        """``reports``: of the nodes that Raft could be asked about."""
        world = self.world
        if address in world.unreachable:
            return None
        runs = any(one.running and one.address == address for one in world.service.tasks)
        node = world.cluster.at(address)
        runs = runs and not (node and not node.up)  # one that hangs says nothing
        if address not in reports and not (runs and (self.early or self.lone) and reports):
            return None
        last = len(world.cluster.log)
        up = (one for one in world.cluster.voters() if one.up and last - one.applied <= TRAILING)
        whole = {one.address for one in up}
        replicated = self.drained is None or self.drained >= {*world.service.tasks}
        report = reports.get(address)
        ready = address in whole and bool(report) and report.leader is not None
        alone, lacks = self.lone and not report, len(whole) < min(world.size, world.service.desired)
        return {
            "ready": self.early or alone or (ready and not (self.wide and lacks)),
            "members": 1 if alone else world.size,
            "spare": replicated and len(whole - {address}) >= quorum(len(world.cluster.voters())),
            "leads": bool(report) and report.leader == report.raft_id,
        }


class Nodes(DeclaredNodes):
    """Each observation and each request is one call of ``raft``, which the faults strike."""

    def __init__(self, server, raft):
        super().__init__(server.world.settings.raft_options, 0, Access(), KIND.full_capabilities)
        self._server, self._raft, self._reports = server, raft, {}

    def _build_view(self, tasks):
        self._reports = self._raft.observe([*tasks]).reports
        return super()._build_view(tasks)

    def _send_http(self, method, address, path, body=None):
        if method == "POST":
            self._raft._change(urlsplit(path).path[1:], address, [address])
            return CallResult(False, "sent"), 200, b""
        state = self._server.state(address, self._reports)
        if state is None:
            return CallResult(False, "no connection", responded=False, usable=False), 0, b""
        return CallResult(False, f"GET {path} answered 200"), 200, json.dumps(state).encode()


IN_TURN = {"quorumshift.servers.declared.control.in_parallel": lambda f, some: [*map(f, some)]}

"""Presents the simulated cluster as a declared server, which the real client queries.

As in OpenSearch, a node that restarts after a ``drain`` request only gets its replicas back after
the ``done`` request. As in RabbitMQ, the ``spare`` check passes if the other nodes form a quorum.
"""

import json
from urllib.parse import urlsplit

from quorumshift.adapters.access import Access
from quorumshift.domain.cluster.observation import quorum
from quorumshift_guard.servers.declared import KIND
from quorumshift_guard.servers.declared.config import Declaration
from quorumshift_guard.servers.declared.control import CallResult, DeclaredNodes

DECLARATION = Declaration(
    ready="/state#/ready = true",
    spare="/state#/spare = true",
    members="/state#/members",
    leader="/state#/leads = true",
    drain="POST /drain",
    done="POST /done",
)
TRAILING = 250
"""The number of log entries by which a ready node may lag."""


class Server:
    """The server's HTTP API. Three engine options make its readiness check misleading:

    - ``early``: a node reports ready as soon as its task runs.
    - ``lone``: a node that hasn't joined reports ready, but counts only itself as a member.
    - ``wide``: readiness is cluster-wide, so no node is ready while any node is missing.

    ``drained`` holds the tasks that were running at the ``drain`` request, until ``done`` is sent.
    ``overrides`` maps an address to fields that replace those of its response.
    """

    def __init__(self, world, how):
        self.world, self.drained, self.overrides = world, None, {}
        self.early, self.lone, self.wide = (option in how for option in ("early", "lone", "wide"))

    def drain(self, whom, via):
        self.drained = self.drained or {*self.world.service.tasks}

    def done(self, whom, via):
        self.drained = None

    def state(self, address, reports):
        """Return a node's response to ``GET /state``, or ``None`` if it doesn't respond.

        ``reports`` holds the Raft status of each reachable member, by address.
        """
        world = self.world
        if address in world.unreachable:
            return None
        is_running = any(task.running and task.address == address for task in world.service.tasks)
        node = world.cluster.at(address)
        is_running = is_running and not (node and not node.up)  # a hung node doesn't respond
        if address not in reports and not (is_running and (self.early or self.lone) and reports):
            return None
        log_length = len(world.cluster.log)
        up = (
            voter
            for voter in world.cluster.voters()
            if voter.up and log_length - voter.applied <= TRAILING
        )
        healthy = {voter.address for voter in up}
        replicated = self.drained is None or self.drained >= {*world.service.tasks}
        report = reports.get(address)
        ready = address in healthy and bool(report) and report.leader is not None
        alone, lacks_node = (
            self.lone and not report,
            len(healthy) < min(world.size, world.service.desired),
        )
        return {
            "ready": self.early or alone or (ready and not (self.wide and lacks_node)),
            "members": 1 if alone else world.size,
            "spare": replicated and len(healthy - {address}) >= quorum(len(world.cluster.voters())),
            "leads": bool(report) and report.leader == report.raft_id,
            "cluster": "original",
        } | self.overrides.get(address, {})


class Nodes(DeclaredNodes):
    """The real client. Each observation and POST is one ``raft`` call, so faults can hit it."""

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


IN_TURN = {
    "quorumshift_guard.servers.declared.control.in_parallel": lambda f, items: [*map(f, items)]
}
"""A patch that makes the client query the nodes sequentially."""

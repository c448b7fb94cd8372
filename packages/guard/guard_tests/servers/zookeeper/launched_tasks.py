"""Runs real ZooKeeper servers through the launcher, as ECS tasks would."""

import tomllib

from guard_tests.servers.zookeeper.cluster import PATH, PORT, SMALL_JVM_ENVIRONMENT
from quorumshift import starter
from quorumshift.adapters.access import NodeCredentials
from quorumshift.adapters.new_secrets import build_admin_secret
from quorumshift.config.secure import ADMIN_VARIABLES
from quorumshift_guard.servers.zookeeper.config import KEYS
from tests.launcher.tasks import PYTHON, LauncherFleet
from tests.rehearsal.fleet import until
from tests.servers.bench import find_agreed_leader

_SECRET = build_admin_secret()
_STARTER = tomllib.loads(starter.build_files("zookeeper", "zk")[starter.CONFIGURATION].decode())
ROOT = NodeCredentials(username=_SECRET["username"], password=_SECRET["password"])
STARTER_VARIABLES = _STARTER["service"]["environment"] | {
    variable: _SECRET[ADMIN_VARIABLES[variable]] for variable in KEYS.secure.variables
}
"""What the stack gives a task of the starter."""


class ZooKeeperTasks(LauncherFleet):
    def __init__(self, directory):
        super().__init__(directory)
        self.launcher.write_bytes(starter.build_launcher("zookeeper"))

    def spawn(self, variables, log, directory):
        ports = {"QUORUMSHIFT_RAFT_PORT": str(PORT), "QUORUMSHIFT_PEER_PORT": "2888"}
        environment = {
            **variables,
            **SMALL_JVM_ENVIRONMENT,
            **ports,
            "PATH": PATH,
            "FLEET": str(self.world.directory),
        }
        self._reaper.watch(f"FLEET={self.world.directory}")
        command = [PYTHON, str(self.launcher), "zookeeper", "forceSync=no", "preAllocSize=64"]
        return self.world.processes.program(command, environment, log, directory)

    def found(self, raft, **environment):
        """Bootstrap a three-node ensemble, and return its addresses once it has a leader."""
        addresses = [self.start(**environment) for _ in range(3)]
        self.bootstrap()
        until(
            lambda: len((view := raft.observe(addresses)).reports) == 3 and find_agreed_leader(view)
        )
        return addresses

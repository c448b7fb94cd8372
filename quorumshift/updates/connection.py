"""Checks that the Lambda functions can still read the nodes after their settings have changed.

New credentials can only be tried once a function has permission to read them. So this check runs
after the ``Observe`` function has been updated, and a failure makes CloudFormation roll back to the
old settings. These settings don't affect the tasks, whose locks outlast the interruption.
"""

from collections.abc import Sequence

from quorumshift.config.effects import list_effects
from quorumshift.config.keys import CHECKED, FROM_DATABASE
from quorumshift.domain.errors import ObservationFailed, Transient
from quorumshift.domain.text import and_list
from quorumshift.ports.system import Clock
from quorumshift.updates.model import Edit, RunningService

_NODE_KEYS = (
    "discovery.kind",
    "raft.grpc",
    "raft.http",
    "raft.secret",
    "raft.tls",
    "raft.tls_name",
)
_DATABASE_KEYS = ("database.reader_secret", "database.region", "database.secret", "database.tls")
_IAM_DELAY_SECONDS = 60
"""How long to allow for a new permission to take effect."""
_PAUSE_SECONDS = 5


def list_connection_changes(edit: Edit) -> list[str]:
    """Return the edited keys that determine how the Lambda functions connect to the nodes.

    These include the keys in the server's own table, such as ``[raft.etcd]``, that are marked as
    ``CHECKED`` during a stack update.
    """
    server_table = f"raft.{edit.new.raft.dialect}."
    keys = [
        key
        for key, effect in list_effects().items()
        if key in _NODE_KEYS or (key.startswith(server_table) and effect is CHECKED)
    ]
    if edit.new.discovery.kind == FROM_DATABASE:
        keys += _DATABASE_KEYS
    return edit.list_changed(keys)


def check_connection(keys: Sequence[str], service: RunningService, clock: Clock) -> list[str]:
    """Return a refusal unless a node responds after the change of ``keys``. One node is enough, so
    that you can still fix the credentials of a cluster that has lost its quorum."""
    if not keys or not service.read_desired_count():
        return []
    deadline = clock.now() + _IAM_DELAY_SECONDS
    while problem := _find_connection_problem(service):
        if clock.now() >= deadline:
            return [
                f"After changing {and_list(keys)}, the Lambda functions cannot read the cluster: "
                f"{problem}. Correct the settings, or first deploy a version that accepts them."
            ]
        clock.sleep(_PAUSE_SECONDS)
    return []


def _find_connection_problem(service: RunningService) -> str:
    """Return why no node can be read, or an empty string if a node responds."""
    try:
        return "" if service.count_responding_nodes() else "no node responded"
    except (ObservationFailed, Transient) as error:
        return str(error)

"""Builds a complete ``Observation`` from a sketch of the services (see ``situations``).

Each task that should be running is a healthy, locked voter. The nodes' addresses are n0, n1 and so
on, counting all tasks in the sketch, and n0's member ID is ``id-n0``. A keyword such as ``n1=DOWN``
overrides fields of that node.
"""

from dataclasses import replace

from guard_tests.situations import services
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    MemberStatus,
    Node,
    RaftRole,
)
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift_guard.model.observation import Observation
from quorumshift_guard.model.services import ServiceTasks
from quorumshift_guard.model.state import GuardState
from tests.domain.handover.model.worlds import ETCD

FAR_FUTURE = 10.0**6
DOWN = {"report": None}
"""A voter whose task is running, but doesn't respond."""
NOT_A_MEMBER = {"report": None, "raft_id": None, "role": RaftRole.NON_MEMBER, "locked_until": None}
AS_LEARNER = {"role": RaftRole.LEARNER, "locked_until": None}
DEAD = {"report": None, "task": None, "ready": False, "locked_until": None}
"""A member whose task has stopped."""
UNLOCKED = {"locked_until": None}


def reporting(**status_fields):
    """Return a node override that changes the ``MemberStatus`` that the node reports."""
    return {"says": status_fields}


def list_service_tasks(service_states):
    """Return each service's ``ServiceTasks``. Only a service with several desired tasks can
    surge."""

    def summarize(service):
        wanted = frozenset(task.arn for task in service.tasks if task.wanted)
        outdated = wanted - {task.arn for task in service.primary_tasks}
        desired = service.described["desiredCount"]
        return ServiceTasks(service.name, desired, wanted, outdated, surges=desired > 1)

    return tuple(map(summarize, service_states))


def _build_node(address, task, leader, term, changes):
    report = MemberStatus(f"id-{address}", term, f"id-{leader}", 100, 100)
    fields = {"report": replace(report, **changes.get("says", {})), "locked_until": FAR_FUTURE}
    node = Node(address, Colour.BLUE, RaftRole.VOTER, task.arn, True, raft_id=report.raft_id)
    return replace(node, **fields | {key: value for key, value in changes.items() if key != "says"})


def build_observation(
    text,
    record=None,
    *,
    at=1000.0,
    leader="n0",
    term=7,
    desired=None,
    given_up=(),
    cluster=None,
    can=ETCD,
    policy=None,
    **changes,
):
    """Return an observation of the sketch ``text``, in which ``record`` is the newest deployment.

    ``cluster`` overrides fields of the ``ClusterObservation``, ``can`` is the server's
    capabilities, and ``changes`` maps an address to that node's overrides.
    """
    parsed, nodes, addressed = services(text, desired=desired, given_up=given_up), [], []
    for service in parsed:
        first = sum(len(earlier.tasks) for earlier in addressed)
        tasks = tuple(
            replace(listed, address=f"n{n}") for n, listed in enumerate(service.tasks, first)
        )
        addressed.append(replace(service, tasks=tasks))
        for task in (listed for listed in tasks if listed.wanted or listed.address in changes):
            nodes.append(
                _build_node(task.address, task, leader, term, changes.get(task.address, {}))
            )
    service_tasks = list_service_tasks(addressed)
    voters = sum(node.role is RaftRole.VOTER for node in nodes)
    has_quorum = 2 * sum(node.knows_leader for node in nodes) > max(voters, len(service_tasks))
    is_local = any(node.report for node in nodes) and not has_quorum
    membership = MemberListSource.LOCAL if is_local else MemberListSource.CONFIRMED
    cluster_observation = ClusterObservation(
        at, tuple(nodes), sum(entry.desired for entry in service_tasks), membership
    )
    analysis = analyse_cluster(
        replace(cluster_observation, **cluster or {}), can, policy or Policy()
    )
    return Observation(
        analysis,
        tuple(addressed),
        service_tasks,
        GuardState.from_record(record) if record else GuardState(),
    )

"""Does the work of the function that saves, tests or restores a snapshot, in a process of its own.

python -m benchmarks.restore.function SERVER save|test|restore S3_ENDPOINT SNAPSHOT ADDRESS...

It prints its wall time, CPU time and peak memory as JSON. It imports only what the functions do, so
that the memory is theirs. A fixed list of addresses stands in for ECS.
"""

import json
import math
import os
import sys
import time
from typing import Any, cast

import boto3

from benchmarks.memory import read_peak_memory_bytes
from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.adapters.aws.snapshot_bucket import SnapshotBucket
from quorumshift.adapters.clock import SystemClock
from quorumshift.adapters.control_port import RecoveryPort
from quorumshift.domain.cluster.matching import build_cluster_observation
from quorumshift.domain.cluster.observation import Colour, MemberListSource, RaftView, Task
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.function_specs import MAX_LAMBDA_TIMEOUT_SECONDS
from quorumshift.ports.raft import Fencing, SnapshotSource
from quorumshift.ports.tasks import Roster
from quorumshift.servers.etcd.client import EtcdClient, EtcdSnapshots
from quorumshift.servers.etcd.config import ETCD_PORT
from quorumshift.servers.etcd.control import EtcdRaft
from quorumshift.servers.http.restore_test import HttpRestoreTester
from quorumshift.servers.http.snapshots import HttpSnapshots
from quorumshift.servers.http.standard import StandardRaft
from quorumshift.usecases.backups.backup_test import BackupTest
from quorumshift.usecases.backups.snapshots import SnapshotSaver
from quorumshift.usecases.cluster.observer import Observer
from quorumshift.usecases.recovery.overwriter import Overwriter
from quorumshift.usecases.recovery.restore_checks import RestoreChecks

BUCKET = "snapshots"
_RECOVERY_PORT = 2381
_EXAMPLE_PORT = 8081


class _Tasks:
    """The service's tasks, whose ARNs are their addresses."""

    def __init__(self, addresses: list[str]) -> None:
        self._addresses = addresses

    def roster(self, deployment: str | None) -> Roster:
        tasks = (Task(address, address, Colour.BLUE, ready=True) for address in self._addresses)
        return Roster(tuple(tasks), desired=3)

    def stop(self, task: str, reason: str) -> None:
        self._addresses.remove(task)


def connect_to_s3(endpoint: str) -> Any:
    """Return a client of the simulated S3."""
    credentials = {"aws_access_key_id": "benchmark", "aws_secret_access_key": "benchmark"}
    return boto3.client("s3", endpoint_url=endpoint, region_name="us-east-1", **credentials)


def _connect(server: str) -> tuple[Fencing, SnapshotSource]:
    if server == "etcd":
        return EtcdRaft(), EtcdSnapshots(EtcdClient(ETCD_PORT))
    if server == "nats":
        return _connect_to_nats()
    raft = StandardRaft(_EXAMPLE_PORT)
    return raft, HttpSnapshots(raft, _EXAMPLE_PORT, Access())


def _connect_to_nats() -> tuple[Any, SnapshotSource]:
    """Log in as ``guard_tests.servers.nats.cluster`` does. Other servers' functions import no
    nats-py."""
    from quorumshift_guard.servers.nats.client import NatsClient
    from quorumshift_guard.servers.nats.config import CLIENT_PORT
    from quorumshift_guard.servers.nats.control import NatsRaft
    from quorumshift_guard.servers.nats.snapshots import StreamSnapshots

    login = NodeCredentials(username="guard", password="not-a-secret")
    client = NatsClient(CLIENT_PORT, Access(lambda: login))
    return NatsRaft(client, Policy().trailing_entries, managed=True), StreamSnapshots(client)


def _test_restore(bucket: SnapshotBucket, source: SnapshotSource, address: str) -> None:
    green = Task(address, address, Colour.GREEN, ready=True)
    view = RaftView((), MemberListSource.UNKNOWN, {})
    cluster = build_cluster_observation(at=time.time(), tasks=[green], desired=1, view=view)
    tester = HttpRestoreTester(source, _EXAMPLE_PORT, Access())
    verdict = BackupTest(bucket, tester, SystemClock(), is_required=True).run(
        Deployment("benchmark", DeploymentStatus.RUNNING), cluster, deadline=math.inf
    )
    if not verdict.is_proven:
        sys.exit(verdict.reason)


def main(server: str, action: str, endpoint: str, name: str, *addresses: str) -> None:
    """Save the snapshot with this name, test it on the one idle address, or restore it onto the
    cluster."""
    began = time.monotonic()
    bucket, tasks = SnapshotBucket(connect_to_s3(endpoint), BUCKET), _Tasks(list(addresses))
    (raft, source), clock, policy = _connect(server), SystemClock(), Policy()
    observer = Observer(cast(Any, tasks), raft, clock, policy)
    saver = SnapshotSaver(observer, source, bucket, policy)
    if action == "save":
        saver.save(name, MAX_LAMBDA_TIMEOUT_SECONDS)
    elif action == "test":
        _test_restore(bucket, source, addresses[0])
    else:
        overwriter = Overwriter(
            observer=observer,
            discovery=cast(Any, tasks),
            raft=raft,
            tasks=RecoveryPort(_RECOVERY_PORT),
            snapshots=bucket,
            saver=saver,
            stop_task=tasks.stop,
            why_busy=lambda: "",
            clock=clock,
            policy=policy,
        )
        (snapshot,) = (one for one in bucket.newest_first() if one.location.endswith(name))
        if why := RestoreChecks(None, bucket).why_damaged(snapshot):
            sys.exit(why)
        undo = f"s3://{BUCKET}/safety.db"
        overwriter.overwrite(snapshot, undo, clock.now() + MAX_LAMBDA_TIMEOUT_SECONDS)
    usage = time.monotonic() - began, time.process_time(), read_peak_memory_bytes(os.getpid())
    print(json.dumps(usage))


if __name__ == "__main__":
    main(*sys.argv[1:])

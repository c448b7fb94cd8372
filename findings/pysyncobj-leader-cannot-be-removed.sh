#!/usr/bin/env bash
# PySyncObj 0.3.17, with dynamicMembershipChange.
# The leader of a cluster cannot be removed: each node denies it, the leader too. So a cluster whose
# nodes are replaced one by one has to move leadership first (transferLeadership), or to end its
# leader and wait for an election. A follower can be removed, and is never told: it goes on naming
# the leader, and counts as many partners as before.
# Seen: REQUEST_DENIED from all three for the leader, SUCCESS for a follower, which then still counts
# two partners while the others count one.
set -euo pipefail
folder=$(mktemp -d); trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install --quiet "pysyncobj==0.3.17"
seen=$(timeout 120 "$folder/venv/bin/python" - <<'PYTHON'
import socket
import time

from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf

REASONS = {value: name for name, value in vars(FAIL_REASON).items() if name.isupper()}


def free_port():
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        return taken.getsockname()[1]


def wait(what):
    while not what():
        time.sleep(0.05)


def remove(node, by):
    answers = []
    by.removeNodeFromCluster(str(node.selfNode), callback=lambda _, reason: answers.append(reason))
    wait(lambda: answers)
    return REASONS[answers[0]]


names = [f"127.0.0.1:{free_port()}" for _ in range(3)]
nodes = [
    SyncObj(
        name,
        [other for other in names if other != name],
        SyncObjConf(dynamicMembershipChange=True, bindAddress=name),
    )
    for name in names
]
wait(lambda: all(node.isReady() for node in nodes))
leader = next(node for node in nodes if node._isLeader())
follower, other = (node for node in nodes if node is not leader)
print("leader:", *(remove(leader, by) for by in nodes))
print("follower:", remove(follower, leader))
wait(lambda: other.getStatus()["partner_nodes_count"] == 1)
time.sleep(3)  # longer than an election takes
print("partners:", *(node.getStatus()["partner_nodes_count"] for node in (leader, other, follower)))
print("names a leader:", follower.getStatus()["leader"] is not None)
for node in nodes:
    node.destroy()
PYTHON
)
echo "$seen"
test "$seen" = "leader: REQUEST_DENIED REQUEST_DENIED REQUEST_DENIED
follower: SUCCESS
partners: 1 1 2
names a leader: True"

"""Runs the HTTP sample as if it were a team's own program, with the bug that its argument names."""

import os
import sys

from quorumshift_rehearsal.programs.etcd import find_etcd
from quorumshift_rehearsal.service.__main__ import main
from quorumshift_rehearsal.service.front import Front

handle_put = Front._handle_put


async def followers_refuse(front, request):
    leader = front._store._view.leader
    if leader is None or leader.address != front._node.address:
        return front._respond(503, error="node is not the leader")
    return await handle_put(front, request)


async def loses_a_write(front, request):
    """Acknowledge the load's request number 10 without storing it."""
    if request.match_info["key"].endswith("-00000010"):
        return front._respond(200)
    return await handle_put(front, request)


if __name__ == "__main__":
    Front._handle_put = globals()[sys.argv[1]]
    os.environ["PATH"] = os.pathsep.join([str(find_etcd().files["etcd"].parent), os.defpath])
    sys.exit(main())

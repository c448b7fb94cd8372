"""Services and their tasks in a few letters.

A deployment is a version's name and a number that orders it: ``good0``, ``new1``. ``moved`` is the
revision of ``good``, whose tag names another image.
"""

from datetime import UTC, datetime

from quorumshift.domain.request.request import Request
from quorumshift.guard.decisions.events import Requested
from quorumshift.guard.decisions.life import Situation
from quorumshift.guard.decisions.services import RanTask, ServiceState
from quorumshift.guard.decisions.versions import Image, Version

_REVISIONS = {"good": 1, "moved": 1, "new": 2, "fix": 3}


def version(deployment, *, pulled=True):
    name = deployment.rstrip("0123456789")
    number = _REVISIONS[name]
    image = Image("app", f"etcd:v3.{number}", f"sha256:{name}" if pulled else "")
    return Version(f"arn/app:{number}", (image,), "settings", deployment, keeps_data=True)


def service(name, text):
    """``text``: the deployment of each running task, then ``>`` and the primary one."""
    running, _, primary = (part.split() for part in text.partition(">"))
    primary = (primary or running)[0]
    deployments = [
        {
            "id": one,
            "status": "PRIMARY" if one == primary else "ACTIVE",
            "taskDefinition": version(one).revision,
            "runningCount": running.count(one),
            "createdAt": datetime.fromtimestamp(100 * int(one[-1]), UTC),
        }
        for one in {*running, primary}
    ]
    described = {"serviceName": name, "desiredCount": len(running), "deployments": deployments}
    tasks = tuple(
        RanTask(f"{name}/{one}/{n}", version(one), wanted=True, started=True, healthy=True)
        for n, one in enumerate(running)
    )
    return ServiceState(described, tasks, version(primary, pulled=False))


def situation(text, now=1000.0, **keys):
    """``text``: the services, with ``|`` between them."""
    return Situation([service(f"s{n}", one) for n, one in enumerate(text.split("|"))], now, **keys)


def follow(execution, revision="new", *, automatic=True):
    """The event of an execution that follows ECS."""
    arn = f"arn:aws:states:us-east-1:1:execution:deploy:{execution}"
    return Requested(
        arn, Request("rolling", follow=True), version(revision).revision, automatic=automatic
    )

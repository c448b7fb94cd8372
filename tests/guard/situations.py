"""Services and their tasks in a few letters.

A deployment is a version's name and a number that orders it: ``good0``, ``new1``. A task is its
deployment, and may have a condition: ``new1:failed``. It was created with its deployment, at 100
times that number, unless it names a second: ``new1:failed@900``.
"""

from dataclasses import replace
from datetime import UTC, datetime

from quorumshift.domain.deployment.metadata import DeploymentMetadata
from quorumshift.domain.deployment.progress import TaskFailure
from quorumshift.domain.request.request import Request
from quorumshift.guard.model.events import Requested, TransitionContext
from quorumshift.guard.model.record import DeploymentRecord
from quorumshift.guard.model.service_settings import hash_settings
from quorumshift.guard.model.services import EcsDeploymentRef, ListedTask, ServiceState
from quorumshift.guard.model.versions import Image, Version, fingerprint

_VERSIONS = {
    # name: revision, tag, digest, settings
    "older": (0, 0, "older", "settings"),
    "good": (1, 1, "good", "settings"),
    "moved": (1, 1, "moved", "settings"),  # the tag names another image
    "new": (2, 2, "new", "settings"),
    "newer": (2, 2, "newer", "settings"),
    "fix": (3, 3, "fix", "settings"),
    "copy": (4, 1, "good", "settings"),
    "pin": (5, 1, "good", "settings"),  # our copy, which names the digest
    "repin": (6, 1, "good", "tuned"),  # the team's copy of ours
    "newpin": (7, 2, "new", "settings"),
    "tuned": (8, 1, "good", "tuned"),
}
_CONDITIONS = {
    "": {},
    "sick": {"healthy": False},
    "pending": {"started": False, "healthy": False},
    "stopping": {"wanted": False},
    "failed": {"wanted": False, "healthy": False},
    "unpulled": {"wanted": False, "started": False, "healthy": False},
}


def version(deployment, *, pulled=True):
    name = deployment.rstrip("0123456789")
    revision, tag, digest, settings = _VERSIONS[name]
    pinned = name.endswith("pin")
    image = Image("app", f"etcd:v3.{tag}", f"sha256:{digest}" if pulled or pinned else "", pinned)
    arn, setup = f"arn/app:{revision}", fingerprint("{}")
    return Version(
        arn,
        (image,),
        settings,
        deployment,
        keeps_data=True,
        setup=setup,
        setup_hashes=hash_settings("{}"),
    )


def of_task(deployment, *, pulled=True):
    """Its version as a task shows it, which is without the service's setup."""
    return replace(version(deployment, pulled=pulled), setup="", setup_hashes="")


def target(deployment):
    return EcsDeploymentRef(deployment, version(deployment).revision, 100.0 * int(deployment[-1]))


def _task(name, place, text):
    text, _, second = text.partition("@")
    deployment, _, condition = text.partition(":")
    arn, created = f"{name}/{deployment}/{place}", float(second or target(deployment).at)
    found = ListedTask(arn, version(deployment), arn, wanted=True, started=True, healthy=True)
    found = replace(found, created=created, **_CONDITIONS[condition])
    failure = TaskFailure(arn, "it exited", 1) if condition in ("failed", "unpulled") else None
    return replace(found, version=of_task(deployment, pulled=found.started), failure=failure)


def service(text, name="s0", *, desired=None, given_up=()):
    """``text``: each task, then ``>`` and the primary deployment. ``given_up``: by ECS."""
    listed, _, primary = (part.split() for part in text.partition(">"))
    tasks = tuple(_task(name, place, one) for place, one in enumerate(listed))
    primary = primary[0] if primary else tasks[0].version.deployment
    wanted = [(one.version.deployment, one.started) for one in tasks if one.wanted]
    deployments = [
        {
            "id": one,
            "status": "PRIMARY" if one == primary else "ACTIVE",
            "taskDefinition": version(one).revision,
            "runningCount": wanted.count((one, True)),
            "pendingCount": wanted.count((one, False)),
            "createdAt": datetime.fromtimestamp(target(one).at, UTC),
            **(
                {"rolloutState": "FAILED", "rolloutStateReason": "it broke"}
                if one in given_up
                else {}
            ),
        }
        for one in dict.fromkeys([*(task.version.deployment for task in tasks), primary])
    ]
    desired = len(wanted) if desired is None else desired
    described = {"serviceName": name, "desiredCount": desired, "deployments": deployments}
    return ServiceState(described, tasks, replace(of_task(primary, pulled=False), deployment=""))


def with_deployment(found, deployment, **keys):
    """The service with further keys in ECS's description of one deployment."""
    listed = found.described["deployments"]
    listed = [one | keys if one["id"] == deployment else one for one in listed]
    return replace(found, described={**found.described, "deployments": listed})


def services(text, **more):
    """``text``: the services, with ``|`` between them."""
    return tuple(service(one, f"s{n}", **more) for n, one in enumerate(text.split("|")))


def situation(text, now=1000.0, *, desired=None, given_up=(), **keys):
    return TransitionContext(services(text, desired=desired, given_up=given_up), now, **keys)


def each(kind, text):
    """Service → its version or target. ``-`` leaves a service out."""
    return {f"s{n}": kind(one) for n, one in enumerate(text.split()) if one != "-"}


def record(
    targets="new1",
    good="good0",
    *,
    target_versions="",
    rollback_deployments="",
    final=False,
    **fields,
):
    """A running deployment. ``final``: it is marked as irreversible."""
    versions = each(version, good)
    return DeploymentRecord(
        **{
            "id": "r-1",
            "metadata": DeploymentMetadata("1", 2, irreversible=final),
            "began": 1000.0,
            "before": {name: one.revision for name, one in versions.items()},
            "targets": each(target, targets),
            "versions": versions,
            "target_versions": each(version, target_versions),
            "rollback_deployments": each(target, rollback_deployments),
            **fields,
        }
    )


def follow(execution, revision="new", *, automatic=True):
    """The event of an execution that follows ECS."""
    arn = f"arn:aws:states:us-east-1:1:execution:deploy:{execution}"
    return Requested(
        arn, Request("rolling", follow=True), version(revision).revision, automatic=automatic
    )

"""Builds ECS services, versions and deployment records from short strings, called *sketches*.

``good0 new1:failed > new1 | good0`` describes two services. Service s0 has a running task of the
ECS deployment ``good0`` and a crashed task of ``new1``, which is its primary deployment. Service s1
has one task of ``good0``.

- An ECS deployment's ID is a version name from ``_VERSIONS`` and a digit. The deployment was
  created at 100 times that digit, in epoch seconds. So ``good2`` redeploys the good version at
  second 200.
- A task is written as its deployment's ID. It can have a condition from ``_CONDITIONS`` and its own
  creation time: ``new1:failed@900``. Its ARN is ``service/deployment/position``, such as
  ``s0/new1/1``, so its task ID is its position in the service.
- ``>`` precedes the primary deployment, which defaults to that of the first task.
- ``|`` separates the services, which are named s0, s1 and so on.

``per_service`` and ``build_record`` take one deployment ID for each service instead, where ``-``
omits a service: ``- new1`` only has an entry for s1.
"""

from dataclasses import replace
from datetime import UTC, datetime

from quorumshift.domain.deployment.metadata import DeploymentMetadata
from quorumshift.domain.deployment.progress import TaskFailure
from quorumshift.domain.request.request import Request
from quorumshift_guard.model.events import Requested, TransitionContext
from quorumshift_guard.model.record import DeploymentRecord
from quorumshift_guard.model.service_settings import hash_settings
from quorumshift_guard.model.services import EcsDeploymentRef, ListedTask, ServiceState
from quorumshift_guard.model.versions import Image, Version, fingerprint

_VERSIONS = {
    # name: revision, tag, digest, settings
    "older": (0, 0, "older", "settings"),
    "good": (1, 1, "good", "settings"),
    "moved": (1, 1, "moved", "settings"),  # the good tag now points to another image
    "new": (2, 2, "new", "settings"),
    "newer": (2, 2, "newer", "settings"),
    "fix": (3, 3, "fix", "settings"),
    "copy": (4, 1, "good", "settings"),
    "pin": (5, 1, "good", "settings"),  # the guard's copy, pinned to the digest
    "repin": (6, 1, "good", "tuned"),  # the team's edited copy of "pin"
    "newpin": (7, 2, "new", "settings"),
    "tuned": (8, 1, "good", "tuned"),
}
"""``good`` ran before the deployment, ``new`` is being deployed, and ``fix`` is a later hotfix.
``newer`` is another image under the tag of ``new``. ``copy`` is an identical revision of ``good``,
and ``tuned`` only differs from ``good`` in its settings."""
_CONDITIONS = {
    "": {},
    "sick": {"healthy": False},
    "pending": {"started": False, "healthy": False},
    "stopping": {"wanted": False},
    "failed": {"wanted": False, "healthy": False},
    "unpulled": {"wanted": False, "started": False, "healthy": False},
}


def version(deployment, *, pulled=True):
    """Return a deployment's version. A tag's digest is only known once a task has ``pulled`` it."""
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
        setup_fingerprint=setup,
        setup_hashes=hash_settings("{}"),
    )


def build_task_version(deployment, *, pulled=True):
    """Return a deployment's version as a task reports it, without the service settings."""
    return replace(version(deployment, pulled=pulled), setup_fingerprint="", setup_hashes="")


def target(deployment):
    """Return the reference by which a record tracks an ECS deployment."""
    return EcsDeploymentRef(deployment, version(deployment).revision, 100.0 * int(deployment[-1]))


def _parse_task(service_name, position, sketch):
    sketch, _, second = sketch.partition("@")
    deployment, _, condition = sketch.partition(":")
    arn, created = f"{service_name}/{deployment}/{position}", float(second or target(deployment).at)
    task = ListedTask(arn, version(deployment), arn, wanted=True, started=True, healthy=True)
    task = replace(task, created=created, **_CONDITIONS[condition])
    failure = TaskFailure(arn, "it exited", 1) if condition in ("failed", "unpulled") else None
    return replace(
        task, version=build_task_version(deployment, pulled=task.started), failure=failure
    )


def service(text, name="s0", *, desired=None, given_up=()):
    """Parse the sketch of one service. ``given_up`` lists the deployments that ECS marked as
    failed."""
    listed, _, primary = (part.split() for part in text.partition(">"))
    tasks = tuple(_parse_task(name, place, word) for place, word in enumerate(listed))
    primary = primary[0] if primary else tasks[0].version.deployment
    wanted = [(task.version.deployment, task.started) for task in tasks if task.wanted]
    deployments = [
        {
            "id": deployment,
            "status": "PRIMARY" if deployment == primary else "ACTIVE",
            "taskDefinition": version(deployment).revision,
            "runningCount": wanted.count((deployment, True)),
            "pendingCount": wanted.count((deployment, False)),
            "createdAt": datetime.fromtimestamp(target(deployment).at, UTC),
            **(
                {"rolloutState": "FAILED", "rolloutStateReason": "it broke"}
                if deployment in given_up
                else {}
            ),
        }
        for deployment in dict.fromkeys([*(task.version.deployment for task in tasks), primary])
    ]
    desired = len(wanted) if desired is None else desired
    described = {"serviceName": name, "desiredCount": desired, "deployments": deployments}
    return ServiceState(
        described, tasks, replace(build_task_version(primary, pulled=False), deployment="")
    )


def with_deployment(original, deployment, **keys):
    """Return the service with extra keys in ECS's description of one deployment."""
    listed = original.described["deployments"]
    listed = [entry | keys if entry["id"] == deployment else entry for entry in listed]
    return replace(original, described={**original.described, "deployments": listed})


def services(text, **more):
    """Parse a sketch of one or more services."""
    return tuple(service(sketch, f"s{n}", **more) for n, sketch in enumerate(text.split("|")))


def build_transition_context(text, now=1000.0, *, desired=None, given_up=(), **keys):
    return TransitionContext(services(text, desired=desired, given_up=given_up), now, **keys)


def per_service(parse, text):
    """Map s0, s1 and so on to the ``version`` or ``target`` of each word. ``-`` omits a service."""
    return {
        f"s{n}": parse(deployment) for n, deployment in enumerate(text.split()) if deployment != "-"
    }


def build_record(
    targets="new1",
    good="good0",
    *,
    target_versions="",
    rollback_deployments="",
    final=False,
    **fields,
):
    """Return the record of deployment r-1, which is running unless ``fields`` has a status.

    ``targets`` are the ECS deployments that it tracks, ``good`` are those that it would roll back
    to, and ``final`` marks it as irreversible.
    """
    versions = per_service(version, good)
    return DeploymentRecord(
        **{
            "id": "r-1",
            "metadata": DeploymentMetadata("1", 2, irreversible=final),
            "began": 1000.0,
            "before": {name: good_version.revision for name, good_version in versions.items()},
            "targets": per_service(target, targets),
            "versions": versions,
            "target_versions": per_service(version, target_versions),
            "rollback_deployments": per_service(target, rollback_deployments),
            **fields,
        }
    )


def build_follow_event(execution, revision="new", *, automatic=True):
    """Return the first event of an execution that tracks a deployment started outside
    quorumshift."""
    arn = f"arn:aws:states:us-east-1:1:execution:deploy:{execution}"
    return Requested(
        arn, Request("rolling", follow=True), version(revision).revision, automatic=automatic
    )

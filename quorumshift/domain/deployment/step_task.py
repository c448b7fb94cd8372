"""Defines the one-off ECS task that runs a pre-deploy step's command, and interprets its result."""

import copy
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

TAG = "quorumshift:pre-deploy"
"""Marks a step's task. IAM lets the pipeline stop only tasks with this tag, so never a node."""
ECS_DELAY_SECONDS = 300
"""How long ECS may take to show a new task (API reference, ``RunTask``), or to stop one."""
_MAX_FAMILY_LENGTH = 255


@dataclass(frozen=True, slots=True)
class StepTask:
    """A step's task, as ECS describes it.

    ``status``: ECS's ``lastStatus``.
    ``is_stopping``: its desired status is ``STOPPED``. ``reason``: why it's stopping.
    ``exit_code``: the command's, once it has exited.
    """

    arn: str
    status: str
    is_stopping: bool = False
    stop_code: str = ""
    reason: str = ""
    exit_code: int | None = None

    @property
    def has_stopped(self) -> bool:
        """Whether the command is certainly not running any more."""
        return self.status == "STOPPED"


def describe_failure(task: StepTask) -> str:
    """Explain why a stopped task failed, or return an empty string if it succeeded.

    Exit code 0 isn't enough, because many programs also exit with 0 when they're interrupted.
    """
    if task.stop_code == "TaskFailedToStart":
        return f"could not start: {task.reason}"
    if task.stop_code != "EssentialContainerExited" or task.exit_code is None:
        return f"was stopped: {task.reason}"
    if task.exit_code != 0:
        return f"exited with code {task.exit_code} ({task.reason})"
    return ""


def format_stop_command(arn: str) -> str:
    """Return the AWS CLI command that stops a task."""
    _, _, _, region, _, resource = arn.split(":")
    _, cluster, task = resource.split("/")
    return f"aws ecs stop-task --region {region} --cluster {cluster} --task {task}"


def name_step_family(family: str) -> str:
    """Return the task definition family for a service's steps. It doesn't start with the service's
    family, so that no tool that filters by prefix mistakes it for a newer revision."""
    return f"pre-deploy-{family}"[:_MAX_FAMILY_LENGTH]


def build_step_definition(
    revision: Mapping[str, Any],
    container: str,
    command: Sequence[str],
    raft_ports: Collection[int],
) -> dict[str, Any]:
    """Return a copy of a task definition that runs ``command`` in ``container`` instead of a node.

    It keeps only the sidecars that the container needs. Raises ``ValueError`` if one of those
    could join the cluster.
    """
    definition = copy.deepcopy(dict(revision))
    family = definition["family"] = name_step_family(revision["family"])
    containers = {entry["name"]: entry for entry in definition["containerDefinitions"]}
    needed = _find_needed_containers(containers, container)
    definition["containerDefinitions"] = [containers[name] for name in needed]
    _replace_server_with_command(containers[container], command, family)
    for name in needed[1:]:
        _prepare_sidecar(containers[name], raft_ports)
    if definition.get("proxyConfiguration", {}).get("containerName") not in needed:
        definition.pop("proxyConfiguration", None)
    for volume in definition.get("volumes", ()):
        volume.pop("configuredAtLaunch", None)  # a node's EBS volume becomes an empty directory
    return definition


def _find_needed_containers(containers: Mapping[str, Any], main: str) -> list[str]:
    """Return ``main``, followed by the containers that it needs, directly or indirectly."""
    needed = [main]
    for name in needed:
        container = containers[name]
        others = [dependency["containerName"] for dependency in container.get("dependsOn", ())]
        others += [volume["sourceContainer"] for volume in container.get("volumesFrom", ())]
        if container.get("logConfiguration", {}).get("logDriver") == "awsfirelens":
            others += [
                other for other in containers if "firelensConfiguration" in containers[other]
            ]
        needed.extend(other for other in dict.fromkeys(others) if other not in needed)
    return needed


def _replace_server_with_command(
    container: dict[str, Any], command: Sequence[str], family: str
) -> None:
    """Edit the server's container in place, so that it runs ``command`` once and maps no ports."""
    program, *arguments = command
    container.update(entryPoint=[program], command=arguments, essential=True, portMappings=[])
    container.pop("healthCheck", None)
    container.pop("restartPolicy", None)  # it would run the command a second time
    logging = container.get("logConfiguration", {})
    if logging.get("logDriver") == "awslogs":
        # `logs` then doesn't mistake the task for a node that ECS has forgotten.
        logging.setdefault("options", {})["awslogs-stream-prefix"] = family


def _prepare_sidecar(sidecar: dict[str, Any], raft_ports: Collection[int]) -> None:
    """Make a sidecar non-essential. Raises ``ValueError`` if it listens on a Raft port."""
    for mapping in sidecar.get("portMappings", ()):
        if (port := mapping.get("containerPort")) in raft_ports:
            raise ValueError(
                f"its container depends on {sidecar['name']}, which listens on Raft port {port} "
                "and could join the cluster. Remove that dependency, or use a function step"
            )
    # If an essential sidecar exited, ECS would interrupt the command, and report that in the same
    # way as the command's own exit.
    sidecar["essential"] = False

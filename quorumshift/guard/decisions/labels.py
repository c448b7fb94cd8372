"""Says what each node is called and runs, how far its replacement is, and what ECS says of it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.naming import (
    replace_addresses_with_names,
    services_of_absent,
    short_ids,
    stable_names,
)
from quorumshift.domain.deployment.poll import DeploymentAssessment
from quorumshift.domain.deployment.progress import DeploymentStage, StageStatus
from quorumshift.domain.text import and_list
from quorumshift.guard.model.observation import Observation
from quorumshift.guard.model.poll_state import Label, PollState
from quorumshift.guard.model.record import DeploymentRecord

_OBSTACLES = ("unable to", "failed", "unhealthy", "could not")
"""Words of the events with which ECS says why a service lacks a task."""
_OUR_LOCK = "under protection"
_IN_OTHERS_WORDS = ("AlarmRang", "CheckFailed")


def labels_of(observation: Observation, before: Mapping[str, Label]) -> dict[str, Label]:
    """Return the label of each node by its address, and of each failed task by its ARN.
    ``before``: those of the last poll. A member whose task has ended keeps its label."""
    of_task = _labels_of_tasks(observation)
    nodes = observation.nodes
    homes = {
        task: task_label.name
        for task, task_label in of_task.items()
        if task_label.name != task_label.task
    }
    names = stable_names({node.address: node.task for node in nodes}, homes)
    ran = {task.address: task.arn for task in observation.all_tasks if task.address}
    labels = {}
    for node in nodes:
        if label := of_task.get(str(node.task)):
            labels[node.address] = replace(label, name=names[node.address])
        elif label := before.get(node.address) or of_task.get(ran.get(node.address, "")):
            labels[node.address] = label
    failed = (task.arn for task in observation.all_tasks if task.failure)
    return (
        labels | _labels_of_absent(observation, labels) | {task: of_task[task] for task in failed}
    )


def names_of(labels: Mapping[str, Label]) -> dict[str, str]:
    """Return only the names."""
    return {key: label.name for key, label in labels.items()}


def _labels_of_tasks(observation: Observation) -> dict[str, Label]:
    """Return the label of each task, by its ARN."""
    ids = short_ids({task.arn for task in observation.all_tasks})
    suspects = observation.record.suspects if observation.record else ()
    own = {
        service.name
        for service in observation.tasks
        if service.desired <= 1 < len(observation.tasks)
    }
    return {
        task.arn: Label(
            name=service.name if service.name in own else ids[task.arn],
            task=ids[task.arn],
            revision=arn_suffix(task.version.revision),
            new=task.version.deployment in suspects,
        )
        for service in observation.services
        for task in service.tasks
    }


def _labels_of_absent(observation: Observation, labels: Mapping[str, Label]) -> dict[str, Label]:
    """Return labels for the voters that have none, where their service can be inferred."""
    voters = observation.facts.observation.voters
    absent = [node.address for node in voters if node.address not in labels]
    voting = {labels[node.address].node for node in voters if node.address in labels}
    others = [service.name for service in observation.services if service.name not in voting]
    homes = services_of_absent(absent, others) if len(observation.services) > 1 else {}
    return {member: Label(service) for member, service in homes.items()}


def blamed(poll: PollState) -> list[str]:
    """Return the nodes whose new tasks have stopped, or have been unhealthy."""
    tasks = {*poll.memory.unhealthy_periods, *poll.memory.missed}
    unwell = (
        node.address for node in (poll.cluster.nodes if poll.cluster else ()) if node.task in tasks
    )
    keys = (*(failure.task for failure in poll.failures), *unwell)
    return [*dict.fromkeys(poll.labels[key].node for key in keys if key in poll.labels)]


def stages(
    observation: Observation, record: DeploymentRecord, poll: PollState, baking: str
) -> tuple[DeploymentStage, ...]:
    """Return a stage for each node, in the order of their turns. ``baking``: that task, if any."""
    of_task = _labels_of_tasks(observation)
    per_node = len(observation.tasks) > 1 and all(
        service.desired <= 1 for service in observation.tasks
    )
    targets = observation.tasks_in(record.targets)

    def name(task: str) -> str:
        return of_task[task].name if task in of_task else short_ids({task})[task]

    done = [*dict.fromkeys(name(task) for task in poll.memory.checked if task != baking)]
    shown = [service for service in targets if service.name in poll.memory.targets]
    begun = [service.name for service in shown if not service.outdated] if per_node else []
    begun += sorted(name(task) for service in shown for task in service.current)
    failed = blamed(poll) if poll.memory.fault else []
    head = [*dict.fromkeys((*done, *(failed if per_node else failed[-1:]), *begun))]
    due = [
        poll.labels[due_node.address].node
        for due_node in poll.due
        if due_node.address in poll.labels
    ]
    rest = [*dict.fromkeys((*due, *(service.name for service in targets if per_node)))]
    rest = [node for node in rest if node not in head]
    total = sum(service.desired for service in targets)
    names = [*head, *rest[max(0, len(head) + len(rest) - total) :]][: max(total, len(done))]
    next_node = next((node for node in names if node not in done), None)

    def status(node: str) -> StageStatus:
        if node in (failed or ([next_node] if poll.memory.fault and next_node in head else [])):
            return StageStatus.FAILED
        if node in done:
            return StageStatus.DONE
        return (
            StageStatus.RUNNING
            if node == next_node and not poll.memory.fault
            else StageStatus.PENDING
        )

    named_stages = [DeploymentStage(node, status(node)) for node in names]
    return (
        *named_stages,
        *[DeploymentStage("a new node", StageStatus.PENDING)] * (total - len(named_stages)),
    )


def in_names(poll: PollState, observation: Observation) -> PollState:
    """Return a poll whose sentences name the nodes, with ECS's reason for a wait."""
    of_task = _labels_of_tasks(
        observation
    )  # a declared node that is stopping is no node, and has no label
    ran = {task.address: of_task[task.arn] for task in observation.all_tasks}
    names = names_of(ran | dict(poll.labels))

    def naming(assessment: DeploymentAssessment) -> DeploymentAssessment:
        if assessment.error in _IN_OTHERS_WORDS or not assessment.cause:
            return assessment
        cause = replace_addresses_with_names(assessment.cause, names)
        nodes = blamed(poll) if len(observation.services) > 1 else []
        if assessment.error == "TasksDoNotStart" and nodes and nodes[0] not in cause:
            cause = f"{and_list(nodes)}: {cause}"
        return replace(assessment, cause=cause)

    fault = poll.memory.fault
    obstacle = _obstacle(observation)
    waits_for = replace_addresses_with_names(poll.waits_for, names)
    return replace(
        poll,
        waits_for=f"{waits_for} ECS event: {obstacle}".lstrip()
        if obstacle not in waits_for
        else waits_for,
        health=replace_addresses_with_names(poll.health, names),
        advice=replace_addresses_with_names(poll.advice, names),
        if_held=replace_addresses_with_names(poll.if_held, names),
        blamed=tuple(blamed(poll)) if fault and len(observation.services) > 1 else (),
        assessment=poll.assessment and naming(poll.assessment),
        memory=replace(poll.memory, fault=fault and naming(fault)),
    )


def _obstacle(observation: Observation) -> str:
    """Return the newest event of a service that lacks a task, if it says why; else empty."""
    for service, tasks in zip(observation.services, observation.tasks, strict=True):
        lacks = not tasks.current and (tasks.surges or len(tasks.tasks) < tasks.desired)
        if lacks and service.events:
            event = service.events[0]
            text = str(event["message"])
            is_recent = event["createdAt"].timestamp() >= service.primary.at
            if is_recent and _OUR_LOCK not in text and any(words in text for words in _OBSTACLES):
                return text
    return ""

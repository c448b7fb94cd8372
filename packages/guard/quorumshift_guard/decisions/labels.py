"""Builds the display details of each node: its name, revision, replacement status and ECS
events."""

from collections.abc import Mapping
from dataclasses import replace

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.naming import (
    build_node_names,
    match_absent_members_to_services,
    replace_addresses_with_names,
    shorten_task_ids,
)
from quorumshift.domain.deployment.poll import DeploymentAssessment
from quorumshift.domain.deployment.progress import DeploymentStage, StageStatus
from quorumshift.domain.text import and_list
from quorumshift_guard.model.observation import Observation
from quorumshift_guard.model.poll_state import Label, PollState
from quorumshift_guard.model.record import DeploymentRecord

_FAILURE_PHRASES = ("unable to", "failed", "unhealthy", "could not")
"""Phrases in the ECS events that explain why a service is missing a task."""
_LOCK_PHRASE = "under protection"
_ERRORS_WITH_QUOTED_TEXT = ("AlarmRang", "CheckFailed")


def build_labels(observation: Observation, before: Mapping[str, Label]) -> dict[str, Label]:
    """Return the label of each node by address, and of each failed task by ARN. A member whose task
    has ended keeps its label from ``before``, the last poll's labels."""
    labels_by_task = _label_tasks(observation)
    nodes = observation.nodes
    service_by_task = {
        task: task_label.name
        for task, task_label in labels_by_task.items()
        # Only the tasks that are named after their service.
        if task_label.name != task_label.task
    }
    names = build_node_names({node.address: node.task for node in nodes}, service_by_task)
    task_by_address = {task.address: task.arn for task in observation.all_tasks if task.address}
    labels = {}
    for node in nodes:
        if label := labels_by_task.get(str(node.task)):
            labels[node.address] = replace(label, name=names[node.address])
        elif label := before.get(node.address) or labels_by_task.get(
            task_by_address.get(node.address, "")
        ):
            labels[node.address] = label
    failed = (task.arn for task in observation.all_tasks if task.failure)
    return (
        labels
        | _label_absent_voters(observation, labels)
        | {task: labels_by_task[task] for task in failed}
    )


def names_of(labels: Mapping[str, Label]) -> dict[str, str]:
    return {key: label.name for key, label in labels.items()}


def _label_tasks(observation: Observation) -> dict[str, Label]:
    """Return the label of each task, by its ARN."""
    ids = shorten_task_ids({task.arn for task in observation.all_tasks})
    suspects = observation.record.suspect_deployment_ids if observation.record else ()
    single_node_services = {
        service.name
        for service in observation.tasks
        if service.desired <= 1 and len(observation.tasks) > 1
    }
    return {
        task.arn: Label(
            name=service.name if service.name in single_node_services else ids[task.arn],
            task=ids[task.arn],
            revision=arn_suffix(task.version.revision),
            new=task.version.deployment in suspects,
        )
        for service in observation.services
        for task in service.tasks
    }


def _label_absent_voters(observation: Observation, labels: Mapping[str, Label]) -> dict[str, Label]:
    """Return labels for the voters that have none, where their service can be inferred."""
    voters = observation.analysis.observation.voters
    absent = [node.address for node in voters if node.address not in labels]
    voting = {labels[node.address].node for node in voters if node.address in labels}
    services_without_voter = [
        service.name for service in observation.services if service.name not in voting
    ]
    service_by_member = (
        match_absent_members_to_services(absent, services_without_voter)
        if len(observation.services) > 1
        else {}
    )
    return {member: Label(service) for member, service in service_by_member.items()}


def list_failed_nodes(poll: PollState) -> list[str]:
    """Return the nodes whose new tasks have stopped, or have been unhealthy."""
    tasks = {*poll.history.unhealthy_periods, *poll.history.missed}
    unhealthy = (
        node.address for node in (poll.cluster.nodes if poll.cluster else ()) if node.task in tasks
    )
    keys = (*(failure.task for failure in poll.failures), *unhealthy)
    return [*dict.fromkeys(poll.labels[key].node for key in keys if key in poll.labels)]


def build_stages(
    observation: Observation, record: DeploymentRecord, poll: PollState, baking: str
) -> tuple[DeploymentStage, ...]:
    """Return a progress stage for each node: finished nodes, then failed and started ones, then
    those still to come. Placeholders fill the list up to the desired count. ``baking`` is the
    baking task's ARN, if any."""
    labels_by_task = _label_tasks(observation)
    has_service_per_node = len(observation.tasks) > 1 and all(
        service.desired <= 1 for service in observation.tasks
    )
    targets = observation.tasks_in(record.targets)

    def name(task: str) -> str:
        return (
            labels_by_task[task].name if task in labels_by_task else shorten_task_ids({task})[task]
        )

    done = [*dict.fromkeys(name(task) for task in poll.history.checked if task != baking)]
    visible_services = [service for service in targets if service.name in poll.history.targets]
    begun = (
        [service.name for service in visible_services if not service.outdated]
        if has_service_per_node
        else []
    )
    begun += sorted(name(task) for service in visible_services for task in service.current)
    failed = list_failed_nodes(poll) if poll.history.fault else []
    reached = [*dict.fromkeys((*done, *(failed if has_service_per_node else failed[-1:]), *begun))]
    due = [
        poll.labels[due_node.address].node
        for due_node in poll.due
        if due_node.address in poll.labels
    ]
    upcoming = [
        *dict.fromkeys((*due, *(service.name for service in targets if has_service_per_node)))
    ]
    upcoming = [node for node in upcoming if node not in reached]
    total = sum(service.desired for service in targets)
    # New tasks stand for the first old ones, so don't list a node twice.
    excess = max(0, len(reached) + len(upcoming) - total)
    names = [*reached, *upcoming[excess:]][: max(total, len(done))]
    next_node = next((node for node in names if node not in done), None)

    def status(node: str) -> StageStatus:
        is_interrupted = poll.history.fault and node == next_node and node in reached
        if node in failed or (not failed and is_interrupted):
            return StageStatus.FAILED
        if node in done:
            return StageStatus.DONE
        return (
            StageStatus.RUNNING
            if node == next_node and not poll.history.fault
            else StageStatus.PENDING
        )

    named_stages = [DeploymentStage(node, status(node)) for node in names]
    return (
        *named_stages,
        *[DeploymentStage("a new node", StageStatus.PENDING)] * (total - len(named_stages)),
    )


def use_node_names(poll: PollState, observation: Observation) -> PollState:
    """Replace addresses with node names in the poll's messages, and add any ECS event that explains
    the wait."""
    # A stopping declared task isn't listed as a node, so the poll has no label for it.
    labels_by_task = _label_tasks(observation)
    labels_by_address = {task.address: labels_by_task[task.arn] for task in observation.all_tasks}
    names = names_of(labels_by_address | dict(poll.labels))

    def naming(assessment: DeploymentAssessment) -> DeploymentAssessment:
        if assessment.error in _ERRORS_WITH_QUOTED_TEXT or not assessment.cause:
            return assessment
        cause = replace_addresses_with_names(assessment.cause, names)
        nodes = list_failed_nodes(poll) if len(observation.services) > 1 else []
        if assessment.error == "TasksDoNotStart" and nodes and nodes[0] not in cause:
            cause = f"{and_list(nodes)}: {cause}"
        return replace(assessment, cause=cause)

    fault = poll.history.fault
    obstacle = _find_blocking_event(observation)
    waits_for = replace_addresses_with_names(poll.waits_for, names)
    if obstacle not in waits_for:
        waits_for = f"{waits_for} ECS event: {obstacle}".lstrip()
    return replace(
        poll,
        waits_for=waits_for,
        health=replace_addresses_with_names(poll.health, names),
        advice=replace_addresses_with_names(poll.advice, names),
        if_held=replace_addresses_with_names(poll.if_held, names),
        blamed=tuple(list_failed_nodes(poll)) if fault and len(observation.services) > 1 else (),
        assessment=poll.assessment and naming(poll.assessment),
        history=replace(poll.history, fault=fault and naming(fault)),
    )


def _find_blocking_event(observation: Observation) -> str:
    """Return a service's newest ECS event if it explains a missing task, or an empty string. Events
    about task protection are ignored, because the guard's own locks cause them."""
    for service, tasks in zip(observation.services, observation.tasks, strict=True):
        is_missing_task = not tasks.current and (tasks.surges or len(tasks.tasks) < tasks.desired)
        if is_missing_task and service.events:
            event = service.events[0]
            text = str(event["message"])
            is_recent = event["createdAt"].timestamp() >= service.primary.at
            if (
                is_recent
                and _LOCK_PHRASE not in text
                and any(phrase in text for phrase in _FAILURE_PHRASES)
            ):
                return text
    return ""

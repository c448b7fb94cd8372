"""Finds the open or held deployment in an observation, and the tasks that it affects."""

from collections.abc import Collection

from quorumshift.domain.deployment.progress import EndedBy
from quorumshift_guard.model.observation import Observation
from quorumshift_guard.model.record import DeploymentRecord
from quorumshift_guard.model.services import ServiceTasks


def find_held_record(observation: Observation) -> DeploymentRecord | None:
    """Return the held deployment, unless its version has become the good one meanwhile."""
    record = observation.record
    services = observation.services
    unproven = (
        record
        and record.is_still_held(services)
        and observation.state.find_deployments_to_follow(services)
    )
    # ``held_record`` only covers a deployment that is held before it has reached every node.
    return record if unproven else observation.held_record


def find_open_or_held_record(observation: Observation) -> DeploymentRecord | None:
    if observation.record and observation.record.is_open:
        return observation.record
    return find_held_record(observation)


def list_services_under_evaluation(observation: Observation) -> Collection[str]:
    """Return the names of the services whose new version the guard is evaluating."""
    record = observation.record
    return record.find_targets_to_assess(observation.services) if record else ()


def classify_tasks(observation: Observation) -> tuple[ServiceTasks, ...]:
    """Return each service's tasks, annotated with which are unproven or replaceable. A deployment
    that's held only by its deadline or a freeze isn't treated as bad."""
    record = find_open_or_held_record(observation)
    if record and (record.is_open or record.ended_by is not EndedBy.NOTHING):
        return record.annotate_tasks(observation.tasks, observation.services)
    return observation.tasks

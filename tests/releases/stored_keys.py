"""Lists the JSON keys and enum values of every type that quorumshift stores or prints.

After you add a key, run ``python -m tests.releases.stored_keys`` to update ``stored_keys.txt``.
A type is listed under the first JSON path that leads to it, so renaming a class changes nothing.
"""

import dataclasses
import enum
import typing
from pathlib import Path

from quorumshift.adapters.access import NodeCredentials
from quorumshift.cli.documents import DOCUMENTS
from quorumshift.cli.json_schema import build_schema
from quorumshift.config.checks import OwnCheck
from quorumshift.domain.cluster.launchers import Launcher
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.deployment.existing_service import ExistingService
from quorumshift.domain.deployment.ownership import Owner
from quorumshift.domain.deployment.poll import DeploymentObservation
from quorumshift.domain.execution_state import DeployState, HandoverState
from quorumshift.domain.handover.memory import Iteration, StepResult
from quorumshift.domain.maintenance.notices import Retirement
from quorumshift.domain.messages.outcome import Outcome
from quorumshift.domain.reconciler.bootstrap import BootstrapRecord
from quorumshift.domain.request.request import Request
from quorumshift.domain.serialization import key_of, stored_fields
from quorumshift.domain.snapshots.occasions import CompletedRestore, RestoreChoice
from quorumshift.ports.deployments import StartedDeployment
from quorumshift.report.read.execution import ExecutionData
from quorumshift.servers.http.hold import Note
from quorumshift.updates.model import HealthCheck
from quorumshift.usecases.deployment.make_room import Preemption
from quorumshift.usecases.deployment.poll_deployment import RollbackStatus
from quorumshift.usecases.repairs.periodic import PeriodicResult
from quorumshift_guard.aws.store import _JOURNALS
from quorumshift_guard.cli.waiting import Baseline
from quorumshift_guard.model.alerts import LoggedAlerts
from quorumshift_guard.model.journals import Journal
from quorumshift_guard.model.poll_state import PollState, RepairLoopState
from quorumshift_guard.model.state import GuardState
from quorumshift_guard.report.execution import GuardPoll
from quorumshift_rehearsal.result import Result

COMMITTED_LIST = Path(__file__).with_suffix(".txt")
COMMAND_OUTPUT = {**DOCUMENTS, "rehearse": Result}
ROOT_TYPES = {
    "table/state": GuardState,
    "table/owner": Owner,
    "table/bootstrap": BootstrapRecord,
    "table/notices": Retirement,
    "table/journals": Journal,
    **{f"table/{journal}": value_type for journal, (value_type, *_) in _JOURNALS.items()},
    "table/restores": RestoreChoice,
    "log/actions": LoggedAlerts,
    "node/hold": Note,
    "deploy": DeployState,
    "deploy/request": Request,
    "deploy/room": Preemption,
    "deploy/deployment": StartedDeployment,
    "deploy/observation": DeploymentObservation,
    "deploy/rollback": RollbackStatus,
    "deploy/outcome": Outcome,
    "handover": HandoverState,
    "handover/observation": ClusterState,
    "handover/plan": Iteration,
    "handover/act": StepResult,
    "guard/observation": PollState,
    "guard/repair": RepairLoopState,
    "lambda/keep": PeriodicResult,
    "lambda/health-check": HealthCheck,
    "lambda/launchers": Launcher,
    "settings/checks": OwnCheck,
    "settings/policy": Policy,
    "settings/existing": ExistingService,
    "secret/credentials": NodeCredentials,
    "action/baseline": Baseline,
    **{f"output/{command}": document for command, document in COMMAND_OUTPUT.items()},
    "table/restored": CompletedRestore,
    "screens/deploy": ExecutionData,
    "screens/guard": GuardPoll,
}


def get_key_types(stored_type):
    """Return the type of each JSON key of a dataclass, including those of its inline fields."""
    hints, key_types = typing.get_type_hints(stored_type), {}
    for field in stored_fields(stored_type):
        hint = hints[field.name]
        if field.metadata.get("inline"):
            key_types |= get_key_types(next(iter(typing.get_args(hint)), hint))  # maybe `X | None`
        else:
            key_types[key_of(field)] = hint
    return key_types


def describe_types(roots):
    """Return a line with the keys or values of each type that ``roots`` lead to, by type."""
    lines = {}

    def visit(path, hint):
        if not isinstance(hint, type):
            for argument in typing.get_args(hint):
                visit(path, argument)
        elif issubclass(hint, enum.Enum):
            lines.setdefault(hint, f"{path} = {' | '.join(str(item.value) for item in hint)}")
        elif hint not in lines and dataclasses.is_dataclass(hint):
            key_types = get_key_types(hint)
            lines[hint] = f"{path}: {' '.join(key_types)}"
            for key, key_type in key_types.items():
                visit(f"{path}.{key}", key_type)

    for path, root in roots.items():
        visit(path, root)
    return lines


def build_list():
    """Return the types' lines, followed by the type names that ``quorumshift schema`` prints."""
    lines = list(describe_types(ROOT_TYPES).values())
    for command, document in COMMAND_OUTPUT.items():
        lines.append(" ".join([f"schema/{command}:", *build_schema(command, document)["$defs"]]))
    return lines


if __name__ == "__main__":
    COMMITTED_LIST.write_text("\n".join(build_list()) + "\n")

"""Works out what to deploy from the event that started the run, for the ``from-event`` input.

A push deploys its commit, and a manual run does what its form says. The result is a set of the
action's other inputs, which ``request.py`` then validates as usual.
"""

import json
from collections.abc import Mapping
from pathlib import Path

from quorumshift.cli.action.configuration import DEFAULT_FILE
from quorumshift.cli.action.request import BadInput, read_flag
from quorumshift.config.folders import find_task_definition
from quorumshift.domain.request.request import PREVIOUS

DEPLOY, DEPLOY_COMMIT, ROLLBACK = "deploy", "deploy-commit", "rollback"
FORM_FIELDS = (
    "task-definition",
    "every-node",
    "image",
    "description",
    "deployment-config",
    "ignore-firing-alarms",
    "allow-degraded",
    "accept-data-loss",
    "skip-pre-deploy",
)
"""The fields of a manual run's form that set the input with the same name."""


def apply_event(environment: Mapping[str, str]) -> Mapping[str, str]:
    """Return the environment, with the inputs that the event sets. Raises ``BadInput``."""
    if not read_flag(environment, "from-event"):
        return environment

    def read_input(name: str) -> str:
        return environment.get(_to_variable(name), "").strip()

    for name in ("image", "source", "commit", "wait"):
        if read_input(name):
            raise BadInput(f"from-event: cannot be combined with {name}; remove one of them")
    event = json.loads(Path(environment["GITHUB_EVENT_PATH"]).read_bytes())
    is_manual = environment.get("GITHUB_EVENT_NAME") == "workflow_dispatch"
    form = (event.get("inputs") or {}) if is_manual else {"action": DEPLOY_COMMIT}
    action = form.get("action") or DEPLOY
    if action not in (DEPLOY, DEPLOY_COMMIT, ROLLBACK):
        raise BadInput(f"action: {action!r} is not {DEPLOY}, {DEPLOY_COMMIT} or {ROLLBACK}")
    if action != DEPLOY and (form.get("task-definition") or form.get("image")):
        raise BadInput(
            f"{action} takes no task definition or image. Leave both empty, or choose {DEPLOY}"
        )

    config = read_input("config") or (DEFAULT_FILE if Path(DEFAULT_FILE).exists() else "")
    inputs = {
        "config": config,
        "description": read_input("description")
        or (event.get("head_commit") or {}).get("message", ""),
        # In the workflow file, these two only describe how to deploy a commit.
        "task-definition": PREVIOUS if action == ROLLBACK else "",
        "pinned-image": "",
    }
    if action == DEPLOY_COMMIT:
        is_pinned = read_flag(environment, "pinned-image")
        default = find_task_definition(Path(config or DEFAULT_FILE))
        if read_input("task-definition") or default.exists() or is_pinned:
            inputs["task-definition"] = read_input("task-definition") or default.as_posix()
            inputs["every-node"] = read_input("every-node") or "true"
        if is_pinned:
            inputs["pinned-image"] = "true"
        else:
            inputs["commit"] = f"{environment['GITHUB_REPOSITORY']}@{environment['GITHUB_SHA']}"
    for name in FORM_FIELDS:
        value = form.get(name)
        if value and value != "false":  # a checkbox is a Boolean or its text
            inputs[name] = "true" if value is True else str(value)
    return {**environment, **{_to_variable(name): value for name, value in inputs.items()}}


def _to_variable(name: str) -> str:
    return f"QUORUMSHIFT_{name.upper().replace('-', '_')}"

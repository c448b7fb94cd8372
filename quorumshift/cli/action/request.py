"""Reads the GitHub action's inputs: the state machine, the request, and the execution's name."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from quorumshift.cli.action.images import fill_images, warn_of_unchanged_image
from quorumshift.cli.definition_file import (
    is_file_path,
    read_definition,
    warn_of_unexpanded_variables,
)
from quorumshift.config.reading import load_for_comparison
from quorumshift.domain.errors import InvalidConfiguration, InvalidRequest
from quorumshift.domain.messages.console import link_to_execution
from quorumshift.domain.request.request import WHEN_BUSY, to_description
from quorumshift.files import BadFile

_MACHINE = re.compile(r"arn:aws[a-z-]*:states:[a-z0-9-]+:\d{12}:stateMachine:[\w-]{1,80}", re.ASCII)
_SOURCE = re.compile(r"(?P<repository>[^@\s]+)@(?P<commit>[0-9a-f]{7,40})")
LONGEST_NAME = 80
BEFORE, AFTER = "before", "after"
SUCCESS = "success"
_OUTCOMES = (SUCCESS, "failure", "cancelled", "skipped")
"""The values of ``steps.<id>.outcome``."""


class BadInput(Exception):
    """An input of the action, or a combination of inputs, is invalid."""


@dataclass(frozen=True, slots=True)
class Asked:
    """The action's inputs.

    ``machine``: the state machine's ARN.
    ``name``, ``input``: the execution's name and JSON input.
    ``console``: a link; empty if the partition's console is unknown.
    ``definition``: a task definition from a file, which must be registered first.
    ``wait``: on which side of another step's deployment this one is; empty: it deploys itself.
    ``outcome``: how that other step has ended.
    ``warnings``: likely mistakes in the task definition file.
    ``config``: the path of the service's configuration file, or empty.
    """

    machine: str
    name: str
    input: str
    console: str
    definition: dict[str, Any] | None = None
    wait: str = ""
    outcome: str = ""
    skip_queue: bool = False
    warnings: tuple[str, ...] = ()
    config: str = ""

    def naming(self, revision: str) -> Asked:
        """Return the inputs with their task definition file replaced by its registered revision."""
        request = json.loads(self.input) | {"taskDefinition": revision}
        return replace(self, input=json.dumps(request, sort_keys=True), definition=None)

    @property
    def names_nothing(self) -> bool:
        """Whether no input says what to deploy."""
        targets = ("image", "source", "taskDefinition", "applySettings")
        return json.loads(self.input).keys().isdisjoint(targets)

    @property
    def execution(self) -> str:
        """The execution's ARN, which is known before it is started."""
        return self.machine.replace(":stateMachine:", ":execution:", 1) + f":{self.name}"

    @property
    def observer(self) -> str:
        """The name of the service's function ``Observe``."""
        return self.machine.rpartition(":")[2].removesuffix("-deploy") + "-observe"

    @property
    def handovers(self) -> str:
        """The prefix of the ARNs of the service's ``handover`` executions."""
        machine = self.machine.removesuffix("-deploy") + "-handover"
        return machine.replace(":stateMachine:", ":execution:", 1)


def asked(environment: Mapping[str, str]) -> Asked:
    """Read the inputs from the environment. Raises ``BadInput``.

    The name is that of the job's first execution. ``rerun.py`` decides whether this step keeps it.
    """
    machine = environment.get("QUORUMSHIFT_STATE_MACHINE", "")
    if not _MACHINE.fullmatch(machine):
        raise BadInput(
            f"state-machine: {machine!r} is not a state machine ARN; use the Deploy output from "
            "the service's CloudFormation stack. If the input is empty, run "
            "`quorumshift install` and commit the workflow again"
        )
    name = _name(environment)
    request = _request({**environment, **_resolve_commit(environment)})
    wait = environment.get("QUORUMSHIFT_WAIT", "").strip()
    outcome = environment.get("QUORUMSHIFT_OUTCOME", "").strip()
    skip_queue = bool(read_flag(environment, "skip-queue"))
    if skip_queue and wait != BEFORE:
        raise BadInput("skip-queue: move this input to the step that has wait: before")
    config = environment.get("QUORUMSHIFT_CONFIG", "").strip()
    if wait and config:
        raise BadInput("wait: cannot be combined with deployment inputs; remove config")
    if wait or outcome:
        _check_waiting(wait, outcome, request)
        return Asked(machine, name, "{}", "", wait=wait, outcome=outcome, skip_queue=skip_queue)
    file = str(request.get("taskDefinition", ""))
    has_image = "image" in request or "source" in request
    is_pinned = read_flag(environment, "pinned-image")
    if is_pinned and (has_image or not file):
        raise BadInput("pinned-image: requires task-definition, without image or source")
    definition, warnings = None, []
    if is_file_path(file):
        try:
            definition = read_definition(file, environment)
            request |= fill_images(definition, file, request)
        except BadFile as error:
            raise BadInput(f"task-definition: {error}") from None
        except InvalidRequest as error:
            raise BadInput(str(error)) from None
        warnings += warn_of_unexpanded_variables(definition, file)
        if not (has_image or is_pinned):
            warnings += warn_of_unchanged_image(definition, file, environment)
    plain = Asked(machine, name, json.dumps(request, sort_keys=True), "", definition, config=config)
    return replace(plain, console=link_to_execution(plain.execution), warnings=tuple(warnings))


def _check_waiting(wait: str, outcome: str, request: Mapping[str, object]) -> None:
    if outcome and wait != AFTER:
        raise BadInput("the outcome input requires wait: after. Set that, or remove outcome")
    if wait not in (BEFORE, AFTER):
        raise BadInput(f"wait: {wait!r} is not valid; use {BEFORE} or {AFTER}")
    if wait == AFTER and outcome not in _OUTCOMES:
        raise BadInput(
            f"outcome: {outcome!r} is not valid; use ${{{{ steps.ID.outcome }}}}, where ID is the "
            "id of your deployment step"
        )
    if keys := sorted(request.keys() - {"initiator"}):
        inputs = re.sub("([A-Z])", r"-\1", ", ".join(keys)).lower()
        raise BadInput(f"wait: cannot be combined with deployment inputs; remove {inputs}")


def _resolve_commit(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the ``source`` or ``image`` input that the ``commit`` input stands for."""
    commit = environment.get("QUORUMSHIFT_COMMIT", "").strip()
    if not commit:
        return {}
    for name in ("image", "source", "wait"):
        if environment.get(f"QUORUMSHIFT_{name.upper()}", "").strip():
            raise BadInput(f"commit: cannot be combined with {name}; remove one of them")
    parts = _SOURCE.fullmatch(commit)
    if not parts:
        raise BadInput(f"commit: {commit!r} is not valid; use owner/name@<commit>")
    config = environment.get("QUORUMSHIFT_CONFIG", "").strip()
    try:
        has_build = config and load_for_comparison(Path(config)).build.repository
    except InvalidConfiguration as error:
        raise BadInput(f"config: {error}") from None
    return {"QUORUMSHIFT_SOURCE": commit} if has_build else {"QUORUMSHIFT_IMAGE": parts["commit"]}


def read_flag(environment: Mapping[str, str], name: str) -> bool | None:
    text = environment.get(f"QUORUMSHIFT_{name.upper().replace('-', '_')}", "").strip()
    if text not in ("", "true", "false"):
        raise BadInput(f"{name}: {text!r} is not valid; use true or false")
    return text == "true" if text else None


def _name(environment: Mapping[str, str]) -> str:
    run, job = environment.get("GITHUB_RUN_ID", ""), environment.get("GITHUB_JOB", "")
    if not run:
        raise BadInput("GITHUB_RUN_ID is not set; this action must run in a GitHub Actions job")
    return re.sub(r"[^A-Za-z0-9_-]", "-", f"github-{run}-{job}")[:LONGEST_NAME]


def _request(environment: Mapping[str, str]) -> dict[str, object]:
    given = {
        "taskDefinition": environment.get("QUORUMSHIFT_TASK_DEFINITION"),
        "image": environment.get("QUORUMSHIFT_IMAGE"),
        "description": to_description(environment.get("QUORUMSHIFT_DESCRIPTION", "")),
        "deploymentConfig": environment.get("QUORUMSHIFT_DEPLOYMENT_CONFIG"),
        "overrideFreeze": environment.get("QUORUMSHIFT_OVERRIDE_FREEZE"),
        "initiator": _initiator(environment),
    }
    request: dict[str, object] = {key: text.strip() for key, text in given.items() if text}
    if read_flag(environment, "apply-settings"):
        request["applySettings"] = True
    if read_flag(environment, "skip-pre-deploy"):
        request["skipPreDeploy"] = True
    if (irreversible := read_flag(environment, "irreversible")) is not None:
        request["irreversible"] = irreversible
    if read_flag(environment, "every-node"):
        request["everyNode"] = True
    if read_flag(environment, "ignore-firing-alarms"):
        request["ignoreFiringAlarms"] = True
    if read_flag(environment, "allow-degraded"):
        request["allowDegraded"] = True
    if read_flag(environment, "accept-data-loss"):
        request["acceptDataLoss"] = True
    if when_busy := environment.get("QUORUMSHIFT_WHEN_BUSY", "").strip():
        if when_busy not in WHEN_BUSY:
            raise BadInput(f"when-busy: {when_busy!r} is not valid; use fail, skip or replace")
        request["whenBusy"] = when_busy
    if source := environment.get("QUORUMSHIFT_SOURCE", "").strip():
        parts = _SOURCE.fullmatch(source)
        if not parts:
            raise BadInput(f"source: {source!r} is not valid; use owner/name@<commit>")
        request["source"] = parts.groupdict()
    return request


def _initiator(environment: Mapping[str, str]) -> str:
    server, repository = (
        environment.get(f"GITHUB_{key}", "") for key in ("SERVER_URL", "REPOSITORY")
    )
    run = f"{server}/{repository}/actions/runs/{environment['GITHUB_RUN_ID']}"
    return f"{environment.get('GITHUB_ACTOR', '')}, {run}"[:256].removeprefix(", ")

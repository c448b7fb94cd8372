"""The tools that wait for a deployment, each unmodified and with its own defaults."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from awsstage.core.world import ACCOUNT, REGION
from quorumshift.config import Configuration
from quorumshift.domain.deployment.appspec import Blueprint, app_spec
from quorumshift_rehearsal import ECS

OURS = "`quorumshift watch`"
PUBLIC_ACTION = "amazon-ecs-deploy-task-definition 2.6.3"
ACTION_FROM = "https://github.com/aws-actions/amazon-ecs-deploy-task-definition"
_COMMIT = "c465972ecbd160473f22e683363b422a5412a3de"
_PROGRAM = "action.js"
BIN = Path(sys.executable).parent


@dataclass(frozen=True, slots=True)
class Tool:
    """A program, and the variables that it needs. ``within``: after so many seconds it has polled
    again, and would have seen an end."""

    name: str
    command: tuple[str, ...]
    environment: Mapping[str, str] = field(default_factory=dict)
    within: float = 45.0


def fetch_action(source: str, folder: Path) -> str:
    """Put the public action into ``folder``, from a git repository. Returns why it cannot run;
    empty: it can."""
    if shutil.which("node") is None:
        return "Node.js is not installed"
    git = ("git", "--git-dir", str(folder / "action.git"))
    try:
        for words in (
            ("init", "--bare"),
            ("fetch", "--depth=1", source, _COMMIT),
            ("show", f"{_COMMIT}:dist/index.js"),
        ):
            said = subprocess.run([*git, *words], capture_output=True, check=True, timeout=30)
    except subprocess.SubprocessError:
        return "it could not be fetched; name a clone with `--action-from`"
    (folder / _PROGRAM).write_bytes(said.stdout)
    return ""


def our_action(configuration: Configuration, run: str) -> Tool:
    """It starts the deployment. Another copy with the same ``run`` follows that one."""
    machine = f"arn:aws:states:{REGION}:{ACCOUNT}:stateMachine:{configuration.names.deploy}"
    return Tool(
        "our GitHub action",
        (sys.executable, "-m", "quorumshift.cli.action"),
        {"QUORUMSHIFT_STATE_MACHINE": machine, "GITHUB_RUN_ID": run, "GITHUB_JOB": "peers"},
    )


def followers(configuration: Configuration, file: Path, deployment: str) -> list[Tool]:
    """All others that can follow a deployment of the service that ``file`` describes."""
    names, aws = configuration.names, str(BIN / "aws")
    stable = (aws, "ecs", "wait", "services-stable", "--cluster", names.cluster)
    found = [
        Tool(OURS, (str(BIN / "quorumshift"), "watch", "--config", str(file))),
        Tool("`aws ecs wait services-stable`", (*stable, "--services", names.service)),
    ]
    if configuration.deployment.engine == ECS:
        return found
    waits = (aws, "deploy", "wait", "deployment-successful", "--deployment-id", deployment)
    loop = (sys.executable, "-m", "benchmarks.peers.poll_loop", deployment)
    inputs = _inputs(configuration, file.parent)
    options = (f"--{name}={value}" for name, value in inputs.items())
    found += [
        Tool("`aws deploy wait deployment-successful`", waits),
        Tool("`aws ecs deploy`", (aws, "ecs", "deploy", *options)),
        *(Tool(f"a poll every {seconds} s", (*loop, seconds)) for seconds in ("10", "30")),
    ]
    if (program := file.parent / _PROGRAM).exists():
        inputs["wait-for-service-stability"] = "true"
        given = {f"INPUT_{name.upper()}": value for name, value in inputs.items()}
        found.append(Tool(PUBLIC_ACTION, ("node", str(program)), given, within=135.0))
    return found


def _inputs(configuration: Configuration, folder: Path) -> dict[str, str]:
    """For the tools that deploy. Their revisions are of another family, and never run."""
    names, service = configuration.names, configuration.service
    container = {"name": service.container, "image": "peer", "memory": 128}
    definition, spec = folder / "definition.json", folder / "appspec.json"
    definition.write_text(json.dumps({"family": "peer", "containerDefinitions": [container]}))
    blueprint = Blueprint(service.container, service.port, None, None, ())
    spec.write_text(json.dumps(app_spec("peer", blueprint, {})))
    return {
        "cluster": names.cluster,
        "service": names.service,
        "task-definition": str(definition),
        "codedeploy-appspec": str(spec),
        "codedeploy-application": names.application,
        "codedeploy-deployment-group": names.deployment_group,
    }

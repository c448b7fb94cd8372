"""Runs the GitHub action's ``wait`` steps against the simulated cluster."""

import io
import json
from itertools import pairwise
from pathlib import Path
from types import SimpleNamespace

from quorumshift.cli.action import aws_cli
from quorumshift.cli.action.request import asked
from quorumshift.report.render.github import JobLog
from quorumshift_guard.cli.action import wait
from tests.crash.machines import ARNS, DEPLOY

_PARAMETERS = {
    "--execution-arn": "executionArn",
    "--state-machine-arn": "stateMachineArn",
    "--status-filter": "statusFilter",
}


def build_action_environment(**action_inputs):
    action_inputs = {"state_machine": ARNS[DEPLOY], "every_seconds": "30", **action_inputs}
    return {"GITHUB_RUN_ID": "1"} | {
        f"QUORUMSHIFT_{key.upper()}": action_inputs[key] for key in action_inputs
    }


class ActionJob:
    """A GitHub Actions job whose AWS CLI calls go to the simulation. ``at`` is the ``Terminal``,
    and ``log`` is the last step's log."""

    def __init__(self, cli, monkeypatch):
        self.at = cli
        monkeypatch.setattr(aws_cli, "subprocess", SimpleNamespace(run=self._aws, DEVNULL=None))

    def _aws(self, words, **_):
        call = self.at.world.aws.operations[words[1]][words[2].replace("-", "_")]
        options = dict(pairwise(words))
        answer = {"StatusCode": 200}
        if words[1] == "lambda":
            event = Path(options["--payload"].removeprefix("fileb://")).read_bytes()
            Path(words[3]).write_bytes(call(options["--function-name"], event)["Payload"].read())
        else:
            answer = call(
                **{_PARAMETERS[key]: options[key] for key in options.keys() & _PARAMETERS}
            )
        return SimpleNamespace(returncode=0, stdout=json.dumps(answer, default=str))

    def step(self, **action_inputs):
        """Run the action, and return its exit code and its ``ending`` output."""
        outputs, log = self.at.folder / "outputs", io.StringIO()
        outputs.write_text("")
        variables = build_action_environment(**action_inputs) | {
            "RUNNER_TEMP": self.at.folder,
            "GITHUB_OUTPUT": outputs,
        }
        process = self.at.world.hub.spawn(lambda: wait(asked(variables), variables, JobLog(log)))
        self.at.until(lambda: process.over)
        if process.error:
            raise process.error
        self.log = log.getvalue()
        values = dict(line.split("=", 1) for line in outputs.read_text().splitlines())
        return process.value, values.get("ending")

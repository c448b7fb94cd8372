"""Stands in for GitHub: it receives a repository's pushes and ``gh`` commands, and runs its
deployment workflow against the simulated AWS.

It follows GitHub's "Workflow syntax" and "Events that trigger workflows", and can't fetch an action
from another repository.
"""

import itertools
import json
import os
import shlex
import subprocess

import yaml

from awsstage.iam.web_identity import make_github_token
from tests.rehearsal.action.action_runner import Runner

REPOSITORY = "acme/orders"
_GH = """
printf '%s\\n' "$@" > "$FOLDER/dispatch"
"""
"""Records ``gh workflow run``."""


class GitHub:
    def __init__(self, terminal, folder):
        self._folder = folder
        self.remote = folder / "orders.git"
        self._run_ids = itertools.count(1)
        folder.mkdir()
        terminal.add_program("gh", f"FOLDER={shlex.quote(str(folder))}{_GH}")
        terminal.variables["GIT_CONFIG_GLOBAL"] = os.devnull
        terminal.run(
            f"""git init --quiet --bare {self.remote}
            git init --quiet --initial-branch main
            git config user.name test && git config user.email test@example.com
            git remote add origin git@github.com:{REPOSITORY}.git
            git remote set-url --push origin {self.remote}"""
        )

    def _git(self, *arguments):
        command = ["git", "--git-dir", self.remote, *arguments]
        return subprocess.check_output(command, text=True).strip()

    def _read_workflow(self, branch, file):
        return yaml.safe_load(self._git("show", f"{branch}:.github/workflows/{file}"))

    def read_release_commit(self):
        return self._git("rev-parse", "release")

    def run_push(self, world, file="deploy-orders.yml"):
        """Run the workflow for the latest push to ``release``, and return the finished job."""
        workflow = self._read_workflow("release", file)
        assert "release" in workflow[True]["push"]["branches"]  # YAML reads `on` as true
        event = {"head_commit": {"message": self._git("log", "-1", "--format=%B", "release")}}
        return self._run(world, workflow, "release", "push", event)

    def run_dispatch(self, world):
        """Run the workflow as the latest ``gh workflow run`` asked. The workflow must be on the
        default branch, but the run uses the chosen branch's latest commit."""
        _, _, file, _, branch, *options = (self._folder / "dispatch").read_text().splitlines()
        assert "workflow_dispatch" in self._read_workflow("main", file)[True]
        workflow = self._read_workflow(branch, file)
        fields = workflow[True]["workflow_dispatch"]["inputs"]
        given = dict(option.split("=", 1) for option in options[1::2])
        assert all(v in fields[name].get("options", [v]) for name, v in given.items())
        # The event has a Boolean as a string.
        form = {name: "false" for name, field in fields.items() if field["type"] == "boolean"}
        form |= {name: field["default"] for name, field in fields.items() if "default" in field}
        return self._run(world, workflow, branch, "workflow_dispatch", {"inputs": form | given})

    def _run(self, world, workflow, branch, event_name, event):
        run_id = str(next(self._run_ids))
        (workspace := self._folder / f"run-{run_id}").mkdir()
        (event_file := self._folder / "event.json").write_text(json.dumps(event))
        job = workflow["jobs"]["deploy"]
        for step in job["steps"]:
            inputs = {name: _to_text(value) for name, value in step.get("with", {}).items()}
            if step["uses"].startswith("actions/checkout@"):
                assert inputs.keys() <= {"persist-credentials"}
                subprocess.run(["git", "clone", "-qb", branch, self.remote, workspace], check=True)
            elif step.get("id") == "deploy":
                break
        # A local action's path starts at the workspace, which is empty until the checkout.
        assert step["uses"].startswith("./")
        variables = {
            "GITHUB_EVENT_NAME": event_name,
            "GITHUB_EVENT_PATH": str(event_file),
            "GITHUB_REPOSITORY": REPOSITORY,
            "GITHUB_SHA": self._git("rev-parse", branch),
        }
        environment = job.get("environment", "")
        token = make_github_token(REPOSITORY, f"refs/heads/{branch}", environment=environment)
        credentials = world.client("sts").assume_role_with_web_identity(
            RoleArn=inputs["role-to-assume"], RoleSessionName="job", WebIdentityToken=token
        )["Credentials"]
        variables["AWS_ACCESS_KEY_ID"] = credentials["AccessKeyId"]
        runner = Runner(workspace, world, run_id=run_id, every_seconds=5, variables=variables)
        runner.action = workspace / step["uses"]
        runner.start(inputs["state-machine"], **inputs).wait(1200)
        print(runner.told, flush=True)
        return runner


def _to_text(value):
    return str(value).lower() if isinstance(value, bool) else value

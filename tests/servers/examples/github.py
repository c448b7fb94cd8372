"""Stands in for GitHub: it receives a repository's pushes and ``gh`` commands, and runs its
deployment workflow against the simulated AWS."""

import itertools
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

    def read_release_commit(self):
        command = ["git", "--git-dir", self.remote, "rev-parse", "release"]
        return subprocess.check_output(command, text=True).strip()

    def run_push(self, world, file="deploy-orders.yml"):
        """Run the workflow for the latest push to ``release``, and return the finished job."""
        return self._run(world, file, "push", {})

    def run_dispatch(self, world):
        """Run the workflow as the latest ``gh workflow run`` asked."""
        _, _, file, _, _, *options = (self._folder / "dispatch").read_text().splitlines()
        inputs = dict(option.split("=", 1) for option in options[1::2])
        return self._run(world, file, "workflow_dispatch", inputs)

    def _run(self, world, file, event, inputs):
        run_id = str(next(self._run_ids))
        checkout = self._folder / f"run-{run_id}"
        subprocess.run(["git", "clone", "-qb", "release", self.remote, checkout], check=True)
        workflow = yaml.safe_load((checkout / ".github" / "workflows" / file).read_text())
        declared = workflow[True]["workflow_dispatch"]["inputs"]  # YAML reads `on` as true
        assert inputs.keys() <= declared.keys()
        job = workflow["jobs"]["deploy"]
        steps = {step.get("id"): step for step in job["steps"]}
        context = {f"inputs.{name}": value for name, value in inputs.items()}

        def evaluate(expressions):
            """Evaluate each ``${{ a || b }}``, and keep any other value."""
            values = {}
            for name, text in expressions.items():
                if str(text).startswith("${{"):
                    alternatives = text.strip("${} ").split(" || ")
                    text = next(filter(None, map(context.get, alternatives)), "")
                values[name] = str(text).lower() if isinstance(text, bool) else text
            return values

        variables = {
            "GITHUB_EVENT_NAME": event,
            "GITHUB_REPOSITORY": REPOSITORY,
            "GITHUB_SHA": self.read_release_commit(),
        }
        output = checkout / "push-output"
        script_variables = evaluate(steps["push"]["env"]) | {"GITHUB_OUTPUT": str(output)}
        script = ["bash", "-ec", steps["push"]["run"]]
        subprocess.run(
            script, cwd=checkout, env=os.environ | variables | script_variables, check=True
        )
        for line in output.read_text().splitlines():
            name, _, value = line.partition("=")
            context[f"steps.push.outputs.{name}"] = value
        action_inputs = evaluate(steps["deploy"]["with"])
        environment = job.get("environment", "")
        token = make_github_token(REPOSITORY, "refs/heads/release", environment=environment)
        world.client("sts").assume_role_with_web_identity(
            RoleArn=action_inputs["role-to-assume"], RoleSessionName="job", WebIdentityToken=token
        )
        runner = Runner(checkout, world, run_id=run_id, every_seconds=5, variables=variables)
        runner.start(action_inputs["state-machine"], **action_inputs).wait(1200)
        print(runner.told, flush=True)
        return runner

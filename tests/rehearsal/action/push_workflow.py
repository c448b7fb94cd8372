"""Evaluates ``.github/workflows/deploy.yml`` for a push, up to the inputs of the action."""

import os
import subprocess

import yaml

from tests.rehearsal.action.action_runner import ROOT

WORKFLOW = yaml.safe_load((ROOT / ".github/workflows/deploy.yml").read_text(encoding="utf-8"))


def evaluate_push_inputs(repository, commit, folder):
    """Run the workflow's script in this checkout, and return the action's non-empty inputs."""
    steps = {step.get("id"): step for step in WORKFLOW["jobs"]["deploy"]["steps"]}
    output = folder / "push-output"
    github = {"GITHUB_REPOSITORY": repository, "GITHUB_SHA": commit, "GITHUB_OUTPUT": str(output)}
    script = ["bash", "-e", "-c", steps["push"]["run"]]
    subprocess.run(script, cwd=ROOT, env=os.environ | github, check=True)
    lines = output.read_text().splitlines()
    context = dict(f"steps.push.outputs.{line}".split("=", 1) for line in lines)
    context["github.event.head_commit.message"] = "Fix the lobby\n\nIt was empty."
    inputs = {}
    for name, expression in steps["deploy"]["with"].items():
        alternatives = expression.strip("${} ").split(" || ")
        if value := next(filter(None, map(context.get, alternatives)), None):
            inputs[name] = value
    return inputs

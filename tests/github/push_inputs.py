"""Reads the GitHub workflows, and runs the example workflow's step that chooses what to deploy."""

import os
import subprocess

import yaml

from tests.config.files import ROOT


def load_workflow_jobs(workflow):
    return yaml.safe_load((ROOT / f".github/workflows/{workflow}.yml").read_text())["jobs"]


def compute_push_inputs(folder, commit, **variables):
    """Return the inputs that the example workflow passes to the action when ``folder`` is
    pushed."""
    steps = {step.get("id"): step for step in load_workflow_jobs("deploy")["deploy"]["steps"]}
    job_variables = {
        "GITHUB_REPOSITORY": "a/b",
        "GITHUB_EVENT_NAME": "push",
        "GITHUB_SHA": commit,
        "GITHUB_OUTPUT": "/dev/stdout",
    }
    script = ["bash", "-ec", steps["push"]["run"]]
    printed = subprocess.check_output(
        script, cwd=folder, env=os.environ | job_variables | variables, text=True
    )
    outputs = dict(line.split("=") for line in printed.splitlines())
    assert all(f"steps.push.outputs.{key} " in steps["deploy"]["with"][key] for key in outputs)
    return outputs

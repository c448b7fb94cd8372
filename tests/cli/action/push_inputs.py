"""Reads the GitHub workflows, and works out what the action deploys for an event."""

import contextlib
import json
import tempfile
from pathlib import Path

import yaml

from quorumshift.cli.action.event import apply_event
from tests.config.files import ROOT

COMMIT_MESSAGE = "Fix the lobby\n\nIt was empty."


def load_workflow(name):
    return yaml.safe_load((ROOT / f".github/workflows/{name}.yml").read_text())


def load_workflow_jobs(name):
    return load_workflow(name)["jobs"]


def compute_push_inputs(folder, commit, repository="team/app", form=None, **inputs):
    """Return the inputs that ``from-event`` stands for when ``folder`` is pushed, or else in a
    manual run with this ``form``. ``inputs`` are the step's others, with ``_`` for ``-``."""
    event = {"head_commit": {"message": COMMIT_MESSAGE}} if form is None else {"inputs": form}
    variables = {f"QUORUMSHIFT_{name.upper()}": value for name, value in inputs.items()}
    with tempfile.TemporaryDirectory() as temporary, contextlib.chdir(folder):
        (file := Path(temporary, "event.json")).write_text(json.dumps(event))
        variables = apply_event(
            variables
            | {
                "QUORUMSHIFT_FROM_EVENT": "true",
                "GITHUB_EVENT_NAME": "push" if form is None else "workflow_dispatch",
                "GITHUB_EVENT_PATH": str(file),
                "GITHUB_REPOSITORY": repository,
                "GITHUB_SHA": commit,
            }
        )
    return {
        name.removeprefix("QUORUMSHIFT_").lower().replace("_", "-"): value
        for name, value in variables.items()
        if value and name.startswith("QUORUMSHIFT_") and name != "QUORUMSHIFT_FROM_EVENT"
    }

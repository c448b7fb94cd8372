"""Tests how the GitHub action tells from later executions whether a release is still serving."""

import pytest

from quorumshift.cli.action.history import PastExecution
from quorumshift.cli.action.serving import find_serving
from quorumshift.domain.execution_state import DeployState, RevisionChange
from quorumshift.domain.messages.execution import ExecutionResult

V2, V3, TAG = f"app@sha256:{'2' * 64}", f"app@sha256:{'3' * 64}", "app:latest"
SERVING, REPLACED, UNKNOWN = "serving", "replaced", "unknown"


def later(old, new, runs, result="deployed", moved=None, **request):
    """Build an execution from revision ``old`` to ``new``, whose image is ``runs``."""
    revision = {"from": f"app:{old}", "to": f"app:{new}", "image": runs, "moved": moved}
    data = {"request": {"deploymentConfig": "any", **request}, "revision": revision}
    return PastExecution("later", ExecutionResult(result), DeployState.read(data))


CASES = {
    "a canary copies a deregistered revision": (V2, [later(2, 3, V2)], SERVING),
    "many canaries of a tag": (TAG, [later(2, 2, TAG)] * 1000, SERVING),
    "many canaries of a newer tag": (
        TAG,
        [*[later(3, 3, "app:v3")] * 1000, later(2, 3, "app:v3", image="app:v3")],
        REPLACED,
    ),
    "a canary shows another tool's release": (V2, [later(3, 3, V3)], REPLACED),
    "a redeployment picks up a moved tag": (
        TAG,
        [later(2, 2, TAG), later(2, 2, TAG, moved=True)],
        REPLACED,
    ),
    "another tool forces a deployment of a tag": (TAG, [later(2, 2, TAG, follow=True)], UNKNOWN),
    "another tool deploys new settings": (V2, [later(2, 3, V2, follow=True)], REPLACED),
    "another tool changes the settings twice": (V2, [later(3, 4, V2, follow=True)], REPLACED),
    "new settings keep the image": (V2, [later(2, 3, V2, applySettings=True)], REPLACED),
    "the image returns in a new revision": (V2, [later(3, 4, V2, image="v2")], UNKNOWN),
    "a rollback returns to the tag": (TAG, [later(3, 2, TAG, taskDefinition="previous")], SERVING),
    "one node is restarted": (V2, [later(7, 7, V3, restart="node-2")], SERVING),
    "a release ends without a result": (V2, [later(2, 3, V3, "failed", image="v3")], UNKNOWN),
    "a canary is running": (V2, [later(2, 2, V2, "running")], SERVING),
    "a return to it is rolled back": (V2, [later(3, 2, V2, "rolledBack", image="v2")], REPLACED),
}


@pytest.mark.parametrize(("image", "executions", "expected"), CASES.values(), ids=CASES)
def test_the_newest_change_decides_whether_revision_2_is_serving(image, executions, expected):
    serving = find_serving(RevisionChange("app:1", "app:2", image), executions)
    assert (REPLACED if serving.replacement else UNKNOWN if serving.doubt else SERVING) == expected

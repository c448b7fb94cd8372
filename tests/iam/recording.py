"""Records the calls that roles make in a simulated account, and evaluates them afterwards."""

import contextlib
import json
import os
import subprocess
from pathlib import Path
from urllib.parse import parse_qsl

from awsstage.codedeploy.engine import CodeDeployEngine
from awsstage.core.permissions import policies_of
from awsstage.core.world import ACCOUNT
from tests.iam.authorizations import list_authorizations

_SERVERS = os.environ.get("QUORUMSHIFT_TEST_SERVERS", Path(__file__).parents[2] / ".tools/servers")
_EVALUATOR = Path(_SERVERS, "iam-simulate-0.1.173").absolute()


@contextlib.contextmanager
def check_permissions(aws):
    """Check that the policies allow every call that a Lambda function, a task or a GitHub job makes
    in the block. Yields the ``Recording``."""
    assert _EVALUATOR.exists(), "run scripts/servers.sh iam-simulate"
    recording = Recording(aws)
    aws.calls.listeners.append(recording.add)
    yield recording
    aws.calls.listeners.remove(recording.add)
    denials = recording.list_denials()
    print(f"IAM: {len(recording.requests)} distinct requests by {len(recording.policies)} roles")
    assert recording.requests
    problems = sorted({*recording.errors, *denials})
    assert not problems, "\n".join(problems)


class Recording:
    """``requests``: the distinct requests, as JSON. ``policies``: each role's, at its latest call,
    because the stacks may be gone by the end."""

    def __init__(self, aws):
        self._aws = aws
        self.requests, self.policies, self.errors = set(), {}, set()

    def add(self, access_key, action, environ, body):
        role = self._find_role(access_key)
        if action == "sts:GetCallerIdentity" or not (role and (policies := policies_of(role))):
            return
        self.policies[role] = policies
        try:
            parameters = _parse_parameters(environ, body)
            authorizations = list_authorizations(action, parameters | self._find_group(parameters))
        except Exception as error:  # noqa: BLE001 # this thread belongs to the simulator
            self.errors.add(f"cannot tell what {action} needs: {error!r}")
            return
        for needed, resource, context in authorizations:
            request = {"role": role, "action": needed, "resource": resource, "context": context}
            self.requests.add(json.dumps(request))

    def _find_group(self, parameters):
        """Name the deployment group of a call that only has a CodeDeploy deployment's ID."""
        for deployment_id in parameters.get("deploymentIds", [parameters.get("deploymentId")]):
            for engine in self._aws.engines:
                if deployment_id and isinstance(engine, CodeDeployEngine):
                    deployment = engine.get(deployment_id)
                    return {
                        "applicationName": deployment.application,
                        "deploymentGroupName": deployment.group_name,
                    }
        return {}

    def _find_role(self, access_key):
        from moto.sts.models import sts_backends

        session = sts_backends[ACCOUNT]["aws"].get_assumed_role_from_access_key(access_key)
        task_role, _ = self._aws.world.task_roles.get(access_key, ("", ""))
        return self._aws.calls.role(access_key) or task_role or (session and session.role_arn)

    def list_denials(self, edit=lambda policy: policy):
        """Describe each request that isn't allowed. ``edit`` may change each policy's JSON."""
        requests = [json.loads(request) for request in sorted(self.requests)]
        policies = {
            role: [json.loads(edit(policy)) for policy in texts]
            for role, texts in self.policies.items()
        }
        command = ["node", Path(__file__).with_name("evaluate.mjs"), _EVALUATOR]
        question = json.dumps({"account": ACCOUNT, "policies": policies, "requests": requests})
        # The evaluator ignores encryption contexts, so give that key a name that it knows.
        question = question.replace("kms:EncryptionContext:aws:s3:arn", "aws:PrincipalTag/bucket")
        decisions = json.loads(subprocess.check_output(command, input=question, text=True))
        return [
            f"{decision}: {request}"
            for request, decision in zip(requests, decisions, strict=True)
            if decision != "Allowed"
        ]


def _parse_parameters(environ, body):
    if environ.get("HTTP_X_AMZ_TARGET"):
        return json.loads(body or b"{}")
    if environ.get("CONTENT_TYPE", "").startswith("application/x-www-form-urlencoded"):
        return dict(parse_qsl(body.decode()))
    return {"path": environ["PATH_INFO"]}

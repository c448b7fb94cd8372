"""Provides a fake AWS account with installed guards, as CloudFormation and Lambda describe them."""

import json
import re
from contextlib import nullcontext

from guard_tests.simulations.accounts import RollingAccount
from quorumshift.adopt.team_tables import insert_email
from quorumshift.cli.commands.install.installer import Installer
from quorumshift.config import load
from quorumshift.config.reading import as_stored
from quorumshift.config.settings import Settings
from quorumshift.domain.releases import VERSION
from quorumshift.install.assembly import Stack
from quorumshift.install.stacks import Prepared, Stacks
from quorumshift.names import CDK_PATH_KEY, GUARD_CONFIG_KEY, GUARD_DESCRIPTION_SUFFIX
from tests.adapters.aws.api import make_client_error

NODES = ("db-1", "db-2", "db-3")
LAMBDA_FUNCTION = "AWS::Lambda::Function"


def build_guard_template(configuration, *, stored=True, place="", version=VERSION):
    """Return the parts of a guard's template that the commands read. ``test_template.py`` tests the
    real one.

    ``stored`` is whether it includes the configuration, and ``place`` is its path in a user's CDK
    app.
    """
    names, variables = configuration.names, Settings.unprovisioned(configuration).environment()
    function = {"FunctionName": names.function("Observe"), "Environment": {"Variables": variables}}
    metadata = (
        {GUARD_CONFIG_KEY: as_stored(configuration), CDK_PATH_KEY: place + names.stack}
        if stored
        else {}
    )
    return {
        "Resources": {
            "Observe": {"Type": LAMBDA_FUNCTION, "Properties": function},
            "Table": {"Type": "AWS::DynamoDB::Table", "Metadata": metadata},
        },
        "Outputs": {"DeploymentVersion": {"Value": version}},
    }


def build_stack_description(name, version=VERSION):
    return {
        "StackId": f"arn:{name}",
        "StackName": f"{name}-deployment",
        "Description": f"Service {name}: {GUARD_DESCRIPTION_SUFFIX}",
        "CreationTime": "2027-01-01",
        "StackStatus": "CREATE_COMPLETE",
        "Outputs": [{"OutputKey": "DeploymentVersion", "OutputValue": version}],
    }


class GuardedAccount(RollingAccount):
    """Every ECS cluster has the services db-1 to db-3, except the clusters in ``gone``.
    ``templates`` is keyed by stack name, and ``packages`` has the keys in the guard's bucket."""

    def __init__(self):
        super().__init__(*NODES)
        self.templates, self.gone = {}, set()
        self.dashboards, self.packages = set(), set()

    def draft(self, file, cluster="main", **replacements):
        """Run ``init``, add a recipient, apply each ``(old, new)`` replacement to the file, and
        return ``init``'s stderr. Every draft has the same ``service.id``."""
        code, stderr = self.init(file, f"{cluster}/{','.join(NODES)}")
        assert code == 0, stderr
        text = re.sub(r'(?m)^id = "\w+"', 'id = "0123456789abcdef"', file.read_text())
        file.write_text(insert_email(text, "on-call@example.com"))
        for old, new in replacements.values():
            text = file.read_text()
            assert old in text
            file.write_text(text.replace(old, new, 1))
        return stderr

    def guard(self, file, **template_options):
        """Make the file's guard appear to be installed."""
        configuration = load(file)
        self.templates[configuration.names.stack] = build_guard_template(
            configuration, **template_options
        )
        self.stacks[configuration.names.stack] = {
            "Stacks": [build_stack_description(configuration.names.root)]
        }

    def api(self, service):
        api = super().api(service)
        if service == "cloudformation":  # botocore parses a template that is JSON
            get_template = api.get_template
            api.get_template = lambda **request: {
                "TemplateBody": json.loads(get_template(**request)["TemplateBody"])
            }
        return api

    def _answers(self):
        answers = super()._answers()

        def stacks(StackName=None):
            if StackName:
                return answers["describe_stacks"](StackName)
            return {"Stacks": [response["Stacks"][0] for response in self.stacks.values()]}

        def template(StackName):
            body = self.templates.get(StackName)
            return (
                {"TemplateBody": json.dumps(body)} if body else make_client_error("ValidationError")
            )

        def function(FunctionName):
            functions = (
                body["Resources"]["Observe"]["Properties"] for body in self.templates.values()
            )
            match = next(
                (
                    properties
                    for properties in functions
                    if properties["FunctionName"] == FunctionName
                ),
                None,
            )
            return {"Configuration": match} if match else answers["get_function"]

        def delete_package(Key, **_):
            self.packages.discard(Key)
            return {}

        def services(cluster, **request):
            return (
                {"services": []}
                if cluster in self.gone
                else answers["describe_services"](**request)
            )

        return answers | {
            "describe_stacks": stacks,
            "get_template": template,
            "get_dashboard": lambda DashboardName: (
                {} if DashboardName in self.dashboards else make_client_error("ResourceNotFound")
            ),
            "get_function": function,
            "list_objects_v2": lambda **_: {"Contents": [{"Key": key} for key in self.packages]},
            "delete_object": delete_package,
            "describe_services": services,
        }


def prepare_guard_update(account, file, monkeypatch):
    """Let ``install`` plan an update of the file's installed guard, without the CDK or a change
    set."""
    names = load(file).names
    stack_id = build_stack_description(names.root)["StackId"]
    account.templates[stack_id] = account.templates[names.stack]
    stack = Stack(names.stack, {}, "", {}, {}, protected=False)
    monkeypatch.setattr(Installer, "synthesize", lambda *_, **__: (0, [stack]))
    monkeypatch.setattr(Stacks, "prepared", lambda *_: nullcontext(Prepared(stack, ())))

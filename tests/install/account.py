"""An account in which guards are installed, as CloudFormation and Lambda describe them."""

from __future__ import annotations

import json

from quorumshift.config import load
from quorumshift.config.reading import as_stored
from quorumshift.config.settings import Settings
from quorumshift.names import CDK_PATH_KEY, GUARD_CONFIG_KEY, GUARD_DESCRIPTION_SUFFIX
from tests.adapters.aws.api import refusal
from tests.engines.rolling.accounts import RollingAccount

NODES = ("db-1", "db-2", "db-3")


def template_of(configuration, *, stored=True, place=""):
    """What the commands read of a guard's template. ``test_template.py`` has the real one."""
    names, variables = configuration.names, Settings.unprovisioned(configuration).environment()
    function = {"FunctionName": names.function("Observe"), "Environment": {"Variables": variables}}
    notes = (
        {GUARD_CONFIG_KEY: as_stored(configuration), CDK_PATH_KEY: place + names.stack}
        if stored
        else {}
    )
    return {"Resources": {"Observe": {"Properties": function}, "Table": {"Metadata": notes}}}


def stack_of(name):
    return {
        "StackId": f"arn:{name}",
        "StackName": f"{name}-deployment",
        "Description": f"Service {name}: {GUARD_DESCRIPTION_SUFFIX}",
        "CreationTime": "2027-01-01",
        "StackStatus": "CREATE_COMPLETE",
        "Outputs": [{"OutputKey": "DeploymentVersion", "OutputValue": "0.3.0"}],
    }


class GuardedAccount(RollingAccount):
    """Each ECS cluster has the services db-1 to db-3. ``templates``: by the name of the stack."""

    def __init__(self):
        super().__init__(*NODES)
        self.templates, self.gone = {}, set()
        self.dashboards = set()

    def draft(self, file, cluster="main", **replaced):
        """Run ``init``, and replace some words in the file. Returns what it has printed."""
        code, said = self.init(file, f"{cluster}/{','.join(NODES)}")
        assert code == 0, said
        for old, new in replaced.values():
            text = file.read_text()
            assert old in text
            file.write_text(text.replace(old, new, 1))
        return said

    def guard(self, file, **how):
        configuration = load(file)
        self.templates[configuration.names.stack] = template_of(configuration, **how)
        self.stacks[configuration.names.stack] = {"Stacks": [stack_of(configuration.names.root)]}

    def api(self, service):
        api = super().api(service)
        if service == "cloudformation":  # botocore parses a template that is JSON
            ask = api.get_template
            api.get_template = lambda **one: {
                "TemplateBody": json.loads(ask(**one)["TemplateBody"])
            }
        return api

    def _answers(self):
        answers = super()._answers()

        def stacks(StackName=None):
            if StackName:
                return answers["describe_stacks"](StackName)
            return {"Stacks": [one["Stacks"][0] for one in self.stacks.values()]}

        def template(StackName):
            found = self.templates.get(StackName)
            return {"TemplateBody": json.dumps(found)} if found else refusal("ValidationError")

        def function(FunctionName):
            each = (one["Resources"]["Observe"]["Properties"] for one in self.templates.values())
            found = next((one for one in each if one["FunctionName"] == FunctionName), None)
            return {"Configuration": found} if found else answers["get_function"]

        def services(cluster, **given):
            return (
                {"services": []} if cluster in self.gone else answers["describe_services"](**given)
            )

        return answers | {
            "describe_stacks": stacks,
            "get_template": template,
            "get_dashboard": lambda DashboardName: (
                {} if DashboardName in self.dashboards else refusal("ResourceNotFound")
            ),
            "get_function": function,
            "describe_services": services,
        }

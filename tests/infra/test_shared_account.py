"""Tests that quorumshift's tags and names don't collide with a user's tags or with other regions.

The default guard is named ``keeper``. The company configuration is named ``staging``, and sets
``names.by_region`` and the tags ``team``, ``Environment`` and ``SERVICE``.
"""

import json
import os
import subprocess
import sys

import pytest

from quorumshift import starter
from quorumshift.config import load
from quorumshift.domain.messages.console import link_to_dashboard
from tests.synthesized import SMALLEST

APP = """
import sys
from quorumshift.cdk import Deployments
from aws_cdk import App, Tags

app = App(context={"@aws-cdk/core:explicitStackTags": sys.argv[2] == "True"})
Deployments(app, "Orders", sys.argv[1])
Tags.of(app).add("Environment", "production")
Tags.of(app).add("name", "orders")
app.synth()
"""


@pytest.mark.slow
@pytest.mark.parametrize("only_on_resources", [False, True])
def test_tags_of_a_users_cdk_app_replace_default_tags_that_differ_only_in_case(
    tmp_path, only_on_resources
):
    """``APP``'s ``Environment`` replaces the default ``environment`` tag, and ``service`` stays."""
    command = [sys.executable, "-c", APP, SMALLEST, str(only_on_resources)]
    subprocess.run(command, env={**os.environ, "CDK_OUTDIR": str(tmp_path)}, check=True)
    keys = set()
    for artifact in json.loads((tmp_path / "manifest.json").read_text())["artifacts"].values():
        if artifact["type"] == "aws:cloudformation:stack":
            keys |= artifact["properties"]["tags"].keys()
            template = json.loads((tmp_path / artifact["properties"]["templateFile"]).read_text())
            for resource in template["Resources"].values():
                if resource["Type"] == "AWS::IAM::Role":
                    keys |= {tag["Key"] for tag in resource["Properties"]["Tags"]}
    assert keys == {"Environment", "name", "service"}


def test_a_message_links_to_the_dashboard_of_its_region():
    machine = "arn:aws:states:eu-west-1:123456789012:stateMachine:shop-deploy"
    assert link_to_dashboard("shop", machine, by_region=True).endswith("/dashboard/shop-eu-west-1")


@pytest.mark.parametrize(
    ("server", "engine"),
    [*((server, "") for server in starter.list_servers()), ("etcd", "rolling")],
)
def test_starter_configuration_sets_names_by_region(tmp_path, server, engine):
    file = tmp_path / starter.CONFIGURATION
    file.write_bytes(starter.build_files(server, "shop", engine)[file.name])
    assert load(file).names.by_region

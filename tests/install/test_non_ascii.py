"""Tests that reusing a deployed template doesn't garble its non-ASCII characters.

The CDK uploads them as they are, and CloudFormation then returns ``?`` for each.
"""

import json

import pytest
import tomli_w

from awsstage.testing.service import engine, until
from quorumshift import registry
from quorumshift.config import load
from quorumshift.config.reading import as_stored
from quorumshift.install.assembly import BUCKET
from quorumshift.names import (
    CDK_PATH_KEY,
    GUARD_CONFIG_KEY,
    GUARD_DESCRIPTION_SUFFIX,
)
from tests.install.miniature import build_ssm_parameter, miniature
from tests.synthesized import NON_ASCII, SMALLEST, synthesized

__all__ = ["engine", "miniature"]

CONFIGURED, FROM_OWN_APP = "München", "Zürich"
FAILED, ROLLED_BACK = 1, 3


def deploy_like_the_cdk(miniature, text):
    """Create the deployment stack from an unescaped template, with ``text`` in a resource."""
    miniature.resources["deployment"]["Site"] = build_ssm_parameter(text)
    stack, bucket = miniature.synthesize()[-1], f"{miniature.name}-cdk"
    miniature.client("s3").create_bucket(Bucket=bucket)
    miniature.client("s3").put_object(Bucket=bucket, Key="code.zip", Body=stack.objects["code.zip"])
    template = {key: value for key, value in stack.template.items() if key != "Parameters"}
    body = json.dumps(template, ensure_ascii=False)
    cloudformation = miniature.client("cloudformation")
    cloudformation.create_stack(
        StackName=stack.name, TemplateBody=body.replace(json.dumps({"Ref": BUCKET}), f'"{bucket}"')
    )
    until(
        lambda: (
            cloudformation.describe_stacks(StackName=stack.name)["Stacks"][0]["StackStatus"]
            == "CREATE_COMPLETE"
        )
    )
    returned = cloudformation.get_template(StackName=stack.name)["TemplateBody"]
    assert "?" in returned["Resources"]["Site"]["Properties"]["Value"]


def read_site(miniature):
    resources = miniature.client("cloudformation").list_stack_resources(
        StackName=f"{miniature.name}-deployment"
    )["StackResourceSummaries"]
    (name,) = (row["PhysicalResourceId"] for row in resources if row["LogicalResourceId"] == "Site")
    return miniature.client("ssm").get_parameter(Name=name)["Parameter"]["Value"]


@pytest.mark.parametrize("text", [CONFIGURED, FROM_OWN_APP])
def test_recreating_keeps_configured_text_and_refuses_any_that_it_cannot_read(miniature, text):
    miniature.edit({"service.environment.SITE": CONFIGURED})
    deploy_like_the_cdk(miniature, text)
    function = {"FunctionName": f"{miniature.name}-keep"}
    miniature.client("lambda").delete_function(**function)
    command = "install --restore-deleted --yes"
    if text == CONFIGURED:
        miniature.run(command)
        assert miniature.client("lambda").get_function(**function)
    else:
        assert "can't be read back exactly" in miniature.refuse(command, FAILED)
    assert read_site(miniature) == text


@pytest.fixture
def unreachable_guard(miniature, monkeypatch):
    """The miniature stacks as a guard, which can't reach the nodes after any update."""
    tables = {
        "format": 4,
        "service": {"name": miniature.name, "environment": {"SITE": CONFIGURED}},
        "deployment": {"engine": "rolling"},
        "discovery": {"cloud_map": "shop.internal"},
        "raft": {"bootstrap_port": 2381},
    }
    miniature.file.write_text(tomli_w.dumps(tables))
    stored = {GUARD_CONFIG_KEY: as_stored(load(miniature.file)), CDK_PATH_KEY: "stack"}
    miniature.resources = {"deployment": {"State": build_ssm_parameter("a") | {"Metadata": stored}}}
    suffix = "tests.install.miniature.BLUE_GREEN_DESCRIPTION_SUFFIX"
    monkeypatch.setattr(suffix, GUARD_DESCRIPTION_SUFFIX)
    guard = registry.guard_module("cli.install")
    monkeypatch.setattr(guard, "_find_refusal", lambda *_, **__: "")
    monkeypatch.setattr(guard.reachability, "list_reachable_tasks", lambda _: {"task"})
    monkeypatch.setattr(guard.reachability, "wait_until_reachable", lambda *_: "no node responds")
    return miniature


@pytest.mark.parametrize(
    ("text", "exit_code", "result"),
    [(CONFIGURED, ROLLED_BACK, CONFIGURED), (FROM_OWN_APP, FAILED, "edited")],
)
@pytest.mark.guard
def test_a_guards_update_is_rolled_back_only_to_the_exact_template(
    unreachable_guard, text, exit_code, result
):
    deploy_like_the_cdk(unreachable_guard, text)
    unreachable_guard.resources["deployment"]["Site"] = build_ssm_parameter("edited")
    assert "no node responds" in unreachable_guard.run("install --yes", exit_code)
    assert read_site(unreachable_guard) == result


@pytest.mark.extended
def test_synth_writes_non_ascii_characters_as_escapes():
    assembly = synthesized(SMALLEST, NON_ASCII)
    templates = [file.read_text(encoding="utf-8") for file in assembly.glob("*.template.json")]
    assert all(text.isascii() for text in templates)
    assert any(CONFIGURED in json.dumps(json.loads(text), ensure_ascii=False) for text in templates)

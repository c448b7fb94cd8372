"""Deploys a CDK cloud assembly to the simulator, like ``cdk deploy``."""

import io
import json
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from botocore.exceptions import ClientError

from awsstage.core.world import ACCOUNT, REGION, World

BOOTSTRAP_PARAMETER = "/cdk-bootstrap/hnb659fds/version"
BOOTSTRAP_VERSION = "30"


class ProvisionFailed(Exception):
    """A stack's creation or update failed. The message names the resource and the reason."""


def bootstrap(world: World) -> None:
    """Create what the CDK CLI needs from ``cdk bootstrap``. Its roles don't have to exist."""
    world.client("ssm").put_parameter(
        Name=BOOTSTRAP_PARAMETER, Value=BOOTSTRAP_VERSION, Type="String", Overwrite=True
    )
    world.client("s3").create_bucket(Bucket=f"cdk-hnb659fds-assets-{ACCOUNT}-{REGION}")


def provision(world: World, assembly: Path) -> dict[str, str]:
    """Upload the assembly's assets, and create or update its stacks in dependency order.

    Returns the outputs of all stacks, by key. Raises :class:`ProvisionFailed`.
    """
    manifest = json.loads((assembly / "manifest.json").read_text(encoding="utf-8"))
    artifacts = manifest["artifacts"]
    bootstrap(world)
    outputs: dict[str, str] = {}
    for name in _sort_artifacts(artifacts):
        artifact = artifacts[name]
        if artifact["type"] == "cdk:asset-manifest":
            _upload_assets(world, assembly, assembly / artifact["properties"]["file"])
        elif artifact["type"] == "aws:cloudformation:stack":
            outputs.update(_deploy_stack(world, assembly, name, artifact))
    return outputs


def _sort_artifacts(artifacts: dict[str, Any]) -> Iterator[str]:
    """Yield the artifacts' names, each after its dependencies."""
    visited: set[str] = set()

    def visit(name: str) -> Iterator[str]:
        if name in visited:
            return
        visited.add(name)
        for dependency in artifacts[name].get("dependencies", []):
            yield from visit(dependency)
        yield name

    for name in artifacts:
        yield from visit(name)


def _upload_assets(world: World, assembly: Path, manifest: Path) -> None:
    """Upload an asset manifest's files to S3. Directories are zipped."""
    files = json.loads(manifest.read_text(encoding="utf-8")).get("files", {})
    s3 = world.client("s3")
    buckets: set[str] = set()
    for asset in files.values():
        source = assembly / asset["source"]["path"]
        body = source.read_bytes() if source.is_file() else _zip_folder(source)
        for destination in asset["destinations"].values():
            bucket = _fill_placeholders(destination["bucketName"])
            if bucket not in buckets:
                s3.create_bucket(Bucket=bucket)
                buckets.add(bucket)
            s3.put_object(
                Bucket=bucket, Key=_fill_placeholders(destination["objectKey"]), Body=body
            )


def _zip_folder(folder: Path) -> bytes:
    package = io.BytesIO()
    with zipfile.ZipFile(package, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
        for file in sorted(folder.rglob("*")):
            if file.is_file():
                archive.write(file, file.relative_to(folder))
    return package.getvalue()


def _fill_placeholders(name: str) -> str:
    for placeholder, value in (
        ("${AWS::AccountId}", ACCOUNT),
        ("${AWS::Region}", REGION),
        ("${AWS::Partition}", "aws"),
    ):
        name = name.replace(placeholder, value)
    return name


def _build_template_argument(assembly: Path, properties: dict[str, Any]) -> dict[str, str]:
    """Return ``TemplateURL`` if the template was uploaded as an asset, or else ``TemplateBody``.

    The URL is preferred because a large template takes a second to send as form data.
    """
    if url := properties.get("stackTemplateAssetObjectUrl"):
        return {
            "TemplateURL": _fill_placeholders(url).replace(
                "s3://", f"https://s3.{REGION}.amazonaws.com/"
            )
        }
    return {"TemplateBody": (assembly / properties["templateFile"]).read_text(encoding="utf-8")}


def _deploy_stack(
    world: World, assembly: Path, name: str, artifact: dict[str, Any]
) -> dict[str, str]:
    """Create or update one stack, and return its outputs. Raises :class:`ProvisionFailed`."""
    properties = artifact["properties"]
    stack = properties.get("stackName", name)
    client = world.client("cloudformation")
    existing = set(client.get_paginator("describe_stacks").paginate().search("Stacks[].StackName"))
    create_or_update = client.update_stack if stack in existing else client.create_stack
    try:
        create_or_update(
            StackName=stack,
            **_build_template_argument(assembly, properties),
            Parameters=[
                {"ParameterKey": key, "ParameterValue": value}
                for key, value in properties.get("parameters", {}).items()
            ],
            Tags=[
                {"Key": key, "Value": value} for key, value in properties.get("tags", {}).items()
            ],
            Capabilities=["CAPABILITY_IAM", "CAPABILITY_NAMED_IAM"],
        )
    except ClientError as error:
        message = error.response["Error"]["Message"]
        if "No updates are to be performed" not in message:
            raise ProvisionFailed(f"stack {stack}: {message}") from error
    deployed = client.describe_stacks(StackName=stack)["Stacks"][0]
    if deployed["StackStatus"] not in (
        "CREATE_COMPLETE",
        "UPDATE_COMPLETE",
        "UPDATE_ROLLBACK_COMPLETE",
    ):
        reason = deployed.get("StackStatusReason", "no reason given")
        raise ProvisionFailed(f"stack {stack} is {deployed['StackStatus']}: {reason}")
    return {output["OutputKey"]: output["OutputValue"] for output in deployed.get("Outputs", [])}

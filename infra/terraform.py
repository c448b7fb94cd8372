"""Turns a cloud assembly into a Terraform module that installs the same stack.

The module has a bucket of its own. A new package makes a new template at a new URL, so Terraform
updates the stack.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Sequence
from pathlib import Path
from string import Template

from quorumshift.config import Configuration
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.install.assembly import BUCKET, stacks_of

_HEADER = "# Written by `quorumshift synth --format terraform`. Run that again instead of editing."
"""The first line of ``main.tf``. Only a folder that has it is overwritten."""
_OUTPUTS = {
    "Deploy": ("deploy_state_machine_arn", "The state machine that follows each deployment"),
    "Topic": ("topic_arn", "The SNS topic with the guard's notifications"),
    "FunctionsSecurityGroup": (
        "functions_security_group_id",
        "The functions' group. If the tasks' group has inline ingress blocks, set "
        "adopt.functions_security_group instead: Terraform would delete the guard's rules",
    ),
    "GitHubRole": ("github_role_arn", "The role with which GitHub Actions starts deployments"),
    "Snapshots": ("snapshot_bucket", "The bucket with the snapshot before each deployment"),
}
"""The stack's output → the name and description of the module's output."""

_MAIN = Template("""$header
# Call it without depends_on: Terraform would pass create_before_destroy on to those resources.

terraform {
  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = ">= 5.0"
    }
  }
}

variable "tags" {
  description = "More tags for the bucket, the stack and its resources"
  type        = map(string)
  default     = {}
}

data "aws_default_tags" "provider" {}

# IAM refuses a role with two keys that differ only in case, so the module's tags give way to yours.
locals {
  your_keys = keys(merge(data.aws_default_tags.provider.tags, var.tags))
  tags = merge(var.tags, {
    for key, value in { $tags } : key => value
    if !anytrue([for yours in local.your_keys : yours != key && lower(yours) == lower(key)])
  })
}

resource "aws_s3_bucket" "assets" {
  bucket_prefix = $prefix
  force_destroy = true
  tags          = local.tags
}

resource "aws_s3_bucket_public_access_block" "assets" {
  bucket                  = aws_s3_bucket.assets.id
  block_public_acls       = true
  block_public_policy     = true
  ignore_public_acls      = true
  restrict_public_buckets = true
}

resource "aws_s3_object" "assets" {
  for_each = toset([
$assets
  ])

  bucket = aws_s3_bucket_public_access_block.assets.bucket
  key    = each.key
  source = "$${path.module}/assets/$${each.key}"

  # If the stack's update fails, its rollback needs the old packages.
  lifecycle {
    create_before_destroy = true
  }
}

resource "aws_cloudformation_stack" "guard" {
  name         = $name
  template_url = "https://$${aws_s3_bucket.assets.bucket_regional_domain_name}/$template"
  capabilities = ["CAPABILITY_NAMED_IAM"]
  parameters   = { $bucket = aws_s3_bucket.assets.id }
  tags         = local.tags
  depends_on   = [aws_s3_object.assets]

  # Lambda can take 45 minutes to release the network interfaces of a function in a VPC.
  timeouts {
    update = "60m"
    delete = "60m"
  }
}
""")
_OUTPUT = Template("""
output "$name" {
  description = "$description"
  value       = aws_cloudformation_stack.guard.outputs["$key"]
}
""")


def check(loaded: Sequence[tuple[Path, Configuration]], folder: Path) -> None:
    """Raise ``InvalidConfiguration`` unless there is one configuration, its stack leaves the
    service to Terraform, and ``folder`` holds none of the user's files."""
    (file, configuration), *others = loaded
    if others:
        raise InvalidConfiguration(
            f"--config is given {len(loaded)} times, and a Terraform module guards one cluster; "
            "run the command for each file, each time with another --output"
        )
    engine = configuration.deployment.engine
    otherwise = "or leave out --format terraform and deploy with the CDK"
    if configuration.layout.has_load_balancer:
        raise InvalidConfiguration(
            f'{file}: deployment.engine is "{engine}", which changes the service and its '
            f'listeners, and Terraform would undo that; use the engine "rolling", {otherwise}'
        )
    if not configuration.adopt.service:
        raise InvalidConfiguration(
            f"{file}: adopt.service is not set, and the Terraform module only guards services that "
            f"exist; write the file with `quorumshift init --from-service`, {otherwise}"
        )
    if not _may_overwrite(folder):
        raise InvalidConfiguration(
            f"--output: {folder} exists, and is not a module that this command wrote; name a new "
            "folder, and call it from your own files with a `module` block"
        )


def _may_overwrite(folder: Path) -> bool:
    """Whether ``folder`` is missing, empty, or a module that :func:`write_module` wrote."""
    main = folder / "main.tf"
    if main.is_file():
        return main.read_bytes().startswith(_HEADER.encode())
    return not folder.exists() or (folder.is_dir() and not any(folder.iterdir()))


def write_module(assembly: Path, folder: Path) -> None:
    """Write ``main.tf`` and ``assets/`` to ``folder``. ``assembly``: a guard, which is one
    stack."""
    (stack,) = stacks_of(assembly)
    main = _MAIN.substitute(
        header=_HEADER,
        # At most 37 characters, of which service.name has up to 25.
        prefix=_quoted(f"{stack.name.removesuffix('-deployment')}-guard-"),
        assets="\n".join(f"    {_quoted(key)}," for key in sorted(stack.objects)),
        name=_quoted(stack.name),
        template=stack.key,
        bucket=BUCKET,
        tags=", ".join(f"{_quoted(tag)} = {_quoted(text)}" for tag, text in stack.tags.items()),
    )
    outputs = "".join(
        _OUTPUT.substitute(name=ours, description=description, key=key)
        for key, (ours, description) in _OUTPUTS.items()
        if key in stack.template["Outputs"]
    )
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "main.tf").write_text(main + outputs, encoding="utf-8")
    shutil.rmtree(folder / "assets", ignore_errors=True)
    (folder / "assets").mkdir()
    for key, content in stack.objects.items():
        (folder / "assets" / key).write_bytes(content)


def _quoted(text: str) -> str:
    """A string of HCL in which nothing is interpolated."""
    return json.dumps(text, ensure_ascii=False).replace("${", "$${").replace("%{", "%%{")

"""The temporary stack with which ``install`` builds a service's first image from local files."""

from aws_cdk import CfnParameter, Stack
from constructs import Construct

from quorumshift.config import Configuration
from quorumshift.install.assembly import BUCKET

from .deployment.image_build import ImageBuild
from .permissions.grants import Arns
from .permissions.roles import apply_boundary
from .resources import build_stack_properties


def add_first_image_stack(scope: Construct, configuration: Configuration, tag: str) -> None:
    """Add the stack to ``scope``. Its parameter names the bucket that has the files."""
    names = configuration.names
    properties = build_stack_properties(configuration, "first-image", "builds its first image")
    properties["termination_protection"] = False
    stack = Stack(scope, names.first_image, **properties)
    bucket = CfnParameter(stack, BUCKET).value_as_string
    ImageBuild(stack, configuration, names, Arns(stack, names), source_bucket=bucket, tag=tag)
    apply_boundary(stack, configuration.environment.permissions_boundary)

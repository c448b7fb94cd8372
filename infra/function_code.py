"""Turns the functions' zip into a CDK asset."""

from aws_cdk import aws_lambda as lambda_

from .packaging.packages import CodeZip


def create_code(code: CodeZip) -> lambda_.Code:
    """Return the code for one function. The CDK doesn't let stacks share this object."""
    return lambda_.Code.from_asset(str(code.file), asset_hash=code.source_hash)

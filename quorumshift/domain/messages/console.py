"""Builds links to the AWS console. A link is empty if the ARN or its partition is unrecognized."""

from collections.abc import Callable
from typing import NamedTuple
from urllib.parse import quote

_HOSTS = {
    "aws": "console.aws.amazon.com",
    "aws-cn": "console.amazonaws.cn",
    "aws-us-gov": "console.amazonaws-us-gov.com",
}
"""Partition → host; the region goes before it (AWS Management Console User Guide, "Working with AWS
Regions"; the other two are from the user guides of AWS in China and AWS GovCloud (US))."""

_ARN_PARTS = 6


def link_to_execution(arn: str) -> str:
    """Return the URL of a Step Functions execution."""
    return _build_link(
        arn, lambda parts: f"states/home?region={parts.region}#/v2/executions/details/{arn}"
    )


def link_to_build(arn: str) -> str:
    """Return the URL of a CodeBuild build (``…:build/<project>:<id>``), with its phases and log."""

    def path(parts: _ArnParts) -> str:
        project = parts.resource.removeprefix("build/").partition(":")[0]
        projects = f"codesuite/codebuild/{parts.account}/projects/{project}"
        return f"{projects}/{quote(parts.resource)}/?region={parts.region}"

    return _build_link(arn, path)


def link_to_alarm(arn: str) -> str:
    """Return the URL of a CloudWatch alarm (``…:alarm:<name>``)."""

    def path(parts: _ArnParts) -> str:
        name = quote(parts.resource.removeprefix("alarm:"), safe="")
        return f"cloudwatch/home?region={parts.region}#alarmsV2:alarm/{name}"

    return _build_link(arn, path)


def link_to_dashboard(name: str, arn_in_region: str, *, by_region: bool) -> str:
    """Return the URL of a service's dashboard, given the ARN of any resource in its region.
    ``by_region`` means that the dashboard's name ends with the region."""

    def path(parts: _ArnParts) -> str:
        full_name = f"{name}-{parts.region}" if by_region else name
        return f"cloudwatch/home?region={parts.region}#dashboards/dashboard/{full_name}"

    return _build_link(arn_in_region, path)


class _ArnParts(NamedTuple):
    """The parts of an ARN after ``arn:<partition>:<service>:``.

    ``region``: such as ``eu-west-1``.
    ``account``: its number.
    ``resource``: the rest, such as ``build/<project>:<id>``.
    """

    region: str
    account: str
    resource: str


def _build_link(arn: str, path: Callable[[_ArnParts], str]) -> str:
    """Build a console link. Empty if ``arn`` is invalid, or its partition's console is unknown."""
    parts = arn.split(":", _ARN_PARTS - 1)
    if len(parts) != _ARN_PARTS:
        return ""
    prefix, partition, _, region, account, resource = parts
    host = _HOSTS.get(partition)
    if prefix != "arn" or host is None:
        return ""
    location = _ArnParts(region, account, resource)
    return f"https://{location.region}.{host}/{path(location)}"

"""Builds links to the AWS console."""

from __future__ import annotations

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


def execution_page(arn: str) -> str:
    """The page of an execution of a state machine. Empty if the console is not known."""
    return _page(arn, lambda at: f"states/home?region={at.region}#/v2/executions/details/{arn}")


def build_page(arn: str) -> str:
    """The page of a build (``…:build/<project>:<id>``), with its phases and its log."""

    def path(at: _ArnParts) -> str:
        project = at.resource.removeprefix("build/").partition(":")[0]
        projects = f"codesuite/codebuild/{at.account}/projects/{project}"
        return f"{projects}/{quote(at.resource)}/?region={at.region}"

    return _page(arn, path)


def alarm_page(arn: str) -> str:
    """The page of a CloudWatch alarm (``…:alarm:<name>``)."""

    def path(at: _ArnParts) -> str:
        name = quote(at.resource.removeprefix("alarm:"), safe="")
        return f"cloudwatch/home?region={at.region}#alarmsV2:alarm/{name}"

    return _page(arn, path)


def dashboard_page(name: str, beside: str, *, by_region: bool) -> str:
    """The page of a service's dashboard. ``beside``: the ARN of anything in its region."""

    def path(at: _ArnParts) -> str:
        whole = f"{name}-{at.region}" if by_region else name
        return f"cloudwatch/home?region={at.region}#dashboards/dashboard/{whole}"

    return _page(beside, path)


class _ArnParts(NamedTuple):
    """The parts of an ARN after ``arn:<partition>:<service>:``.

    ``region``: such as ``eu-west-1``.
    ``account``: its number.
    ``resource``: the rest, such as ``build/<project>:<id>``.
    """

    region: str
    account: str
    resource: str


def _page(arn: str, path: Callable[[_ArnParts], str]) -> str:
    """Build a console link. Empty if ``arn`` is invalid, or its partition's console is unknown."""
    kind, *parts = arn.split(":", _ARN_PARTS - 1)
    host = _HOSTS.get(parts[0]) if kind == "arn" and len(parts) == _ARN_PARTS - 1 else None
    if host is None:
        return ""
    place = _ArnParts(*parts[2:])
    return f"https://{place.region}.{host}/{path(place)}"

"""Finds the guards that are installed in a region, and reads what each one guards.

The variables of its functions say that in every release. A newer stack also keeps its whole
configuration.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, chunks, paginate
from quorumshift.config.settings import PREFIX
from quorumshift.domain.serialization import get_mapping
from quorumshift.names import GUARDS, PLACE, STORED, STORED_BLUE_GREEN, Names
from quorumshift.states import OBSERVE

Json = Mapping[str, Any]
WORKERS = 10
"""So many connections a client of botocore keeps."""
_OUR_TAGS = {"service", "environment", "Name"}


@dataclass(frozen=True, slots=True)
class InstalledGuard:
    """A guard, as far as one call tells.

    ``name``: its ``service.name``.
    ``variables``: those of its functions.
    ``release``: its version.
    ``stored``: its configuration, as ``as_stored`` wrote it.
    ``in_own_app``: it is a construct in the team's own CDK app.
    ``stored_blue_green``: the configuration, if this is a blue/green stack instead.
    """

    name: str
    variables: Json
    release: str = ""
    stored: str = ""
    in_own_app: bool = False
    stored_blue_green: str = ""

    @property
    def cluster(self) -> str:
        """The ECS cluster."""
        return self._variable("CLUSTER")

    @property
    def services(self) -> tuple[str, ...]:
        """The ECS services that run its nodes."""
        return tuple((self._variable("SERVICES") or self._variable("SERVICE")).split())

    @property
    def by_guard(self) -> bool:
        """Its ``names.by_guard``."""
        return bool(self._variable("GUARD"))

    @property
    def by_region(self) -> bool:
        """Its ``names.by_region``. A variable that has its default is left out."""
        return bool(self._variable("BY_REGION"))

    @property
    def store(self) -> str:
        """See ``Names.store``."""
        return self._variable("GUARD") or self._variable("SERVICE")

    @property
    def place(self) -> str:
        """Its services, as ``init --from-service`` takes them."""
        return f"{self.cluster}/{','.join(self.services)}"

    def covers(self, cluster: str, services: Collection[str]) -> bool:
        """Whether it guards one of these services."""
        return cluster == self.cluster and not {*services}.isdisjoint(self.services)

    def _variable(self, name: str) -> str:
        return str(self.variables.get(PREFIX + name, ""))


def read_guard(cloudformation: Any, name: str) -> InstalledGuard | None:
    """Read one guard from its template; ``None``: no stack of ours has that name."""
    try:
        template = cloudformation.get_template(StackName=Names(name).stack)["TemplateBody"]
    except ClientError as error:
        if aws_error_code(error) == "ValidationError":  # which means that there is none
            return None
        raise
    return guard_in(template, name) if isinstance(template, dict) else None


def guard_in(template: Json, name: str) -> InstalledGuard | None:
    """Return the guard that a template describes."""
    resources = get_mapping(template, "Resources")
    properties = [get_mapping(one, "Properties") for one in resources.values()]
    observe = Names(name).function(OBSERVE)
    function = next((one for one in properties if one.get("FunctionName") == observe), None)
    if function is None:
        return None
    notes = [get_mapping(one, "Metadata") for one in resources.values()]
    blue_green = (one.get(STORED_BLUE_GREEN) for one in notes)
    kept = next((one for one in notes if STORED in one), None)
    return InstalledGuard(
        name,
        get_mapping(get_mapping(function, "Environment"), "Variables"),
        stored=kept[STORED] if kept else "",
        in_own_app="/" in kept[PLACE] if kept else _looks_nested(resources, name),
        stored_blue_green=next((one for one in blue_green if isinstance(one, str)), ""),
    )


def _looks_nested(resources: Json, name: str) -> bool:
    """An earlier release does not say where its stack is in the app. But the CDK writes that path
    into the ids of rules and permissions, and the team's tags onto the resources."""
    nested = re.compile(rf"(?:from|AllowEventRule)\w+{name.replace('-', '')}deployment")
    lists = (get_mapping(one, "Properties").get("Tags") for one in resources.values())
    tags = {tag["Key"] for one in lists if isinstance(one, list) for tag in one}
    return any(map(nested.search, resources)) or bool(tags - _OUR_TAGS)


def every_guard(cloudformation: Any, lambdas: Any) -> list[InstalledGuard]:
    """Return the guards of the region by name. CloudFormation allows few calls a second, so Lambda
    is asked for the variables. A guard whose function does not exist has none."""

    def read(stack: Json) -> InstalledGuard:
        name = stack["StackName"].removesuffix(Names("").stack)
        outputs = {one["OutputKey"]: one["OutputValue"] for one in stack.get("Outputs", ())}
        release = outputs.get("DeploymentVersion", "")
        return InstalledGuard(name, _variables(lambdas, name), release)

    with ThreadPoolExecutor(WORKERS) as pool:
        return sorted(pool.map(read, _stacks(cloudformation)), key=lambda one: one.name)


def _stacks(cloudformation: Any) -> Iterator[Json]:
    for stack in paginate(cloudformation.describe_stacks, "Stacks", "NextToken"):
        if stack.get("Description", "").endswith(f": {GUARDS}"):
            yield stack


def _variables(lambdas: Any, name: str) -> Json:
    try:
        found = lambdas.get_function(FunctionName=Names(name).function(OBSERVE))["Configuration"]
    except ClientError as error:
        if aws_error_code(error) == "ResourceNotFoundException":
            return {}
        raise
    return get_mapping(get_mapping(found, "Environment"), "Variables")


def has_services(ecs: Any, guard: InstalledGuard) -> bool:
    """Whether one of its services still exists. If we may not ask, it is taken to."""
    try:
        pages = (
            ecs.describe_services(cluster=guard.cluster, services=some)["services"]
            for some in chunks(guard.services, 10)
        )
        return any(one.get("status") == "ACTIVE" for page in pages for one in page)
    except ClientError as error:
        return aws_error_code(error) != "ClusterNotFoundException"

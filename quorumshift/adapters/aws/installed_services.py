"""Finds the guards and blue/green pipelines in a region, and reads which services they deploy.

In every release, the Lambda functions' environment variables identify the services. Newer stacks
also store the whole configuration in their template.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import EcsClient, aws_error_code, paginate
from quorumshift.adapters.aws.ecs.reader import describe_services
from quorumshift.config.settings import PREFIX
from quorumshift.domain.environments import STATED_NAME_OUTPUT
from quorumshift.domain.serialization import get_mapping
from quorumshift.names import (
    BLUE_GREEN_CONFIG_KEY,
    BLUE_GREEN_DESCRIPTION_SUFFIX,
    CDK_PATH_KEY,
    GUARD_CONFIG_KEY,
    GUARD_DESCRIPTION_SUFFIX,
    Names,
)
from quorumshift.states import OBSERVE, SAVE_SNAPSHOT

Json = Mapping[str, Any]
WORKERS = 10
"""Matches the size of a botocore client's connection pool."""
_VERSION_OUTPUT = "DeploymentVersion"
_OUR_TAGS = {"service", "environment", "Name"}


@dataclass(frozen=True, slots=True)
class InstalledService:
    """An installed guard or pipeline. Which fields are set depends on the call that found it.

    ``name``: its ``service.name``.
    ``variables``: its Lambda functions' environment variables.
    ``release``: its version.
    ``stored``: a guard's configuration, as ``as_stored`` wrote it.
    ``in_own_app``: it is a construct in the team's own CDK app.
    ``stored_blue_green``: a pipeline's configuration.
    ``tagged_environment``: its ``environment`` tag, unless the team's app may have replaced ours.
    ``snapshot_memory``: the megabytes of the function that saves snapshots, or 0 if there is none.
    ``states_environment``: its configuration file stated ``environment.name``.
    """

    name: str
    variables: Json
    release: str = ""
    stored: str = ""
    in_own_app: bool = False
    stored_blue_green: str = ""
    tagged_environment: str = ""
    snapshot_memory: int = 0
    states_environment: bool = False

    @property
    def cluster(self) -> str:
        """The ECS cluster."""
        return self._get_variable("CLUSTER")

    @property
    def services(self) -> tuple[str, ...]:
        """The ECS services that run its nodes."""
        return tuple((self._get_variable("SERVICES") or self._get_variable("SERVICE")).split())

    @property
    def by_guard(self) -> bool:
        """Whether its stored state is named after the guard instead of the ECS service."""
        return bool(self._get_variable("GUARD"))

    @property
    def by_region(self) -> bool:
        """Whether its dashboard's and GitHub role's names end with the region. The variable is
        absent if they don't."""
        return bool(self._get_variable("BY_REGION"))

    @property
    def store(self) -> str:
        """The name under which the guard stores its state (``Names.store``)."""
        return self._get_variable("GUARD") or self._get_variable("SERVICE")

    @property
    def place(self) -> str:
        """Its services, as ``init --from-service`` takes them."""
        return f"{self.cluster}/{','.join(self.services)}"

    def covers(self, cluster: str, services: Collection[str]) -> bool:
        """Whether it guards one of these services."""
        return cluster == self.cluster and not {*services}.isdisjoint(self.services)

    def _get_variable(self, name: str) -> str:
        return str(self.variables.get(PREFIX + name, ""))


def read_installed_service(cloudformation: Any, name: str) -> InstalledService | None:
    """Read the deployment stack's template, or return ``None`` if we have no such stack."""
    try:
        template = cloudformation.get_template(StackName=Names(name).stack)["TemplateBody"]
    except ClientError as error:
        if aws_error_code(error) == "ValidationError":  # which means that there is none
            return None
        raise
    return parse_deployment_template(template, name) if isinstance(template, dict) else None


def parse_deployment_template(template: Json, name: str) -> InstalledService | None:
    """Return what a template describes, or ``None`` if it has no ``Observe`` function."""
    resources = get_mapping(template, "Resources")
    properties = [get_mapping(resource, "Properties") for resource in resources.values()]

    def find_function(state: str) -> Json | None:
        wanted = Names(name).function(state)
        return next((entry for entry in properties if entry.get("FunctionName") == wanted), None)

    function = find_function(OBSERVE)
    if function is None:
        return None
    metadata = [get_mapping(resource, "Metadata") for resource in resources.values()]
    blue_green = (entry.get(BLUE_GREEN_CONFIG_KEY) for entry in metadata)
    config_metadata = next((entry for entry in metadata if GUARD_CONFIG_KEY in entry), None)
    # A construct path with a slash means that the guard is nested in another construct.
    in_own_app = (
        "/" in config_metadata[CDK_PATH_KEY] if config_metadata else _looks_nested(resources, name)
    )
    outputs = get_mapping(template, "Outputs")
    return InstalledService(
        name,
        get_mapping(get_mapping(function, "Environment"), "Variables"),
        release=str(get_mapping(outputs, _VERSION_OUTPUT).get("Value", "")),
        stored=config_metadata[GUARD_CONFIG_KEY] if config_metadata else "",
        in_own_app=in_own_app,
        stored_blue_green=next((value for value in blue_green if isinstance(value, str)), ""),
        tagged_environment="" if in_own_app else _find_environment_tag(function),
        snapshot_memory=(find_function(SAVE_SNAPSHOT) or {}).get("MemorySize", 0),
        states_environment=STATED_NAME_OUTPUT in outputs,
    )


def _find_environment_tag(resource: Json) -> str:
    tags = resource.get("Tags", ())
    return next((str(tag["Value"]) for tag in tags if tag["Key"] == "environment"), "")


def _looks_nested(resources: Json, name: str) -> bool:
    """Guess whether the stack is part of the team's own CDK app, which earlier releases don't
    record. The CDK writes the construct path into the IDs of rules and permissions, and adds the
    team's tags to the resources."""
    nested = re.compile(rf"(?:from|AllowEventRule)\w+{name.replace('-', '')}deployment")
    tag_lists = (get_mapping(resource, "Properties").get("Tags") for resource in resources.values())
    tags = {tag["Key"] for tag_list in tag_lists if isinstance(tag_list, list) for tag in tag_list}
    return any(map(nested.search, resources)) or bool(tags - _OUR_TAGS)


def list_guards(cloudformation: Any, lambdas: Any) -> list[InstalledService]:
    """List the region's guards with their variables, sorted by name."""
    guards, _ = list_deployment_stacks(cloudformation)
    return add_variables(guards, lambdas)


def list_deployment_stacks(
    cloudformation: Any,
) -> tuple[list[InstalledService], list[InstalledService]]:
    """List the region's guards and its blue/green pipelines, each sorted by name. Their variables
    are empty."""
    stacks = list(paginate(cloudformation.describe_stacks, "Stacks", "NextToken"))

    def select(suffix: str) -> list[InstalledService]:
        ours = (stack for stack in stacks if stack.get("Description", "").endswith(f": {suffix}"))
        return sorted(map(_parse_stack_summary, ours), key=lambda stack: stack.name)

    return select(GUARD_DESCRIPTION_SUFFIX), select(BLUE_GREEN_DESCRIPTION_SUFFIX)


def _parse_stack_summary(stack: Json) -> InstalledService:
    outputs = {output["OutputKey"]: output["OutputValue"] for output in stack.get("Outputs", ())}
    return InstalledService(
        # The stack name for an empty guard name is just the suffix that all of them have.
        stack["StackName"].removesuffix(Names("").stack),
        variables={},
        release=outputs.get(_VERSION_OUTPUT, ""),
        tagged_environment=_find_environment_tag(stack),
    )


def add_variables(guards: Iterable[InstalledService], lambdas: Any) -> list[InstalledService]:
    """Return the guards with their variables, which are fetched in parallel."""

    def read(guard: InstalledService) -> InstalledService:
        return replace(guard, variables=fetch_variables(lambdas, guard.name))

    with ThreadPoolExecutor(WORKERS) as pool:
        return list(pool.map(read, guards))


def fetch_variables(lambdas: Any, name: str) -> Json:
    """Return the ``Observe`` function's variables, which are empty if it doesn't exist. They come
    from Lambda because CloudFormation's rate limit is low."""
    try:
        function = lambdas.get_function(FunctionName=Names(name).function(OBSERVE))["Configuration"]
    except ClientError as error:
        if aws_error_code(error) == "ResourceNotFoundException":
            return {}
        raise
    return get_mapping(get_mapping(function, "Environment"), "Variables")


def has_services(ecs: EcsClient, guard: InstalledService) -> bool:
    """Whether any of the guard's services still exists. Assume so if ECS denies the request."""
    try:
        services = describe_services(ecs, guard.cluster, guard.services)
        return any(service.is_active for service in services)
    except ClientError as error:
        return aws_error_code(error) != "ClusterNotFoundException"

"""Synthesizes the stacks of each service, in their order: network, service, deployment.

A stack is left out if everything in it is *adopted*: it already exists, and is listed in
``[adopt]``. Importing this module imports the CDK, which takes seconds and starts Node. So
``infra/app.py`` checks the configurations first.
"""

import json
import tempfile
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from aws_cdk import Annotations, App, CfnOutput, Environment, Stack
from constructs import Construct

from quorumshift import bundle
from quorumshift.config import Configuration
from quorumshift.domain.releases import VERSION

from .deployment.engine import resources_of
from .environment_check import add_environment_check
from .network import NetworkStack, is_needed
from .packaging import libraries, packages
from .packaging.packages import Artifacts, CodeZip
from .permissions.roles import apply_boundary
from .resources import NetworkResources, ServiceResources
from .service.stack import ServiceStack
from .update_check import UpdateCheck

ROOT = bundle.root()
WORKFLOWS = ROOT / "workflows" / "golden"


@dataclass(frozen=True, slots=True)
class Stacks:
    """The stacks of one service. A stack that has nothing to create is ``None``."""

    network: NetworkStack | None
    service: ServiceStack | None
    deployment: Stack


def add_stacks(
    scope: Construct,
    configuration: Configuration,
    artifacts: Artifacts,
    env: Environment | None = None,
) -> Stacks:
    """Add the stacks of one service to ``scope``, in the account and region of ``env``."""
    earlier_stacks: list[Stack] = []
    network_stack, service_stack = None, None
    if is_needed(configuration):  # the network stack has a VPC, security group or rule to create
        network_stack = NetworkStack(scope, configuration, env)
        network = network_stack.resources
        earlier_stacks.append(network_stack)
    else:
        network = NetworkResources.adopted(configuration)
    if configuration.adopt.service:
        traffic = None  # a blue/green stack then takes the load balancer from [adopt]
        service = ServiceResources.adopted(configuration)
    else:
        service_stack = ServiceStack(scope, configuration, network, artifacts, env)
        traffic, service = service_stack.traffic, service_stack.service
        _deploy_after(service_stack, earlier_stacks)
        earlier_stacks.append(service_stack)
    stack_type = resources_of(configuration).deployment_stack  # depends on the engine
    deployment = stack_type(scope, configuration, network, traffic, service, artifacts, env)
    _deploy_after(deployment, earlier_stacks)
    # Let each stack refuse updates that would harm the tasks. The guard of an adopted service needs
    # no such check, because its stack owns nothing that the tasks depend on.
    if configuration.checks_updates:
        for stack in earlier_stacks:
            UpdateCheck(stack, configuration, artifacts)
        UpdateCheck(deployment, configuration, artifacts).add_connection_check()
    for stack in (*earlier_stacks, deployment):
        # Record our version as an output, such as NetworkVersion. With a tag, CloudFormation would
        # update every resource with each release, including the listeners.
        CfnOutput(stack, f"{stack.node.id.rpartition('-')[2].title()}Version", value=VERSION)
        add_environment_check(stack, configuration)
        # cfn-lint warns that no resource uses that check's parameter, and of the redundant but
        # harmless DependsOn from each function to its role.
        stack.add_metadata("cfn-lint", {"config": {"ignore_checks": ["W2001", "W3005"]}})
        # Don't set the feature flag instead: a team's own app may have chosen another value.
        Annotations.of(stack).acknowledge_warning(
            "@aws-cdk/core:crossStackReferencesDefaultStrong",
            "exports prevent the deletion of resources that another stack uses",
        )
        apply_boundary(stack, configuration.environment.permissions_boundary)
    return Stacks(network_stack, service_stack, deployment)


def _deploy_after(stack: Stack, earlier_stacks: Iterable[Stack]) -> None:
    """Add explicit dependencies on the earlier stacks. The CDK may not infer them, because
    ``stack`` needs their security group rules and ECS service without referring to those resources.
    """
    for earlier_stack in earlier_stacks:
        stack.add_stack_dependency(earlier_stack)


def synthesize(
    configurations: Sequence[Configuration],
    output: Path,
    workflows: Path = WORKFLOWS,
    layer: Path | None = None,
    prepare: Callable[[App], None] = lambda _: None,
) -> Path:
    """Write the cloud assembly to ``output``, and return that folder. Raises ``CannotBuild``.

    ``workflows`` is the folder of the rendered state machines, and ``layer`` is a folder of
    preinstalled libraries. ``prepare`` is called with the empty app, for example to add checks.
    """
    with tempfile.TemporaryDirectory(prefix="quorumshift-code-") as folder:
        lambda_packages = LambdaPackages(Path(folder), layer)
        # The CDK's built-in linter only warns, and takes half of the time. Our tests lint the
        # templates instead. Its stack traces would show only jsii's internals.
        app = App(
            outdir=str(output),
            analytics_reporting=False,
            builtin_cloud_formation_validation=False,
            stack_traces=False,
        )
        prepare(app)
        for configuration in configurations:
            add_stacks(app, configuration, lambda_packages.build(configuration, workflows))
        app.synth()
    _escape_non_ascii(output)
    return output


def _escape_non_ascii(assembly: Path) -> None:
    """Rewrite the templates with JSON escapes. The CDK writes non-ASCII characters as they are, and
    CloudFormation's GetTemplate would return ``?`` for them."""
    for file in assembly.glob("*.template.json"):
        if not (content := file.read_bytes()).isascii():
            file.write_text(json.dumps(json.loads(content), indent=1), encoding="ascii")


class LambdaPackages:
    """Builds Lambda zips in ``folder``, once for all the services that need the same zip.

    If ``libraries_folder`` is set, the layer is made from that folder instead of downloads.
    """

    def __init__(self, folder: Path, libraries_folder: Path | None = None) -> None:
        self._folder, self._libraries_folder = folder, libraries_folder
        self._code: dict[tuple[str, bool], CodeZip] = {}
        self._layers: dict[str, Path] = {}

    def build(self, configuration: Configuration, workflows: Path = WORKFLOWS) -> Artifacts:
        """Return everything that the service's stacks deploy. Raises ``CannotBuild``."""
        cryptography = self._cryptography_layer if configuration.raft.secure else None
        code, layer = self.build_code(configuration), self.build_layer(configuration)
        return Artifacts(code, workflows, layer, cryptography)

    @cached_property
    def _cryptography_layer(self) -> Path:
        folder = self._libraries_folder
        if folder is None:
            folder = libraries.build_layer(
                ROOT, self._folder / "cryptography", "x86_64", (), libraries.CERTIFICATES_FILE
            )
        elif not (folder / "python" / "cryptography").is_dir():
            raise libraries.CannotBuild(
                f"{folder / 'python'} has no cryptography package, which raft.secure requires. "
                f"Install {libraries.CERTIFICATES_FILE} there, for Python {libraries.PYTHON} on "
                "Linux x86-64"
            )
        return packages.zip_folder(folder, self._folder / "cryptography.zip")

    def build_code(self, configuration: Configuration) -> CodeZip:
        """Return the functions' zip, which differs between services only in the database's CA
        file, and in whether it has the guard."""
        certificates, with_guard = configuration.database.certificates, configuration.uses_guard
        if (key := (certificates, with_guard)) not in self._code:
            target = self._folder / f"code-{len(self._code)}.zip"
            self._code[key] = packages.write_code_zip(
                ROOT, target, certificates, with_guard=with_guard
            )
        return self._code[key]

    def build_layer(self, configuration: Configuration) -> Path | None:
        """Return the layer's zip, or ``None`` if the service needs none. Raises ``CannotBuild``."""
        if not libraries.needs_libraries(configuration):
            return None
        architecture = configuration.functions.architecture
        unused = libraries.find_unused(configuration)  # those that only other servers need
        name = "-without-".join((architecture, *unused))
        if name not in self._layers:
            folder = self._libraries_folder
            if folder is None:
                folder = libraries.build_layer(ROOT, self._folder / name, architecture, unused)
            target = self._folder / f"libraries-{name}.zip"
            self._layers[name] = packages.zip_folder(folder, target)
        return self._layers[name]

"""What ``init --from-service`` has read of a running service, and what follows from it."""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from quorumshift import registry
from quorumshift.adapters.aws.load_balancer import Balancer, Listener, TargetGroup
from quorumshift.adopt import presets
from quorumshift.adopt.recognition import ServerMatch, is_agent, is_sidecar, recognise_server
from quorumshift.doctor.liveness import is_liveness_command, is_liveness_path
from quorumshift.doctor.preset_fit import is_in_cluster_mode
from quorumshift.domain.deployment.existing_service import OF_CODEDEPLOY
from quorumshift.domain.ecs.services import ON_DEMAND, SPOT, ServiceDescription, Target
from quorumshift.domain.ecs.task_definitions import Container, Definition
from quorumshift.domain.request.images import EcrRegistry, parse_ecr_host, repository_of
from quorumshift.names import HOOKS, Names, to_kebab_case

_LONGEST_NAME = 25


@dataclass(frozen=True, slots=True)
class Safeguards:
    """The service's current deployment settings.

    ``config``: how traffic moves, as ``deployment.config`` writes it.
    ``traffic_minutes``: how long that takes.
    ``rounded``: the percentage of ECS that ``config`` has rounded; 0: it is exact.
    ``wait_minutes``: how long blue stays afterwards; ``None``: not known.
    ``manual_minutes``: how long CodeDeploy waits for the operator before it moves traffic.
    ``keeps_blue``: CodeDeploy never stops the old tasks.
    ``alarms``: names of those that stop a deployment.
    ``alarms_off``: names of those that would, but are switched off.
    ``appspec_hooks``: event and function of each hook in the last AppSpec.
    ``hook_roles``: name of each function that ECS invokes, and ARN of the role that calls it.
    ``pauses``: the stages at which ECS waits for the operator.
    """

    config: str = ""
    traffic_minutes: int = 0
    rounded: float = 0
    wait_minutes: int | None = None
    manual_minutes: int = 0
    keeps_blue: bool = False
    alarms: tuple[str, ...] = ()
    alarms_off: tuple[str, ...] = ()
    appspec_hooks: tuple[tuple[str, str], ...] = ()
    hook_roles: frozenset[tuple[str, str]] = frozenset()
    pauses: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class RunningService:
    """What was read of a service. An empty field was not read, or does not exist.

    ``cluster``: its name.
    ``service``: its name.
    ``controller``: the type of its deployment controller.
    ``desired``: how many tasks it should have.
    ``ecs``: the service's other settings.
    ``registry``: the one of its account and region.
    ``rolls``: it has rolling deployments, and is guarded in place.
    ``siblings``: the services of the other nodes, if there are several.
    ``noticed``: the names of services that were not named, and look like further nodes.
    ``definition``: the task definition that it runs.
    ``target``: the container and port that the load balancer talks to.
    ``vpc``: id.
    ``subnets``: ids of the tasks' subnets.
    ``security_groups``: ids of the tasks' security groups.
    ``target_group``: the one that serves, if the service has blue/green deployments.
    ``balancer``: the load balancer. It has only an ARN if it could not be read.
    ``balancer_kind``: ``application``, ``network``, ``gateway`` or ``classic``.
    ``groups``: ARNs of the target groups; the one that serves comes first.
    ``production``: the production listener.
    ``test``: the test listener.
    ``left_behind``: the listeners and rules that forward to ``groups``, and that no deployment
    moves.
    ``application``: its name in CodeDeploy.
    ``deployment_group``: its name in CodeDeploy.
    ``without_group``: all deployment groups were read, and none deploys it.
    ``safeguards``: of its deployments.
    ``namesake``: somebody else's stack or application with a name that ours would have.
    ``neighbour``: the services that the guard with such a name has, if they are others.
    ``our_stack``: a stack of quorumshift with such a name.
    ``by_guard``, ``by_region``: the keys of ``[names]`` with which that stack was made.
    ``unseen``: what could not be read, one sentence each.
    ``chosen``: the preset that the operator has named.
    ``empty_disks``: no volume of its revision outlives a task.
    ``target_check``: port and path of a rolling service's health check by plain HTTP.
    """

    cluster: str
    service: str
    controller: str
    desired: int = 0
    ecs: ServiceDescription = field(default_factory=ServiceDescription)
    registry: EcrRegistry | None = None
    rolls: bool = False
    siblings: tuple[RunningService, ...] = ()
    noticed: tuple[str, ...] = ()
    definition: Definition = field(default_factory=Definition)
    target: Target = field(default_factory=Target)
    vpc: str = ""
    subnets: tuple[str, ...] = ()
    security_groups: tuple[str, ...] = ()
    target_group: TargetGroup = field(default_factory=TargetGroup)
    balancer: Balancer = field(default_factory=Balancer)
    balancer_kind: str = ""
    groups: tuple[str, ...] = ()
    production: Listener | None = None
    test: Listener | None = None
    left_behind: tuple[str, ...] = ()
    application: str = ""
    deployment_group: str = ""
    without_group: bool = False
    safeguards: Safeguards = Safeguards()
    namesake: str = ""
    neighbour: str = ""
    our_stack: str = ""
    by_guard: bool = False
    by_region: bool = False
    unseen: tuple[str, ...] = ()
    observe_only: bool = field(default=False, kw_only=True)
    """Whether ``--observe`` was given."""
    chosen: str = ""
    empty_disks: bool = False
    target_check: tuple[int, str] | None = None

    @property
    def services(self) -> tuple[RunningService, ...]:
        """This one and its siblings."""
        return (self, *self.siblings)

    @property
    def stem(self) -> str:
        """The name of the service, or what those of all services begin with: ``zk`` of ``zk-1``."""
        if not self.siblings:
            return self.service
        common = self.service
        while not all(one.service.startswith(common) for one in self.siblings):
            common = common[:-1]
        return common.rstrip("-_0123456789") or self.cluster

    @property
    def nodes(self) -> int:
        """How many tasks all services want."""
        return sum(one.desired for one in self.services)

    @property
    def other_security_groups(self) -> tuple[str, ...]:
        """A group of each sibling that is in none of those before it."""
        groups = list(self.security_groups[:1])
        for one in self.siblings:
            if not {*groups} & {*one.security_groups}:
                groups += one.security_groups[:1]
        return tuple(groups[1:])

    @property
    def capacity(self) -> dict[str, int]:
        """The weight of each capacity provider that has one."""
        return {one.provider: one.weight for one in self.ecs.serving.capacity if one.weight}

    @property
    def foreign_capacity(self) -> set[str]:
        """The launch type and capacity providers that are not Fargate's."""
        return {self.ecs.serving.launch_type, *self.capacity} - {"", ON_DEMAND, SPOT}

    @property
    def name(self) -> str:
        """The value for ``service.name``."""
        name = short_name(f"{self.cluster}-{self.stem}" if self.neighbour else self.stem)
        return f"{name[: _LONGEST_NAME - 3].rstrip('-')}-qs" if self.namesake else name

    @property
    def obstacle(self) -> str:
        """Why a second service must be created beside this one (docs/blue-green/adopting.md);
        empty: this one can be deployed."""
        if self.rolls:
            return ""
        if foreign := self.foreign_capacity:
            return f"its tasks run on {', '.join(sorted(foreign))} instead of Fargate"
        if (targets := len(self.ecs.serving_targets)) > 1:
            return (
                f"it uses {targets} target groups, and a deployment can shift traffic for only one"
            )
        if self.controller not in ("ECS", OF_CODEDEPLOY):
            return f"it uses the {self.controller} deployment controller"
        if self.controller == "ECS" and len(self.groups) < 2:
            return "it has no alternate target group"
        if self.test is not None and self.production and self.test.arn == self.production.arn:
            return "its test listener rule is on the production listener"
        return ""

    @property
    def is_ours_to_deploy(self) -> bool:
        """Whether this service can be deployed as it is."""
        return not self.obstacle

    @property
    def has_group(self) -> bool:
        """Whether the service is adopted with a deployment group. An unreadable group counts."""
        by_codedeploy = self.controller == OF_CODEDEPLOY
        return self.is_ours_to_deploy and by_codedeploy and not self.without_group

    @property
    def is_guarded(self) -> bool:
        """Whether ECS already invokes all of our hooks, judging by the functions' names."""
        names = [name for name, _ in self.safeguards.hook_roles]
        return all(any(name.endswith(to_kebab_case(hook)) for name in names) for hook in HOOKS)

    @property
    def own_alarms(self) -> tuple[str, ...]:
        """The team's alarms, without those that a stack of ours has made."""
        ours = Names(self.name).alarms if self.our_stack else ()
        names = (name for one in self.services for name in one.safeguards.alarms)
        return tuple(name for name in dict.fromkeys(names) if name not in ours)

    @property
    def container(self) -> Container | None:
        """The container that the load balancer talks to."""
        return self.definition.find_container(self.target.container) if self.target.port else None

    @property
    def containers(self) -> list[Container]:
        """All containers, starting with the one behind the load balancer."""
        return sorted(self.definition.containers, key=lambda one: one is not self.container)

    @property
    def app(self) -> Container | None:
        """The container whose image a deployment most likely replaces: no sidecar, with an image
        from ECR, and of those the load balancer's, or else the Raft server's."""
        return min(
            self.containers,
            key=lambda one: (
                is_sidecar(one),
                not _find_registry(one),
                one is not self.container,
                -recognise_server([one], include_presets=self.rolls).weight,
            ),
            default=None,
        )

    @property
    def other_containers(self) -> tuple[str, ...]:
        """The names of ``app`` in those siblings that have no container of its name."""
        name = self.app.name if self.app else ""
        differ = (one for one in self.siblings if name not in (c.name for c in one.containers))
        return tuple(dict.fromkeys(one.app.name for one in differ if one.app))

    @property
    def recognised(self) -> ServerMatch:
        """Its server. All containers of a task share its address."""
        containers = (each for one in self.services for each in one.containers)
        return recognise_server(containers, include_presets=self.rolls)

    @property
    def server_kind(self) -> str:
        """The kind of its server; empty: it is not known, and cannot be declared."""
        return registry.ANY_SERVER if self.preset else self.chosen or self.recognised.server

    @property
    def preset(self) -> str:
        """The preset for its server; empty: it needs none, or has no rolling deployments."""
        if self.has_unsupported_mode:
            return presets.OTHER
        found = self.chosen or self.recognised.server or presets.OTHER * self.rolls
        return found if found in presets.list_names() and not self._fits_built_in(found) else ""

    def _fits_built_in(self, server: str) -> bool:
        """Whether a server has built-in support that covers all of these services."""
        return server in registry.SERVERS and all(
            registry.server_kind(server).replaces_preset(service.desired, container.environment)
            for service in self.services
            for container in service.containers
        )

    @property
    def counts_votes(self) -> bool:
        """See ``ServerKind.counts_votes``."""
        return registry.server_kind(self.dialect).counts_votes

    @property
    def has_unsupported_mode(self) -> bool:
        """Whether the server was recognised, but runs in a mode that its preset doesn't cover."""
        return not self.chosen and is_in_cluster_mode(self.recognised.server, self.containers)

    @property
    def is_guessed(self) -> bool:
        """Whether the operator must confirm ``[raft]``."""
        is_sure = self.recognised.is_sure and not self.has_unsupported_mode
        return self.rolls and not (self.chosen or is_sure)

    @property
    def own_check(self) -> tuple[int, str]:
        """For an unknown server: the port and the line of ``[raft.declared]`` that ask the health
        check which it has already. A sign of life is not enough: in place of such a command it
        names a container to add. The line is empty if there is nothing to go by."""
        ports = (self.target.port,) if self.container else self.app.ports if self.app else ()
        port, path = self.target_check or (0, "")
        port = port or next(iter(ports), 0)
        if path and not is_liveness_path(path):
            return port, f"ready = {json.dumps(path)}"
        checked = [one for one in (self.app, *self.containers) if one and one.health_command]
        for container in checked:
            if not (is_agent(container) or is_liveness_command(container.health_command)):
                return port, f"ready_container = {json.dumps(container.name)}"
        return port, 'ready_container = "ready"' if self.checks_only_life and not path else ""

    @property
    def checks_only_life(self) -> bool:
        """Whether its target group or its server's container asks only for a sign of life."""
        _, path = self.target_check or (0, "")
        if path:
            return is_liveness_path(path)
        return self.app is not None and is_liveness_command(self.app.health_command)

    @property
    def declaration(self) -> str:
        """The TOML tables that ``init`` drafts from the server's preset. A server without one gets
        the generic tables, filled in with the service's ports and readiness check."""
        if self.preset != presets.OTHER:
            has_empty_disks = any(service.empty_disks for service in self.services)
            return presets.render_tables(self.preset, self.name, empty_disks=has_empty_disks)
        port, ready_line = self.own_check
        if self.has_unsupported_mode:  # the operator has to add these health check containers
            ready_line = 'spare_container = "spare"\nready_container = "ready"'
        mapped_ports = self.app.ports if self.app else ()
        peer_port = next((other for other in mapped_ports if other != port), port)
        return presets.render_generic_tables(self.name, port, peer_port, ready_line)

    @property
    def raft_keys(self) -> Mapping[str, Any]:
        """The keys of ``[raft]`` that its server usually has, with the ports that it sets."""
        if self.preset:
            return tomllib.loads(self.declaration)["raft"]
        environments = (each.environment for one in self.services for each in one.containers)
        ports = registry.server_kind(self.dialect).find_ports(environments)
        return {**usual_raft_keys(self.dialect), **ports}

    @property
    def asks_only_ecs(self) -> bool:
        """Whether its preset has no request, so that no function needs to be in its VPC."""
        declared = self.raft_keys[registry.ANY_SERVER] if self.preset else {}
        questions = declared.keys() - {"server"}
        return bool(questions) and all(key.endswith("_container") for key in questions)

    @property
    def dialect(self) -> str:
        """The value for ``raft.dialect``. With blue/green, an unknown server is the team's own."""
        return self.server_kind or registry.OWN_RAFT

    @property
    def grpc(self) -> bool:
        """Whether the health check is a gRPC method."""
        return self.target_group.protocol == "GRPC"

    @property
    def health_elsewhere(self) -> bool:
        """Whether the health check is on another port than the users' requests."""
        if self.grpc or self.container is None:
            return False
        return self.target_group.health_port not in {0, self.target.port}

    @property
    def secured(self) -> bool:
        """Whether the hooks must speak HTTPS."""
        listener = (self.is_ours_to_deploy and self.test) or self.production
        return listener is not None and listener.protocol == "HTTPS"

    @property
    def repository(self) -> str:
        """``host/name`` of the image of ``app``."""
        return repository_of(self.app.image) if self.app else ""

    @property
    def has_own_repository(self) -> bool:
        """Whether the image's repository is in the service's account and region."""
        found = _find_registry(self.app) if self.app else None
        return found is not None and self.registry in (None, found)


def _find_registry(container: Container) -> EcrRegistry | None:
    """The private ECR registry of the container's image; ``None`` if it is from elsewhere."""
    return parse_ecr_host(container.image.partition("/")[0])


def usual_raft_keys(dialect: str) -> dict[str, Any]:
    """Return a server kind's defaults for ``[raft]``."""
    usual = registry.server_kind(dialect).own_keys.defaults
    return {key.removeprefix("raft."): usual[key] for key in usual if key.startswith("raft.")}


def short_name(service: str, suffix: str = "") -> str:
    """A name for ``service.name``: up to 25 small letters, digits and hyphens. AWS reserves
    ``internal-`` in the name of a load balancer."""
    name = re.sub(r"[^a-z0-9-]+", "-", service.lower()).strip("-") or "service"
    if not name[0].isalpha() or len(name) == 1 or name.startswith("internal-"):
        name = f"s-{name}"
    return name[: _LONGEST_NAME - len(suffix)].rstrip("-") + suffix

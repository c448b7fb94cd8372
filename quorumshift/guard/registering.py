"""Finds the revision of the first service that an execution deploys, and refuses an unfit one."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
from quorumshift.domain.errors import DeploymentRefused
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.request.request import PREVIOUS, Request
from quorumshift.guard.decisions import revisions
from quorumshift.guard.decisions.requests import FOLLOW, goes_back, is_automatic
from quorumshift.guard.deployments import RollingDeployments
from quorumshift.guard.model.actions import RegisterVersion
from quorumshift.guard.model.services import Services, primary_revisions
from quorumshift.guard.other_nodes import OtherNodes

Json = dict[str, Any]


class Registrar:
    """Serves one invocation. ``definitions``: those of the first service."""

    def __init__(self, deployments: RollingDeployments, definitions: EcsTaskDefinitions) -> None:
        self._deployments = deployments
        self._definitions = definitions
        self._executor = deployments.executor
        self._services = deployments.fleet.survey()
        self._state = deployments.known(self._services)

    def revision_for(self, data: DeployState, register: Callable[[Json], Json]) -> Json:
        """Return the change of the first service. ``register``: does what all engines do for a
        request. Raises ``DeploymentRefused``."""
        if data.request.restart:
            return self._for_restart(data.request.restart)
        if data.data.get(FOLLOW):
            return self._for_follower(automatic=is_automatic(data))
        services = self._services
        self._refuse_unfit(services, {})
        request = dict(data.data["request"])
        named = data.request.task_definition or ""
        if named == PREVIOUS and (earlier := revisions.previous(self._state, services)):
            named = earlier
            request |= {"taskDefinition": earlier, "asServed": True}
        change = register(request)
        base = self._definitions.resolve(named) if named else ""
        wanted = primary_revisions(services)
        if revisions.edits_first_service(self._state, services, data.request, base):
            change |= self._for_other_nodes(change, every_node=bool(data.request.every_node))
            wanted |= change.get("beside", {})
        elif named and not data.request.has_image:
            change |= self._for_earlier_version(data.request, base)
        self._refuse_unfit(services, wanted | {services[0].name: change["to"]})
        return change

    def _for_other_nodes(self, change: Json, *, every_node: bool) -> Json:
        """Return the other services' revisions with the first one's edit, or else a warning."""
        new = self._definitions.contents(change["to"])
        others = OtherNodes(self._deployments.definitions, self._state, self._services, new)
        more: Json = {}
        if warnings := others.warnings(every_node=every_node):
            more["warnings"] = [*change.get("warnings", ()), *warnings]
        if every_node:
            actions = others.registrations()
            more["beside"] = {name: self._executor.revision(actions[name]) for name in actions}
        return more

    def _for_restart(self, name: str) -> Json:
        """Return the revision that runs a service's version again, wherever its tags point now."""
        service = next(service for service in self._services if service.name == name)
        self._refuse_unfit([service], primary_revisions([service]))
        if gone := self._deployments.pinner.why_gone({name: service.version}):
            raise DeploymentRefused(
                f"{gone}, so a replacement task could not start. Push the image again, or deploy "
                "another version"
            )
        old = service.primary.revision
        new = self._executor.revision(RegisterVersion(service.version))
        return self._change(old, new) | ({"copies": [new]} if new != old else {})

    def _for_follower(self, *, automatic: bool) -> Json:
        """Return what somebody else deploys. That has begun, and cannot be refused: it gets
        ``"unfit"``, and then counts as a bad version."""
        updated = revisions.updated_by_tool(self._state, self._services)
        unfit = self._deployments.why_unfit(updated, primary_revisions(updated))
        old, new = revisions.followed_change(self._state, self._services, automatic=automatic)
        return self._change(old, self._executor.revision(new)) | (
            {"unfit": unfit[0]} if unfit else {}
        )

    def _for_earlier_version(self, request: Request, base: str) -> Json:
        """Return the other services' revisions if ``base`` (ARN) is the first one's in a good
        version. In a rollback each container of the first service goes back too."""
        first, *others = self._services
        if not (versions := revisions.versions_beside(self._state, self._services, request, base)):
            return {}
        if gone := self._deployments.pinner.why_gone(versions):
            raise DeploymentRefused(f"{gone}. Push it again, or deploy another version")
        beside = {
            service.name: self._executor.revision(RegisterVersion(versions[service.name]))
            for service in others
        }
        change: Json = {"beside": beside} if beside else {}
        if goes_back(request):
            base = self._executor.revision(RegisterVersion(versions[first.name]))
            setups = {
                name: versions[name].setup for name in revisions.changing(self._services, versions)
            }
            change |= {"to": base, "image": self._definitions.image(base), "setups": setups}
        copies = {*beside.values(), base} - {version.revision for version in versions.values()}
        return change | ({"copies": sorted(copies)} if copies else {})

    def _refuse_unfit(self, services: Services, arns: Mapping[str, str]) -> None:
        """Raise ``DeploymentRefused`` unless ECS can deploy these revisions one node at a time."""
        if reasons := self._deployments.why_unfit(services, arns):
            raise DeploymentRefused(reasons[0])

    def _change(self, old: str, new: str) -> Json:
        """Describe the change from one revision (ARN) to the other."""
        return {"from": old, "to": new, "image": self._definitions.image(new), "registered": False}

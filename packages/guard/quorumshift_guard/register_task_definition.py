"""Chooses and registers the revisions that an execution deploys, and rejects unsuitable ones.

The result is a *change*: JSON with the first service's revisions (``from`` and ``to``). It may also
have the other services' revisions (``beside``), the revisions that we copied (``copies``), and the
fingerprints of the service settings to roll back to (``setups``).

``resolve_revision(RegisterVersion(…))`` returns an active revision that runs a version. It
registers a copy if the original was deregistered, or if an image tag may have moved.
"""

from collections.abc import Callable, Mapping
from typing import Any

from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
from quorumshift.domain.errors import DeploymentRefused
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.request.request import PREVIOUS, Request
from quorumshift_guard.decisions import revisions
from quorumshift_guard.decisions.requests import FOLLOW, is_automatic, is_rollback_request
from quorumshift_guard.deployments import RollingDeployments
from quorumshift_guard.model.actions import RegisterVersion
from quorumshift_guard.model.services import Services, primary_revisions
from quorumshift_guard.other_nodes import OtherNodes

Json = dict[str, Any]


class Registrar:
    """Builds the change for one request. ``definitions`` is the first service's task definition
    family."""

    def __init__(self, deployments: RollingDeployments, definitions: EcsTaskDefinitions) -> None:
        self._deployments = deployments
        self._definitions = definitions
        self._executor = deployments.executor
        self._services = deployments.fleet.read_services_with_tasks()
        self._state = deployments.read_full_state(self._services)

    def prepare_change(self, data: DeployState, register: Callable[[Json], Json]) -> Json:
        """Register the revisions that the request needs, and return the change.

        ``register`` is the step that all engines share, which handles the first service. Raises
        ``DeploymentRefused``.
        """
        if data.request.restart:
            return self._prepare_restart(data.request.restart)
        if data.data.get(FOLLOW):
            return self._prepare_external_change(automatic=is_automatic(data))
        services = self._services
        self._require_deployable(services, arns={})  # check the services before registering
        request = dict(data.data["request"])
        requested_revision = data.request.task_definition or ""
        if requested_revision == PREVIOUS and (
            earlier := revisions.find_previous_revision(self._state, services)
        ):
            requested_revision = earlier
            # ``asServed`` selects the digest that the revision ran, even if its tag has moved.
            request |= {"taskDefinition": earlier, "asServed": True}
        change = register(request)
        base = self._definitions.resolve(requested_revision) if requested_revision else ""
        target_revisions = primary_revisions(services)
        if revisions.edits_first_service(self._state, services, data.request, base):
            change |= self._prepare_other_nodes(change, every_node=bool(data.request.every_node))
            target_revisions |= change.get("beside", {})
        elif requested_revision and not data.request.has_image:
            change |= self._prepare_earlier_version(data.request, base)
        self._require_deployable(services, target_revisions | {services[0].name: change["to"]})
        return change

    def _prepare_other_nodes(self, change: Json, *, every_node: bool) -> Json:
        """Return additions to the change: warnings about settings that will differ between services
        and, with ``every_node``, the other services' revisions with the first one's edits."""
        new = self._definitions.contents(change["to"])
        others = OtherNodes(self._deployments.definitions, self._state, self._services, new)
        additions: Json = {}
        if warnings := others.list_warnings(every_node=every_node):
            additions["warnings"] = [*change.get("warnings", ()), *warnings]
        if every_node:
            actions = others.plan_registrations()
            additions["beside"] = {
                name: self._executor.resolve_revision(actions[name]) for name in actions
            }
        return additions

    def _prepare_restart(self, name: str) -> Json:
        """Return the change that restarts a service on its current images, even if their tags
        moved."""
        service = next(service for service in self._services if service.name == name)
        self._require_deployable([service], primary_revisions([service]))
        if missing_image := self._deployments.pinner.explain_missing_image({name: service.version}):
            raise DeploymentRefused(
                f"{missing_image}, so a replacement task could not start. Push the image again, "
                "or deploy another version"
            )
        old = service.primary.revision
        new = self._executor.resolve_revision(RegisterVersion(service.version))
        return self._build_change(old, new) | ({"copies": [new]} if new != old else {})

    def _prepare_external_change(self, *, automatic: bool) -> Json:
        """Return the change for a deployment that another tool started.

        It's too late to reject it, so an unsuitable one gets ``"unfit"`` and counts as a bad
        version. ``automatic`` means that the reconciler started the execution, not an operator.
        """
        updated = revisions.list_externally_updated(self._state, self._services)
        reasons = self._deployments.list_unmet_requirements(updated, primary_revisions(updated))
        old, new = revisions.find_followed_change(self._state, self._services, automatic=automatic)
        return self._build_change(old, self._executor.resolve_revision(new)) | (
            {"unfit": reasons[0]} if reasons else {}
        )

    def _prepare_earlier_version(self, request: Request, base: str) -> Json:
        """Return additions to the change that roll back the other services, if ``base`` (ARN) was
        the first service's revision in a good version.

        A rollback also reverts all of the first service's images, and the service settings.
        """
        first, *others = self._services
        if not (
            versions := revisions.find_rollback_versions(self._state, self._services, request, base)
        ):
            return {}
        if missing_image := self._deployments.pinner.explain_missing_image(versions):
            raise DeploymentRefused(f"{missing_image}. Push it again, or deploy another version")
        other_revisions = {
            service.name: self._executor.resolve_revision(RegisterVersion(versions[service.name]))
            for service in others
        }
        change: Json = {"beside": other_revisions} if other_revisions else {}
        if is_rollback_request(request):
            base = self._executor.resolve_revision(RegisterVersion(versions[first.name]))
            setups = {
                name: versions[name].setup_fingerprint
                for name in revisions.list_services_to_roll_back(self._services, versions)
            }
            change |= {"to": base, "image": self._definitions.image(base), "setups": setups}
        copies = {*other_revisions.values(), base} - {
            version.revision for version in versions.values()
        }
        return change | ({"copies": sorted(copies)} if copies else {})

    def _require_deployable(self, services: Services, arns: Mapping[str, str]) -> None:
        """Raise ``DeploymentRefused`` unless ECS can deploy these revisions one node at a time."""
        if reasons := self._deployments.list_unmet_requirements(services, arns):
            raise DeploymentRefused(reasons[0])

    def _build_change(self, old: str, new: str) -> Json:
        """Describe the change from one revision (ARN) to the other, for a restart or another tool's
        deployment. Neither requests a new revision, so ``registered`` is false."""
        return {"from": old, "to": new, "image": self._definitions.image(new), "registered": False}

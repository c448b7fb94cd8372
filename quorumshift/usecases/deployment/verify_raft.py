"""Verifies the Raft cluster before a deployment, and records which alarms it may ignore."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from quorumshift.domain.cluster.degraded import has_only_blue_voters
from quorumshift.domain.cluster.server_problems import why_old_leader_refuses
from quorumshift.domain.cluster.warnings import UNCOMPARED, must_keep_copies
from quorumshift.domain.deleted_resources import describe_missing_alarm
from quorumshift.domain.deployment.empty_start import NO_DATA, DataFindings
from quorumshift.domain.deployment.existing_service import LEFT_BEHIND
from quorumshift.domain.deployment.ownership import require_no_deployment
from quorumshift.domain.deployment.poll import ALARM_OVERRIDE
from quorumshift.domain.deployment.progress import Alarm
from quorumshift.domain.errors import (
    ClusterUnsafe,
    ClusterUnsettled,
    DeploymentActive,
    DeploymentRefused,
)
from quorumshift.domain.execution_state import DeployState, Verification
from quorumshift.domain.request.request import Request
from quorumshift.domain.serialization import to_json
from quorumshift.usecases.cluster.observer import HealthCheck, HealthWait, require_healthy
from quorumshift.usecases.deployment.required_safeguards import is_new_version, may_roll_back

_FAILURE_MESSAGE = "the Raft health check failed"


@dataclass(frozen=True, slots=True)
class RaftVerifier:
    """Checks that a cluster is ready for a deployment.

    ``find_blue_alarms`` returns the alarms that watch only the serving target group.
    ``search_for_data`` returns ``None`` if there's a cluster to check.
    ``list_other_routes`` returns the listeners and rules that would stay on the old tasks.
    """

    observer: HealthWait
    find_active_deployment: Callable[[], str | None]
    read_alarms: Callable[[], Sequence[Alarm]]
    find_blue_alarms: Callable[[], Sequence[str]]
    search_for_data: Callable[[], DataFindings | None]
    list_other_routes: Callable[[], Sequence[str]]
    is_blue_green: bool
    declines_backups: bool = False

    def verify(self, state: DeployState) -> dict[str, Any]:
        """Wait until the cluster is healthy, and return the verdict as JSON.

        The result also lists any alarms to ignore, such as those that ``ignoreFiringAlarms`` or
        ``allowDegraded`` overrides. They're recorded now so that a retry of ``CreateDeployment``
        can't add an alarm that the new version caused. ``skipped`` says why a canary must not run.
        """
        if state.allows_degraded and (findings := self.search_for_data()):
            return self._verify_empty_start(findings)
        health = self._wait_until_healthy()
        result = dict(to_json(health.verdict))
        request = state.known_request
        keeps_copies = must_keep_copies(health.observation, declines_backups=self.declines_backups)
        if request and request.is_canary and keeps_copies:
            return result | {"skipped": UNCOMPARED}
        refusal = why_old_leader_refuses(health.observation)
        if request and request.is_canary and refusal:
            return result | {"skipped": refusal}
        # The guard keeps its own list, in the deployment's record.
        if request and self.is_blue_green:
            self._refuse_other_routes(request, state)
            result |= self._check_alarms(request, state)
            if refusal and not request.ignore_alarms:
                # Green forwards to that leader, so its alarms would roll back the fix.
                result["ignoredAlarms"] = sorted(alarm.name for alarm in self.read_alarms())
                result["reasons"][0] += f" Alarms are ignored, because {refusal}."
        if state.allows_degraded:
            # Another deployment could still swap the target groups' roles.
            require_no_deployment(self.find_active_deployment())
            ignored = {*result.get("ignoredAlarms", ()), *self.find_blue_alarms()}
            result["ignoredAlarms"] = sorted(ignored)
            # If only serving tasks vote, the deployment may start despite a running handover.
            result["supersedesHandover"] = has_only_blue_voters(health.observation)
        return result

    def _refuse_other_routes(self, request: Request, state: DeployState) -> None:
        """Raise ``DeploymentRefused`` if the deployment would cut off another listener's clients.
        A rollback or a fix for a degraded cluster is more urgent than they are."""
        if may_roll_back(request, state.revision) or state.allows_degraded:
            return
        if routes := self.list_other_routes():
            raise DeploymentRefused(
                f"{routes[0]} also forwards to the serving target group, but {LEFT_BEHIND}"
            )

    def _check_alarms(self, request: Request, state: DeployState) -> dict[str, list[str]]:
        """Return the result's ``ignoredAlarms``, if there are any or the request asks for them.

        A deleted alarm can't roll back a bad version, so a new version raises ``DeploymentRefused``
        unless it has an override. Any other deployment ignores the alarm, because the engine might
        otherwise stop it.
        """
        if request.ignore_alarms and not request.ignore_firing_alarms:
            return {}  # this rollback must work even if CloudWatch doesn't
        alarms = self.read_alarms()
        if request.ignore_firing_alarms:
            return {"ignoredAlarms": [item.name for item in alarms if item.firing or item.missing]}
        missing = [alarm.name for alarm in alarms if alarm.missing]
        if missing and is_new_version(request, state.revision) and not state.allows_degraded:
            raise DeploymentRefused(
                f"{describe_missing_alarm(missing[0])}. To deploy a fix, use {ALARM_OVERRIDE}"
            )
        return {"ignoredAlarms": missing} if missing else {}

    def _verify_empty_start(self, findings: DataFindings) -> dict[str, Any]:
        """Allow a deployment without a cluster, or raise ``ClusterUnsafe`` if a task may have data.

        It ignores every alarm, because the new tasks will fail all requests too.
        """
        require_no_deployment(self.find_active_deployment())
        if findings.obstacle:
            raise ClusterUnsafe(f"{_FAILURE_MESSAGE}: No member responded. {findings.obstacle}")
        verification = Verification(
            reasons=(NO_DATA,),
            ignored_alarms=tuple(sorted(alarm.name for alarm in self.read_alarms())),
            supersedes_handover=True,
            starts_empty=True,
        )
        return dict(to_json(verification))

    def _wait_until_healthy(self) -> HealthCheck:
        """Wait until the cluster is healthy and stable, and the nodes' data agrees.

        Raises ``ClusterUnsafe`` or ``ClusterUnsettled`` otherwise, or ``DeploymentActive`` if
        another deployment explains the problem. A Retry in the state machine couldn't do this
        waiting, because stability takes two polls and each invocation would start over.
        """
        health = self.observer.wait_until_whole(deployment=None, compare=self.observer.compare)
        try:
            return require_healthy(health, _FAILURE_MESSAGE)
        except (ClusterUnsafe, ClusterUnsettled) as error:
            active = self.find_active_deployment()
            if active is not None:
                raise DeploymentActive(
                    f"deployment {active} is in progress and is changing the voters: "
                    f"{str(error).rstrip('.')}. Wait for it to finish or stop it, then deploy again"
                ) from error
            if self.is_blue_green:  # raise the same error with advice added
                require_healthy(self.observer.advise(health), _FAILURE_MESSAGE)
            raise

"""The checks of the lifecycle hooks, one method for each. A result includes its evidence.

The test listener speaks HTTPS too. The hook connects to the load balancer and verifies the
certificate for the users' host name, so it finds an expired certificate before they do.
"""

from __future__ import annotations

import contextlib
import itertools
from dataclasses import dataclass, replace
from typing import Any

from quorumshift.domain.cluster.health import Decision, assess
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.data import to_json
from quorumshift.domain.deployment.checks import is_due
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.errors import ChangeRefused
from quorumshift.ports.deployments import DeploymentReader
from quorumshift.ports.system import Clock
from quorumshift.ports.tasks import ImageResolver, TaskDefinitions, TaskDiscovery
from quorumshift.ports.traffic import Probe, TrialRoute
from quorumshift.usecases.observer import PAUSE, HealthCheck, Observer
from quorumshift.usecases.own_checks import OwnChecks
from quorumshift.usecases.vote_locks import VoteLocks

_REQUESTS_A_TASK = 3
"""How many requests go through the test listener for each green task."""
_MOST_REQUESTS = 30
"""The most requests for all tasks together."""


@dataclass(frozen=True, slots=True)
class Addresses:
    """Where a service answers."""

    health_url: str
    """The port and path of a task's health check, like ``:8080/health``."""
    test_url: str
    """The test listener."""
    trial_path: str
    """A path that answers HTTP there; empty: none does."""
    websocket_path: str
    """A path that answers WebSockets there; empty: none does."""
    port: int
    """Where a task answers these paths without the load balancer; 0: it cannot be asked."""
    listener_seconds: int
    """How long the test listener may lead to blue after the API shows green."""


@dataclass(frozen=True, slots=True)
class TrialLoad:
    """The load test that green must pass before it gets users. ``requests``: how many; 0 disables
    it. ``seconds``: its duration. ``p99_ms``: the limit for the 99th percentile of the latency."""

    requests: int = 0
    seconds: int = 0
    p99_ms: int = 0


@dataclass(frozen=True, slots=True)
class HookChecks:
    """Runs the checks of each hook."""

    observer: Observer
    locks: VoteLocks
    discovery: TaskDiscovery
    green: TaskDiscovery
    deployments: DeploymentReader
    definitions: TaskDefinitions
    images: ImageResolver
    probe: Probe
    route: TrialRoute
    clock: Clock
    policy: Policy
    addresses: Addresses
    trial: TrialLoad = TrialLoad()
    own: OwnChecks | None = None

    def allow_degraded(self, allowed: bool) -> HookChecks:
        """Return checks that require only a quorum of the old nodes, if ``allowed``."""
        return replace(self, observer=self.observer.allow_degraded(allowed))

    def before_install(self, deployment: str) -> HookResult:
        """Check that the cluster is healthy, stable and as tolerant as the policy requires, and
        that its copies agree. Then lock a quorum of the votes."""
        seen = self.observer.wait_until_whole(deployment, self.observer.compare)
        check = _of_cluster("BeforeInstall", self.observer.advise(seen))
        if not check.passed:
            return check
        after = self.locks.lock_quorum(deployment)
        locked = sorted(node.address for node in after.voters if node.locked_until)
        return replace(
            check,
            reason=f"{check.reason} Locked: {', '.join(locked) or 'none'}.",
            evidence={**check.evidence, "locked": locked},
        )

    def after_install(self, deployment: str) -> HookResult:
        """Check that every green task runs, is stable and healthy, and has no vote."""
        deadline = self.clock.now() + self.policy.settle_deadline_seconds
        while True:
            seen = self.observer.observe(deployment)
            trouble = self._trouble_of_green(deployment, seen)
            voting = [node.address for node in _green(seen) if node.role is RaftRole.VOTER]
            if voting:
                trouble = f"{', '.join(voting)} started voting before the handover"
            if not trouble or voting or self.clock.now() >= deadline:
                break
            self.clock.sleep(PAUSE)
        if voting:
            self._hold(deployment)
        green = _green(seen)
        fine = f"{len(green)} green tasks are stable and healthy, and none is a voter yet."
        evidence = {
            **_evidence(HealthCheck(seen, assess(seen, self.policy))),
            "green": {node.address: node.role.value for node in green},
        }
        return HookResult("AfterInstall", not trouble, trouble or fine, evidence)

    def after_allow_test_traffic(self, deployment: str) -> HookResult:
        """Check that green, and only green, serves the test listener. Then run the load test and
        the team's own checks."""
        return self._own_too(deployment, self._answers(deployment))

    def _answers(self, deployment: str) -> HookResult:
        seen = self.observer.observe(deployment)
        green = {node.address for node in _green(seen)}
        targets = self._wait_for_targets(frozenset(green))
        evidence: dict[str, Any] = {"green": sorted(green), "targets": sorted(targets)}
        name = "AfterAllowTestTraffic"
        if not green or targets != green:
            reason = (
                f"the test listener forwards to {', '.join(sorted(targets)) or 'no healthy task'}, "
                f"which does not match the green tasks ({', '.join(sorted(green)) or 'none'})"
            )
            return HookResult(name, False, reason, evidence)
        unanswered = self._unanswered(sorted(green))
        blue = [node.address for node in seen.nodes if node.colour is Colour.BLUE]
        if unanswered and any(not self._unanswered([one]) for one in blue):
            reason = f"the blue tasks respond, but the green tasks do not: {unanswered}"
            return HookResult(name, False, reason, evidence)
        # The API shows new weights before the listener follows them, and a reply does not say who
        # sent it. That is harmless only if green has itself answered all that is asked.
        if unanswered or not self.addresses.port or self.trial.requests or self.own:
            self.clock.sleep(self.addresses.listener_seconds)
        url = self.addresses.test_url.rstrip("/")
        count = min(_MOST_REQUESTS, _REQUESTS_A_TASK * len(green))
        path, socket = self.addresses.trial_path, self.addresses.websocket_path
        replies = [self.probe.get(url + path) for _ in range(count)] if path else []
        if socket:
            many = 1 if path else count
            replies += [self.probe.websocket(url + socket) for _ in range(many)]
        evidence["replies"] = sorted({reply.text for reply in replies})
        bad = [reply.text for reply in replies if not reply.ok]
        if bad:
            return HookResult(
                name,
                False,
                f"{len(bad)} of {len(replies)} test requests failed: {bad[0]}",
                evidence,
            )
        what = f"{count} requests" if path else f"{count} WebSocket connections"
        included = " and a WebSocket connection" if path and socket else ""
        fine = f"{len(green)} green tasks responded to {what}{included}."
        if not self.trial.requests:
            return HookResult(name, True, fine, evidence)
        return self._bears_load(HookResult(name, True, fine, evidence), url + path)

    def _unanswered(self, tasks: list[str]) -> str:
        """Return the first trial request that fails at one of these tasks' own addresses, or empty.
        A service may refuse all requests that bypass its load balancer, so compare with blue."""
        at = self.addresses
        trials = ((self.probe.get, at.trial_path), (self.probe.websocket, at.websocket_path))
        for task, (ask, path) in itertools.product(tasks if at.port else (), trials):
            if path and not (reply := ask(f"http://{task}:{at.port}{path}")).ok:
                return reply.text
        return ""

    def _bears_load(self, check: HookResult, url: str) -> HookResult:
        """Run the load test, and add its result to ``check``."""
        asked = self.trial
        seen = self.probe.load(url, asked.requests, asked.seconds)
        said = (
            f"{seen.total} requests in {asked.seconds} s: {len(seen.failed)} failed, p99 latency "
            f"{seen.p99_ms:,} ms (limit {asked.p99_ms:,} ms)"
        )
        why = f". {seen.failed[0]}" if seen.failed else ""
        evidence = {**check.evidence, "load": {"failed": len(seen.failed), "p99Ms": seen.p99_ms}}
        if seen.failed or seen.p99_ms > asked.p99_ms:
            return replace(check, passed=False, reason=f"{said}{why}", evidence=evidence)
        return replace(check, reason=f"{check.reason} {said}.", evidence=evidence)

    def before_allow_traffic(self, deployment: str) -> HookResult:
        """Check that the cluster is still healthy, and that green runs the requested revision and
        image. Between two traffic steps of ECS, also run the team's own checks."""
        seen = self.observer.wait_until_healthy(deployment)
        check = _of_cluster("BeforeAllowTraffic", self.observer.advise(seen))
        if not check.passed:
            return check
        wrong, digests = self._trouble_of_images(deployment)
        check = replace(
            check,
            passed=not wrong,
            reason=wrong or f"{check.reason} Green is running {', '.join(digests)}.",
            evidence={**check.evidence, "images": digests},
        )
        return self._own_too(deployment, check, between_steps=True)

    def _own_too(
        self, deployment: str, check: HookResult, *, between_steps: bool = False
    ) -> HookResult:
        """Run the team's own checks if ``check`` has passed. ``between_steps``: only if green has a
        part of the traffic."""
        if self.own is None or not check.passed:
            return check
        described = self.deployments.describe(deployment)
        if between_steps and not is_due(described, ()):
            return check
        return self.own.ask(described, check)

    def _hold(self, deployment: str) -> None:
        """Lock as much of a quorum as possible. After a failed hook CodeDeploy stops green at
        once, and the votes that green took would be lost with it."""
        with contextlib.suppress(ChangeRefused):
            self.locks.lock_quorum(deployment)

    def _trouble_of_green(self, deployment: str, seen: ClusterObservation) -> str:
        green = _green(seen)
        ready = [node.address for node in green if node.ready]
        if len(ready) < max(1, seen.desired):
            return f"only {len(ready)} of {seen.desired} green tasks are running and healthy"
        if not self.discovery.roster(deployment).steady:
            return "the green task set has not reached a steady state"
        for node in green:
            reply = self.probe.get(f"http://{node.address}{self.addresses.health_url}")
            if not reply.ok:
                return reply.text
        return ""

    def _wait_for_targets(self, green: frozenset[str]) -> frozenset[str]:
        """The listener's healthy targets, once they are green's tasks or the settle deadline has
        passed."""
        deadline = self.clock.now() + self.policy.settle_deadline_seconds
        while True:
            targets = self.route.healthy_targets()
            if targets == green or self.clock.now() >= deadline:
                return targets
            self.clock.sleep(PAUSE)

    def _trouble_of_images(self, deployment: str) -> tuple[str, list[str]]:
        """What is wrong with the images that green runs, and their digests. Empty: nothing is
        wrong."""
        tasks = self.green.running(deployment)
        digests = sorted({task.digest for task in tasks})
        if not tasks:
            return "no green tasks are running", digests
        asked = self.deployments.describe(deployment).revision
        for task in tasks:
            revision = task.task_definition.rpartition(":")[2]
            if asked is not None and revision != str(asked):
                return (
                    f"green is running revision {revision}, but revision {asked} was requested",
                    digests,
                )
        image = self.definitions.image(tasks[0].task_definition)
        others = [digest for digest in digests if not self.images.runs(image, digest)]
        for task in tasks:
            if task.digest in others:
                seen = task.digest or "an image with an unknown digest"
                return (
                    f"task {task.task.rpartition('/')[2]} is running {seen} instead of {image}",
                    digests,
                )
        return "", digests


def _of_cluster(name: str, seen: HealthCheck) -> HookResult:
    passed = seen.verdict.decision is Decision.PROCEED
    return HookResult(name, passed, seen.verdict.sentence, _evidence(seen))


def _evidence(seen: HealthCheck) -> dict[str, Any]:
    return dict(to_json(seen.verdict.evidence))


def _green(seen: ClusterObservation) -> list[Node]:
    return [node for node in seen.nodes if node.colour is Colour.GREEN]

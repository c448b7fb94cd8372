"""The checks of the lifecycle hooks, one method for each. A result includes its evidence.

The test listener speaks HTTPS too. The hook connects to the load balancer and verifies the
certificate for the users' host name, so it finds an expired certificate before they do.
"""

import contextlib
import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.credentials import MANUAL as CREDENTIALS_MANUAL
from quorumshift.domain.cluster.degraded import accepts_full_database
from quorumshift.domain.cluster.health import Decision, assess_health, evaluate_health
from quorumshift.domain.cluster.launchers import Launchers
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.server_problems import why_old_leader_refuses
from quorumshift.domain.deployment.checks import are_checks_due
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.errors import ChangeRefused
from quorumshift.domain.serialization import to_json
from quorumshift.domain.snapshots.restore_test import UNCHECKED
from quorumshift.domain.upgrades import (
    IrreversibleUpgrades,
    compare_releases,
    explain_refused_upgrade,
)
from quorumshift.ports.deployments import DeploymentReader
from quorumshift.ports.raft import TaskChecks
from quorumshift.ports.system import Clock
from quorumshift.ports.tasks import ImageResolver, TaskDefinitions, TaskDiscovery
from quorumshift.ports.traffic import Probe, TrialRoute
from quorumshift.usecases.backups.backup_test import BackupTest
from quorumshift.usecases.cluster.observer import PAUSE, HealthCheck, Observer
from quorumshift.usecases.cluster.vote_locks import VoteLocks
from quorumshift.usecases.deployment.custom_checks import CustomCheckRunner
from quorumshift.usecases.deployment.default_trial import DefaultTrial
from quorumshift.usecases.deployment.listener_switch import ListenerSwitch
from quorumshift.usecases.deployment.trial_requests import TrialRequests, count_requests


@dataclass(frozen=True, slots=True)
class ServiceEndpoints:
    """Where the hooks send their health checks and test requests."""

    health_url: str
    """The port and path of a task's health check, like ``:8080/health``."""
    test_url: str
    """The test listener."""
    trial_path: str
    """The path for HTTP test requests, or empty if there is none."""
    websocket_path: str
    """The path for WebSocket test connections, or empty if there is none."""
    port: int
    """The port on which a task serves these paths directly, or 0 if tasks can't be tested
    directly."""
    listener_seconds: int
    """How long a rollback waits for the test listener, instead of asking CloudWatch."""


@dataclass(frozen=True, slots=True)
class LoadTestSettings:
    """The load test that green must pass before it gets production traffic.

    It sends ``requests`` requests over ``seconds``, and 0 requests disables it. ``p99_ms`` limits
    the 99th percentile of the latency.
    """

    requests: int = 0
    seconds: int = 0
    p99_ms: int = 0


@dataclass(frozen=True, slots=True)
class HookChecks:
    """Runs the checks of each hook.

    ``observer.advise`` adds a hint about ``allowDegraded`` to a failed health check, if that would
    help. ``observer.compare`` compares the nodes' data.
    """

    observer: Observer
    locks: VoteLocks
    discovery: TaskDiscovery
    green_tasks: TaskDiscovery
    deployments: DeploymentReader
    definitions: TaskDefinitions
    images: ImageResolver
    probe: Probe
    route: TrialRoute
    switch: ListenerSwitch
    clock: Clock
    policy: Policy
    addresses: ServiceEndpoints
    load_test: LoadTestSettings = LoadTestSettings()
    custom_checks: CustomCheckRunner | None = None
    default_trial: DefaultTrial | None = None
    allows_degraded: bool = False
    upgrades: IrreversibleUpgrades | None = None
    fetch_launchers: Callable[[Sequence[str]], Launchers] | None = None
    tasks: TaskChecks | None = None
    backup_test: BackupTest | None = None

    @property
    def _requests(self) -> TrialRequests:
        where = self.addresses
        return TrialRequests(
            self.probe, where.test_url, where.trial_path, where.websocket_path, where.port
        )

    def allow_degraded(self, allowed: bool) -> HookChecks:
        """Return checks that, if ``allowed``, require only a quorum of the old nodes and accept a
        full database."""
        observer = self.observer.allow_degraded(allowed)
        return replace(self, observer=observer, allows_degraded=allowed)

    def before_install(self, deployment: str) -> HookResult:
        """Check that the cluster is healthy, stable and as fault-tolerant as the policy requires,
        and that the nodes' data agrees. Then lock a quorum of the voters."""
        health = self.observer.wait_until_whole(deployment, self.observer.compare)
        result = _build_health_result("BeforeInstall", self.observer.advise(health))
        if not result.passed:
            return result
        cluster = self.locks.lock_quorum(deployment)
        locked = sorted(node.address for node in cluster.voters if node.locked_until)
        return replace(
            result,
            reason=f"{result.reason} Locked: {', '.join(locked) or 'none'}.",
            evidence={**result.evidence, "locked": locked},
        )

    def after_install(self, deployment: str, test_deadline: float = math.inf) -> HookResult:
        """Wait until every green task is running, stable and healthy. Fail at once if one is a
        voter, and afterwards if their image is an upgrade that must be refused. Then have a team's
        own server test-restore the latest backup, by ``test_deadline`` (epoch seconds)."""
        deadline = self.clock.now() + self.policy.settle_deadline_seconds
        while True:
            cluster = self.observer.observe(deployment)
            problem = self._find_green_problem(deployment, cluster)
            voting = [
                node.address for node in _list_green_nodes(cluster) if node.role is RaftRole.VOTER
            ]
            if voting and self.deployments.describe_briefly(deployment).starts_empty:
                voting = []  # green was bootstrapped, and has the only cluster
            if voting:
                problem = f"{', '.join(voting)} started voting before the handover"
            if not problem or voting or self.clock.now() >= deadline:
                break
            self.clock.sleep(PAUSE)
        if voting:
            self._try_to_lock_quorum(deployment)
        problem = problem or self._explain_refused_upgrade(deployment, cluster)
        green = _list_green_nodes(cluster)
        success_message = (
            f"{len(green)} green tasks are stable and healthy, and none is a voter yet."
        )
        evidence = {
            **_serialize_evidence(HealthCheck(cluster, assess_health(cluster, self.policy))),
            "green": {node.address: node.role.value for node in green},
        }
        if not problem and self.backup_test:
            details = self.deployments.describe_briefly(deployment)
            verdict = self.backup_test.run(details, cluster, test_deadline)
            success_message += f" {verdict.reason}"
            if not verdict.passed:
                problem = verdict.reason
            elif not verdict.is_proven:
                evidence[UNCHECKED] = verdict.reason
        return HookResult("AfterInstall", not problem, problem or success_message, evidence)

    def after_allow_test_traffic(self, deployment: str) -> HookResult:
        """Check that green, and only green, serves the test listener. Then run the load test and
        the team's own checks."""
        cluster, result = self.check_test_listener(deployment)
        if not result.passed:
            return result
        result = self._check_test_traffic(deployment, cluster, result)
        return self._add_custom_checks(deployment, cluster, result)

    def check_test_listener(self, deployment: str) -> tuple[ClusterObservation, HookResult]:
        """Observe the cluster, and check that the test listener forwards only to green."""
        cluster = self.observer.observe(deployment)
        green = {node.address for node in _list_green_nodes(cluster)}
        targets = self._wait_for_targets(frozenset(green))
        evidence: dict[str, Any] = {"green": sorted(green), "targets": sorted(targets)}
        passed = bool(green) and targets == green
        reason = f"The test listener forwards to the {len(green)} green tasks."
        if not passed:
            reason = (
                f"the test listener forwards to {', '.join(sorted(targets)) or 'no healthy task'}, "
                f"which does not match the green tasks ({', '.join(sorted(green)) or 'none'})"
            )
        return cluster, HookResult("AfterAllowTestTraffic", passed, reason, evidence)

    def _check_test_traffic(
        self, deployment: str, cluster: ClusterObservation, result: HookResult
    ) -> HookResult:
        """Add to the test listener's ``result`` whether the green tasks respond to test requests.
        Then run the load test, if one is configured."""
        leader = evaluate_health(cluster, self.policy).leader
        if leader and leader.server.halted_at:  # they're sent once green leads
            result = skip_test_requests(result, why_old_leader_refuses(cluster))
        else:
            result = self._test_green_tasks(deployment, cluster, result)
        if result.passed and self.default_trial and leader:
            return self.default_trial.add_baseline(result, leader.address)
        return result

    def _test_green_tasks(
        self, deployment: str, cluster: ClusterObservation, result: HookResult
    ) -> HookResult:
        green = sorted(node.address for node in _list_green_nodes(cluster))
        direct_failure = self._requests.send_to_tasks(green)
        blue = [node.address for node in cluster.nodes if node.colour is Colour.BLUE]
        if direct_failure and any(not self._requests.send_to_tasks([address]) for address in blue):
            reason = f"the blue tasks respond, but the green tasks do not: {direct_failure}"
            return replace(result, passed=False, reason=reason)
        # A full etcd fails /health on every task. Through the listener, those failures would also
        # count towards green's 5xx alarm.
        if direct_failure and self.allows_degraded and accepts_full_database(cluster):
            return skip_test_requests(result, "the database is full, and blue fails them too")
        # Blue might still reply through the listener, which matters unless green has already passed
        # every test directly.
        needs_listener = (
            direct_failure
            or not self.addresses.port
            or self.load_test.requests
            or self.custom_checks
        )
        if needs_listener and (problem := self._wait_for_listener(deployment)):
            return replace(result, passed=False, reason=problem)
        return self._send_test_requests(result.name, len(green), result.evidence)

    def _wait_for_listener(self, deployment: str) -> str:
        """Wait until the test listener's requests reach green. Return the problem if they don't."""
        addresses = self.addresses
        # An urgent rollback mustn't wait minutes for a metric, and must work without CloudWatch.
        if self.deployments.describe_briefly(deployment).ignores_alarms:
            self.clock.sleep(addresses.listener_seconds)
            return ""
        path = addresses.trial_path or addresses.websocket_path or "/"
        return self.switch.find_problem(addresses.test_url.rstrip("/") + path)

    def _send_test_requests(
        self, hook_name: str, green_count: int, evidence: dict[str, Any]
    ) -> HookResult:
        """Send HTTP and WebSocket requests through the test listener, and fail the hook if any
        fails. Otherwise, run the load test, if one is configured."""
        count = count_requests(green_count)
        path, websocket_path = self.addresses.trial_path, self.addresses.websocket_path
        replies = list(self._requests.send_to_listener(green_count))
        evidence["replies"] = sorted({reply.text for reply in replies})
        failures = [reply.text for reply in replies if not reply.ok]
        if failures:
            return HookResult(
                hook_name,
                passed=False,
                reason=f"{len(failures)} of {len(replies)} test requests failed: {failures[0]}",
                evidence=evidence,
            )
        summary = f"{count} requests for {path}" if path else f"{count} WebSocket connections"
        suffix = " and a WebSocket connection" if path and websocket_path else ""
        success_message = f"{green_count} green tasks responded to {summary}{suffix}."
        result = HookResult(hook_name, passed=True, reason=success_message, evidence=evidence)
        if not self.load_test.requests:
            return result
        return self._run_load_test(result, self._requests.url)

    def _run_load_test(self, result: HookResult, url: str) -> HookResult:
        """Run the load test and add it to ``result``, which fails on any error or a high p99
        latency."""
        config = self.load_test
        load = self.probe.load(url, config.requests, config.seconds)
        summary = (
            f"{load.total} requests in {config.seconds} s: {len(load.failed)} failed, p99 latency "
            f"{load.p99_ms:,} ms (limit {config.p99_ms:,} ms)"
        )
        first_failure = f". {load.failed[0]}" if load.failed else ""
        evidence = {**result.evidence, "load": {"failed": len(load.failed), "p99Ms": load.p99_ms}}
        if load.failed or load.p99_ms > config.p99_ms:
            return replace(
                result, passed=False, reason=f"{summary}{first_failure}", evidence=evidence
            )
        return replace(result, reason=f"{result.reason} {summary}.", evidence=evidence)

    def before_allow_traffic(self, deployment: str) -> HookResult:
        """Check that the cluster is still healthy, and that green runs the requested revision and
        image. Between two traffic steps of ECS, also run the team's own checks."""
        health = self.observer.wait_until_healthy(deployment)
        result = _build_health_result("BeforeAllowTraffic", self.observer.advise(health))
        if not result.passed:
            return result
        result = self.add_image_check(deployment, result)
        return self._add_custom_checks(deployment, health.observation, result, between_steps=True)

    def skip_handover(self) -> HookResult | None:
        """Return ``None``, because only the handover can pass the last hook."""
        return None

    def add_image_check(self, deployment: str, result: HookResult) -> HookResult:
        """Add to a passing ``result`` whether green runs the requested revision and image."""
        problem, digests = self._check_green_images(deployment)
        return replace(
            result,
            passed=not problem,
            reason=problem or f"{result.reason} Green is running {', '.join(digests)}.",
            evidence={**result.evidence, "images": digests},
        )

    def _add_custom_checks(
        self,
        deployment: str,
        cluster: ClusterObservation,
        result: HookResult,
        *,
        between_steps: bool = False,
    ) -> HookResult:
        """If ``result`` has passed, run the user's ``[[checks]]`` and add their results to it.

        With ``between_steps``, they run only while green has part of the traffic.
        """
        if self.custom_checks is None or not result.passed:
            return result
        if refusal := why_old_leader_refuses(cluster):
            reason = f"{result.reason} Your checks wait until green leads, because {refusal}."
            return replace(result, reason=reason)
        details = self.deployments.describe(deployment)
        if between_steps and not are_checks_due(details, checks=()):
            return result
        return self.custom_checks.run_checks(details, result)

    def _try_to_lock_quorum(self, deployment: str) -> None:
        """Lock as much of a quorum as possible. After a failed hook CodeDeploy stops green at
        once, and the votes that green took would be lost with it."""
        with contextlib.suppress(ChangeRefused):
            self.locks.lock_quorum(deployment)

    def _find_green_problem(self, deployment: str, cluster: ClusterObservation) -> str:
        """Return why the green tasks aren't ready yet, or an empty string if they are."""
        green = _list_green_nodes(cluster)
        ready = [node.address for node in green if node.ready]
        if len(ready) < max(1, cluster.desired):
            return f"only {len(ready)} of {cluster.desired} green tasks are running and healthy"
        if not self.discovery.roster(deployment).steady:
            return "the green task set has not reached a steady state"
        for node in green:
            reply = self.probe.get(f"http://{node.address}{self.addresses.health_url}")
            if not reply.ok:
                return reply.text
        if self.tasks and (problem := self.tasks.find_access_problem(ready, requires_reply=True)):
            return f"the new task {problem}. See {CREDENTIALS_MANUAL}"
        return ""

    def _explain_refused_upgrade(self, deployment: str, cluster: ClusterObservation) -> str:
        """Compare the voters' release with the one that green's launchers report. If they don't
        report one, the handover compares the members' releases later."""
        if not (self.upgrades and self.fetch_launchers):
            return ""
        launchers = self.fetch_launchers([node.address for node in _list_green_nodes(cluster)])
        new = max((found.server_version for found in launchers.values() if found), default=())
        old, _ = compare_releases(cluster)
        is_marked = self.deployments.describe_briefly(deployment).irreversible
        return explain_refused_upgrade(self.upgrades, old, new, is_marked=is_marked)

    def _wait_for_targets(self, green: frozenset[str]) -> frozenset[str]:
        """Wait until the test listener's healthy targets are exactly the green tasks, or the
        deadline passes. Return the targets in either case."""
        deadline = self.clock.now() + self.policy.settle_deadline_seconds
        while True:
            targets = self.route.healthy_targets()
            if targets == green or self.clock.now() >= deadline:
                return targets
            self.clock.sleep(PAUSE)

    def _check_green_images(self, deployment: str) -> tuple[str, list[str]]:
        """Check that the green tasks run the requested revision and image.

        Returns the problem (empty if there is none) and the image digests that the tasks run.
        """
        tasks = self.green_tasks.running(deployment)
        digests = sorted({task.digest for task in tasks})
        if not tasks:
            return "no green tasks are running", digests
        requested = self.deployments.describe(deployment).revision
        for task in tasks:
            revision = task.task_definition.rpartition(":")[2]
            if requested is not None and revision != str(requested):
                return (
                    f"green is running revision {revision}, but revision {requested} was requested",
                    digests,
                )
        image = self.definitions.image(tasks[0].task_definition)
        wrong_digests = [
            digest for digest in digests if not self.images.matches_digest(image, digest)
        ]
        for task in tasks:
            if task.digest in wrong_digests:
                actual = task.digest or "an image with an unknown digest"
                return (
                    f"task {arn_suffix(task.task)} is running {actual} instead of {image}",
                    digests,
                )
        return "", digests


def skip_test_requests(result: HookResult, why: str) -> HookResult:
    """Add to the test listener's result why no test request was sent."""
    return replace(result, reason=f"{result.reason} Test requests were skipped because {why}.")


def _build_health_result(hook_name: str, health: HealthCheck) -> HookResult:
    """Convert a cluster health check to a hook result, which passes if it's safe to proceed."""
    passed = health.verdict.decision is Decision.PROCEED
    return HookResult(hook_name, passed, health.verdict.sentence, _serialize_evidence(health))


def _serialize_evidence(health: HealthCheck) -> dict[str, Any]:
    """Return the facts behind a health verdict as JSON, for the evidence log."""
    return dict(to_json(health.verdict.evidence))


def _list_green_nodes(cluster: ClusterObservation) -> list[Node]:
    """Return the nodes that belong to the new (green) task set."""
    return [node for node in cluster.nodes if node.colour is Colour.GREEN]

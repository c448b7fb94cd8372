"""Performs all of the guard's writes: it saves the state, and executes and logs actions.

``model.actions`` documents each action. ``Abandon`` asks ECS for its own rollback, and falls back
to its ``otherwise`` action if ECS doesn't comply. A ``Deploy`` falls back to ``if_full`` if the
service has too many unfinished deployments.
"""

import json
import secrets
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from botocore.exceptions import ClientError

from quorumshift.config.settings import Settings
from quorumshift.domain.deployment.metadata import hash_execution_id
from quorumshift.domain.errors import ChangeRefused, SnapshotFailed, Transient
from quorumshift.domain.observe_only_text import REFUSAL
from quorumshift.domain.reconciler.bootstrap import BootstrapRecord
from quorumshift.ports.system import Clock
from quorumshift.wiring import Wiring
from quorumshift.wiring.backups import BackupWiring
from quorumshift.wiring.cluster import ClusterWiring
from quorumshift.wiring.deployment import DeploymentWiring
from quorumshift.wiring.repairs import RepairWiring
from quorumshift_guard.aws import alerts
from quorumshift_guard.aws.action_log import ActionLog
from quorumshift_guard.aws.fleet import Fleet, is_deployment_limit_error
from quorumshift_guard.aws.images import Pinner
from quorumshift_guard.aws.store import Store
from quorumshift_guard.model.actions import (
    Abandon,
    Action,
    AddEvidence,
    Append,
    Bootstrap,
    BootstrapChanged,
    CheckNode,
    ClaimTurn,
    CompareCopies,
    Deploy,
    FinishReplacement,
    ForgetBootstrap,
    Overrule,
    Register,
    RegisterContents,
    RegisterUnpinned,
    RegisterVersion,
    RegisterWithImage,
    ReleaseLocks,
    RenewLocks,
    Result,
    Rewrite,
    SaveSnapshot,
    StartExecution,
    StopBuild,
    Tag,
    TakeStep,
)
from quorumshift_guard.model.cache import AppliedChange
from quorumshift_guard.model.duty_result import Save
from quorumshift_guard.model.journals import Journal
from quorumshift_guard.model.notifications import Notify, Publish, UnlockChanged
from quorumshift_guard.model.observation import Observation

if TYPE_CHECKING:
    from quorumshift.domain.messages.notice import Notification


@dataclass(frozen=True, slots=True)
class Executor:
    """Executes the guard's decisions, and implements ``ports.Notifier`` for shared
    notifications."""

    settings: Settings
    fleet: Fleet
    store: Store
    pinner: Pinner
    clock: Clock
    ports: Wiring
    log: ActionLog

    def save(self, change: Save, *, required: bool = False) -> AppliedChange | None:
        """Save a new state, or return ``None`` if another writer has changed the stored one.

        The result is marked ``unsaved`` if the stored state couldn't be read. Unless the save is
        ``required``, the same goes for a failed write, and for a table that lacks the deployment's
        record.
        """
        state = change.state
        stored = change.over  # the state that the change was based on
        if stored is None or (stored.record is None and state.record and not required):
            return AppliedChange(state, unsaved=True)
        try:
            if not self.store.save(stored, state):
                return None
        except Transient:
            if required:
                raise
            return AppliedChange(state, unsaved=True)
        # ``serial`` counts the item's writes, and is the condition for the next one.
        return AppliedChange(state if state == stored else replace(state, serial=stored.serial + 1))

    def execute(self, action: Action, observation: Observation | None = None) -> Result:
        """Perform and log an action, followed by its fallback action if that's needed.

        Errors are raised, except the expected errors of an action that ``may_fail``, which are
        returned in the result. ``observation`` supplies the cluster details for a notification.
        """
        if isinstance(action, Notify):
            self._compose_and_send(action, observation)
            return Result(self.clock.now())
        result = self._attempt(action)
        self.log.add(action, result)
        if (
            isinstance(action, Deploy)
            and action.if_full
            and is_deployment_limit_error(result.error)
        ):
            return self.execute(action.if_full)
        if result.error and not (action.may_fail and _is_expected_error(action, result.error)):
            raise result.error
        if isinstance(action, Abandon) and action.otherwise and not result.value:
            return self.execute(action.otherwise)
        return result

    def notify(self, notification: Notification, *, can_wait: bool = False) -> None:
        """Send a composed notification. ``can_wait`` downgrades a critical one to a warning."""
        self.execute(Publish(notification, can_wait, why=notification.subject))

    def resolve_revision(self, revision: str | Register) -> str:
        """Return the ARN of a revision, and register it first if it is an action."""
        return revision if isinstance(revision, str) else str(self.execute(revision).value)

    def _attempt(self, action: Action) -> Result:
        """Do an action once, and return its value or its error."""
        try:
            value = self._dispatch(action)
        except Exception as error:  # noqa: BLE001 # ``execute`` raises it
            return Result(self.clock.now(), error=error)
        return Result(self.clock.now(), value)

    def _log_bootstrap(self, record: BootstrapRecord) -> None:
        """Log a change of the bootstrap's record. Most runs of a bootstrap only read it."""
        nodes = " ".join(node.address for node in record.nodes)
        change = BootstrapChanged(why=f"The bootstrap state changed to {record.state}.")
        self.log.add(change, Result(self.clock.now(), nodes))

    def _dispatch(self, action: Action) -> object:
        """Call the adapter that performs this type of action, and return its result, if any."""
        ports = self.ports
        match action:
            case TakeStep() | CompareCopies() | CheckNode() if self.settings.observe_only:
                # IAM does not protect the nodes from an old execution that somebody redrives.
                raise ChangeRefused(REFUSAL)
            case TakeStep(step, cluster, expires):
                if self.clock.now() > expires:
                    raise Transient("the nodes took too long to respond")
                ports.handover.apply(step, cluster)
            case RenewLocks(tasks):
                ports.protection.lock(list(tasks), self.settings.policy.lock_minutes)
            case ReleaseLocks(tasks):
                ports.protection.release(list(tasks))
            case CompareCopies(cluster):
                return ports.observer.compare(cluster)
            case CheckNode(address, deployment, passed) if checks := ports.job(
                DeploymentWiring
            ).own_checks:
                url = f"http://{address}:{self.settings.port}"
                return replace(checks, test_url=url).run_checks(deployment, passed)
            case Bootstrap(observed) if bootstrapper := ports.job(ClusterWiring).bootstrapper:
                bootstrapper = replace(bootstrapper, on_change=self._log_bootstrap)
                return (
                    bootstrapper.report_loss(observed)
                    if observed
                    else bootstrapper.ensure_bootstrapped()
                )
            case ForgetBootstrap() if bootstrapper := ports.job(ClusterWiring).bootstrapper:
                replace(bootstrapper, on_change=self._log_bootstrap).reset_record()
            case RegisterVersion(version):
                return self.pinner.ensure_revision(version)
            case RegisterUnpinned(revision):
                return self.pinner.ensure_unpinned_revision(revision)
            case RegisterWithImage(revision, image_of):
                image = self.pinner.definitions(image_of).image(image_of)
                return self.pinner.definitions(revision).with_image(image, revision)[0]
            case RegisterContents(revision, contents):
                return self.pinner.definitions(revision).with_contents(revision, contents)
            case Deploy():
                arn = self.resolve_revision(action.revision)
                force = action.replaces in ("", arn)
                return self.fleet.deploy(action.node, arn, action.parameters, force=force)
            case Abandon():
                return self.fleet.abandon(action.node) and not self._has_newer_deployment(action)
            case Tag(service, tags, without=()):
                self.fleet.tag(service, tags)
            case Tag(service, without=keys):
                self.fleet.untag(service, keys)
            case FinishReplacement(cluster):
                ports.job(RepairWiring).replacer.finish_if_over(cluster, self.settings.policy)
            case StartExecution(machine, after, kind, request):
                return ports.sequence(machine).start_after(after, kind, json.dumps(request))
            case SaveSnapshot(file, seconds):
                return ports.job(BackupWiring).snapshots.save(file, seconds, action.node)
            case StopBuild(execution):
                return ports.builds.stop(hash_execution_id(execution))
            case Append(journal, value):
                self.store.named(journal).write(value)
            case Rewrite(journal, values):
                self.store.named(journal).change(lambda _: values)
            case ClaimTurn():
                return self._claim_turn(action)
            case AddEvidence(deployment_id, result):
                self.store.evidence.write(deployment_id, result)
            case Publish():
                # The dashboard is named after the guard.
                guard = self.settings.dashboard or self.settings.service
                alerts.send(action, guard, ports.topic, self.store)
            case Overrule():  # an operator's override, which only needs to be logged
                pass
            case _:
                raise TypeError(f"unsupported guard action: {type(action).__name__}")
        return None

    def _claim_turn(self, claim: ClaimTurn) -> bool:
        """Claim the observation at ``claim.at`` for this reconciler, and return whether it won.

        The claim fails if another reconciler will observe later than ``claim.after``. The journal
        holds that time and a random token. The token identifies our own claim when the SDK retries
        a write whose reply was lost, and the retry's condition fails.
        """
        own_claim = (claim.at, float(secrets.randbits(48)))
        reads = []

        def promise(stored_claim: tuple[float, ...]) -> tuple[float, ...]:
            reads.append(stored_claim)
            return stored_claim if stored_claim and stored_claim[0] > claim.after else own_claim

        return self.store.named(Journal.TURN).change(promise) or own_claim in reads

    def _has_newer_deployment(self, action: Abandon) -> bool:
        """Whether ECS rolled back with a deployment created after ``no_newer_than``, instead of
        returning to the old one and keeping its tasks. ``action.node`` is the service's name."""
        if action.no_newer_than is None:
            return False
        service = next(
            service for service in self.fleet.read_services() if service.name == action.node
        )
        return service.primary.at > action.no_newer_than

    def _compose_and_send(self, action: Notify, observation: Observation | None) -> None:
        """Compose and send a notification, unless its deduplication key (``once``) was already
        used."""
        from quorumshift_guard.views.messages import compose_for_action

        sent_messages = self.store.sent
        if action.once and sent_messages.was_sent(action.once):
            return
        if isinstance(action, UnlockChanged):
            # An unlock triggers several reconcilers at once. Let only one a minute report it.
            if not sent_messages.claim(f"{action.once}-{self.clock.now() // 60:.0f}"):
                return
            self.execute(Append(Journal.UNLOCKS, action.unlock))
        self.notify(
            compose_for_action(action, self.settings, observation), can_wait=action.can_wait
        )
        if action.once:
            sent_messages.claim(action.once)  # only now, so that a message that fails is sent again


def _is_expected_error(action: Action, error: Exception) -> bool:
    """Return whether this error is tolerated in an action that may fail.

    For a lock renewal, so is any AWS error, such as a denial, which mustn't block other renewals.
    """
    is_denied = isinstance(action, RenewLocks) and isinstance(error, ClientError)
    return is_denied or isinstance(error, ChangeRefused | SnapshotFailed | Transient)

"""Performs the loop's reads. Each ``LazyInput`` of ``LoopContext`` has a loader of the same name
here.

Accessing an input that isn't loaded yet restarts the loader, so each loader accesses its inputs
before it calls AWS.

A *cache* is the data that an execution carries between polls, including its deployment record. A
*thorough* poll rereads the task lists, check results and alarms, which other polls may skip.
The *identity* is the stored cluster ID, members and log position, which reveal a wiped or different
cluster. A poll's ``rule`` is the one that made it wait.
"""

from dataclasses import replace

from botocore.exceptions import ClientError

from quorumshift import registry
from quorumshift.domain.cluster.matching import delay_votes_after_scale_in
from quorumshift.domain.deployment.progress import Alarm, HookResult
from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.identity import Identity
from quorumshift.domain.last_execution import LastExecution
from quorumshift.domain.maintenance.plan import DuePlan
from quorumshift.domain.reconciler.periodic import RENEW_BELOW
from quorumshift.domain.reminders import SentAlert
from quorumshift.domain.request.freeze import why_frozen
from quorumshift.domain.rules import Phase, Rule
from quorumshift.domain.snapshots.backups import Backup
from quorumshift.ports.tasks import Roster
from quorumshift.wiring import Wiring
from quorumshift.wiring.repairs import RepairWiring
from quorumshift_guard.aws import alerts
from quorumshift_guard.aws.fleet import Listings
from quorumshift_guard.decisions import pacing, replacements
from quorumshift_guard.decisions.identity import (
    block_changes_if_unguarded,
    check_identity,
    find_unguarded_voters,
)
from quorumshift_guard.decisions.revisions import list_newly_updated
from quorumshift_guard.decisions.rules import row_of
from quorumshift_guard.deployments import RollingDeployments
from quorumshift_guard.model.actions import Machine
from quorumshift_guard.model.alerts import OpenAlert
from quorumshift_guard.model.cache import Cache
from quorumshift_guard.model.journals import Journal, ReportedHealth
from quorumshift_guard.model.loop_context import (
    InputNotLoaded,
    Invocation,
    LoopContext,
    OldLocks,
    PollInputs,
)
from quorumshift_guard.model.observation import Observation
from quorumshift_guard.model.observe_only_state import ObserveOnlyState
from quorumshift_guard.model.poll_state import PollState
from quorumshift_guard.model.record import DeploymentRecord
from quorumshift_guard.model.services import Services, find_unfinished_deployments
from quorumshift_guard.model.state import GuardState
from quorumshift_guard.model.unlocking import mark_unlocked
from quorumshift_guard.service_requirements import build_guard_settings, read_storage


class Observer:
    """Loads the inputs for one Lambda invocation, and caches those that it can reuse."""

    def __init__(self, deployments: RollingDeployments, ports: Wiring) -> None:
        self._deployments = deployments
        self._ports = ports
        self._settings = deployments.settings
        self._fleet = deployments.fleet
        self._store = deployments.store
        self._clock = deployments.clock
        self._listings: Listings = {}
        self._alarms_at = 0.0

    def build_context(self, invocation: Invocation) -> LoopContext:
        """Build the loop's initial context, with no inputs loaded."""
        ports = self._ports
        settings = build_guard_settings(
            self._settings,
            compares=ports.observer.compares,
            promotes=ports.dialect.automatic_promotion,
        )
        return LoopContext(
            settings,
            self._settings.policy,
            invocation,
            now=invocation.began,
            poll=invocation.initial_poll,
        )

    def load_input(self, name: str, context: LoopContext) -> LoopContext:
        """Return the context with the named input loaded, along with any inputs that it depends
        on."""
        while True:
            try:
                return context.with_input(getattr(LoopContext, name), getattr(self, name)(context))
            except InputNotLoaded as missing_input:
                dependency = missing_input.name
            context = self.load_input(dependency, context)

    # The table

    def stored(self, context: LoopContext) -> GuardState:
        """Read the state as it is stored."""
        return self._store.load_or_rebuild()

    def state(self, context: LoopContext) -> GuardState:
        """Return the stored state, with incomplete versions filled in from their task
        definitions."""
        return self._deployments.complete_versions(context.stored)

    def newest_state(self, context: LoopContext) -> GuardState:
        """Reread the state, to see changes made since ``stored`` was loaded."""
        return self._deployments.complete_versions(self._store.load())

    def identity(self, context: LoopContext) -> Identity | None:
        """Read which cluster is guarded."""
        return self._store.identity.read()

    def reported_health(self, context: LoopContext) -> ReportedHealth | None:
        """Read the cluster health that the last scheduled run observed and reported."""
        return self._store.named(Journal.HEALTH).read()

    def reported_outages(self, context: LoopContext) -> tuple[SentAlert, ...]:
        """Read which outages were reported, and when."""
        return tuple(self._store.named(Journal.OUTAGES).newest_first())

    def reported_gaps(self, context: LoopContext) -> tuple[SentAlert, ...]:
        """Read which gaps in the quorum's protection were reported, and when."""
        return tuple(self._store.named(Journal.GAPS).newest_first())

    def troubles(self, context: LoopContext) -> tuple[OpenAlert, ...]:
        """Read the alerts that were sent and haven't been reported as resolved."""
        return alerts.read_open_alerts(self._store)

    def done_after(self, context: LoopContext) -> str | None:
        """Read the ID and status of the last unfinished deployment after which the nodes were sent
        the ``done`` request, so that it's sent only once."""
        return self._store.named(Journal.DONE).read()

    def emptied_at(self, context: LoopContext) -> float | None:
        """Read when the cluster was last seen scaled to zero."""
        return self._store.named(Journal.EMPTIED).read()

    def sightings(self, context: LoopContext) -> ObserveOnlyState | None:
        """Read what the guard has recorded in observe-only mode."""
        return self._store.named(Journal.SIGHTINGS).read()

    def backup(self, context: LoopContext) -> Backup:
        """Read when the last scheduled snapshot was saved, and any error since."""
        return self._store.named(Journal.BACKUP).read() or Backup()

    def reported_backups(self, context: LoopContext) -> tuple[SentAlert, ...]:
        """Read when the scheduled snapshot was found or reported to be missing."""
        return tuple(self._store.named(Journal.NO_BACKUP).newest_first())

    # The executions, and AWS's maintenance

    def last_deploy(self, context: LoopContext) -> LastExecution:
        """Read the newest execution of ``deploy``."""
        return self._ports.sequence(Machine.DEPLOY).last()

    def running_deploy(self, context: LoopContext) -> LastExecution:
        """Read the newest running execution of ``deploy``."""
        return self._ports.sequence(Machine.DEPLOY).last("RUNNING")

    def owner(self, context: LoopContext) -> LastExecution:
        """Read the execution of the newest deployment."""
        record = context.observation.record
        return self._deployments.find_execution(record) if record else LastExecution()

    def last_repair(self, context: LoopContext) -> LastExecution:
        """Read the newest execution that repairs or watches the cluster."""
        return self._ports.sequence(Machine.REPAIR).last()

    def running_repair(self, context: LoopContext) -> LastExecution:
        """Read the newest running execution that repairs or watches the cluster."""
        return self._ports.sequence(Machine.REPAIR).last("RUNNING")

    def maintenance(self, context: LoopContext) -> tuple[DuePlan, LastExecution]:
        """Plan the replacement of the nodes that AWS is going to stop. Also return the execution
        after which a restart would be started."""
        observation = context.observation
        return self._ports.job(RepairWiring).maintainer.plan(
            observation.analysis,
            busy=bool(find_unfinished_deployments(observation.services))
            or observation.state.has_open_deployment,
            held=observation.held_record is not None,
            failing=observation.state.has_failed_late,  # a voter failed soon after a deployment
        )

    def urgent_maintenance(self, context: LoopContext) -> str:
        """Return why a hold must end before AWS stops nodes for maintenance, or an empty string."""
        return self._ports.job(RepairWiring).maintainer.why_hold_must_end()

    # The services and the nodes

    def services(self, context: LoopContext) -> Services:
        """Read the services and their tasks from ECS, without contacting the nodes."""
        return self._fleet.read_services_with_tasks()

    def old_locks(self, context: LoopContext) -> OldLocks:
        """Find the locks that are due for renewal. An error in one service doesn't block the
        others."""
        tasks = {}
        errors = []
        seconds = context.policy.lock_minutes * 60 * RENEW_BELOW  # renew if less time is left
        for service in self._settings.ecs_services:
            try:
                if due := self._ports.protection.list_expiring_locks(service, seconds):
                    tasks[service] = due
            except (ClientError, Transient) as error:
                errors.append(str(error))
        return OldLocks(tasks, tuple(errors))

    def image_gone(self, context: LoopContext) -> str:
        """Return a message if an image that a rollback needs is missing from ECR, or an empty
        string."""
        record = context.observation.record
        return self._deployments.pinner.explain_missing_image(record.versions) if record else ""

    def observation(self, context: LoopContext) -> Observation:
        """Observe the state, the services and the nodes, for a decision outside a deployment's
        poll."""
        state = context.state
        identity = context.identity  # before the nodes are asked, or their log could look shorter
        services, missing = self._fleet.read_active_services()
        listings = self._fleet.fetch_listings([service.name for service in services])
        return self._build_observation(
            context, state, identity or Identity(), services, listings, missing=missing
        )

    def second_observation(self, context: LoopContext) -> Observation:
        """Read the same again, to confirm what the first observation has shown."""
        return self.observation(context)

    def _build_observation(
        self,
        context: LoopContext,
        state: GuardState,
        identity: Identity,
        services: Services,
        listings: Listings,
        *,
        missing: tuple[str, ...] = (),
        follows: bool = False,
    ) -> Observation:
        """Query the nodes, and combine their replies with the guard's state and the ECS tasks.

        The result accounts for operator unlocks, scaling, members that run outside the services,
        and whether the cluster matches the stored ``identity``. ``missing`` lists services that
        weren't found, and ``follows`` is set when an execution is tracking a deployment.
        """
        settings = self._settings
        roster, tasks = self._fleet.build_roster(services, deploying=follows, listings=listings)
        if registry.server_kind(settings.dialect).checks_replacements(settings):
            roster = self._mark_tasks(roster, self._fleet.with_tasks(services, listings), state)
        cluster = self._ports.observer.of_roster(roster)
        state = state.with_unlock_tags(services, cluster.at)
        if unlock := state.get_active_unlock(cluster.at):
            tasks = mark_unlocked(unlock, tasks)
        if context.settings.is_scaled_to_zero(services, missing):
            tasks = tuple(replace(service, unlocked=service.tasks) for service in tasks)
        if not (follows or any(service.outdated for service in tasks)):
            cluster = delay_votes_after_scale_in(cluster, roster.scaled_in, settings.policy)
        services = self._fleet.with_tasks(services, listings)
        external_members = find_unguarded_voters(
            cluster, identity, services, managed=settings.manages_members
        )
        analysis = analyse_cluster(
            block_changes_if_unguarded(cluster, external_members),
            self._ports.dialect,
            settings.policy,
        )
        static_tasks = () if settings.manages_members else tasks
        return Observation(
            analysis=replace(
                analysis, observation=check_identity(analysis, identity, static_tasks)
            ),
            services=services,
            tasks=tasks,
            state=state.with_good_versions(services),
            missing_services=missing,
            freeze_reason=why_frozen(
                settings.freezes, settings.freeze_time_zone, self._clock.now()
            ),
            outsiders=external_members,
        )

    def _mark_tasks(self, roster: Roster, services: Services, state: GuardState) -> Roster:
        """Add which tasks are replacements, and how each task's storage is going to change. Some
        servers, such as Kafka, need that to decide whether a task is safe to replace."""
        storage = {
            revision: read_storage(self._settings, self._fleet.definition(revision))
            for revision in replacements.list_revisions(services, state)
            if self._fleet.read_version(revision).settings  # empty if the revision was deleted
        }
        tasks = replacements.mark_tasks(roster.tasks, services, state, storage)
        return replace(roster, tasks=tasks)

    # A poll

    def polled(self, context: LoopContext) -> PollInputs:
        """Observe the cluster for one poll of a deployment, reusing cached data where possible.

        Tasks are listed again in a thorough poll. Otherwise, the cached tasks are only described,
        or not read at all if the last rule expects no change in them. If a later deployment owns
        the stored state, this poll uses its own cached record instead.
        """
        last_poll = context.poll
        services = self._fleet.read_services()
        cached_arns = (
            last_poll.cache.find_reusable_tasks(services, context.now) if last_poll.cache else {}
        )
        is_thorough = pacing.needs_thorough_read(context) or len(cached_arns) < len(services)
        stored, cache, checks = self._read_table(context, is_thorough=is_thorough)
        if self._clock.now() - context.now > pacing.MAX_OBSERVATION_AGE_SECONDS:
            # DynamoDB was so slow that what we read from ECS is stale.
            services = self._fleet.read_services()
            cached_arns = {}
            is_thorough = True
        if is_thorough or not last_poll.cluster:
            self._listings = self._fleet.fetch_listings(
                [service.name for service in services], cached_arns
            )
            arns = {name: listing.arns for name, listing in self._listings.items()}
            cache = cache.after_listing(services, arns, context.now)
        elif not (self._listings and row_of(last_poll.rule).tasks_rest):
            running = [node.task for node in last_poll.cluster.nodes if node.task]
            self._listings = self._fleet.refresh_listings(cached_arns, running)

        state = self._deployments.complete_versions(cache.merge_into(stored))
        superseded_by = (
            state.record.id if state.record and state.record.id != cache.record.id else ""
        )
        if superseded_by:
            stored = None
            state = GuardState.from_record(cache.record)
        alarms = self._read_alarms(last_poll, cache.record, is_thorough=is_thorough)
        unguardable_reason = self._explain_unguardable(last_poll, cache.record, services)
        observation = self._build_observation(
            context, state, cache.identity, services, self._listings, follows=True
        )
        observation = replace(
            observation,
            later_record_id=superseded_by,
            alarms=alarms,
            checks=checks,
            unguardable_reason=unguardable_reason,
        )
        return PollInputs(observation, stored, state, cache, is_thorough)

    def _read_table(
        self, context: LoopContext, *, is_thorough: bool
    ) -> tuple[GuardState | None, Cache, tuple[HookResult, ...]]:
        """Return the stored state, the updated cache, and the results of checks and approvals.

        If DynamoDB is unavailable or failed recently, the state is ``None``, and the deployment
        continues from the cache and ECS. Without a cache, this raises ``Transient``.
        """
        last_poll = context.poll
        cache = last_poll.cache
        # After a failure, ``read_at`` is the earliest time at which to try the table again.
        if cache and self._clock.now() < cache.read_at and not context.must_read_table:
            return None, cache, ()
        try:
            stored = self.stored(context)
            if cache is None:
                cache = Cache(
                    self._read_record(last_poll.deployment.id), self.identity(context) or Identity()
                )
            elif last_poll.rule is Rule.CLUSTER_UNKNOWN:
                # The operator may have run ``resume --accept-cluster`` since.
                cache = replace(cache, identity=self.identity(context) or Identity())
            return (
                stored,
                replace(cache, read_at=0.0) if context.must_read_table else cache,
                self._read_check_results(last_poll, is_thorough=is_thorough),
            )
        except Transient:
            if cache is None:
                raise
            return None, pacing.postpone_table_reads(cache, self._clock.now()), ()

    def _read_record(self, deployment: str) -> DeploymentRecord:
        """Read the record of a deployment. Raises ``Transient``."""
        if record := self._deployments.find(deployment):
            return record
        raise Transient(f"deployment {deployment} was not found in the guard's DynamoDB table")

    def _read_check_results(
        self, last_poll: PollState, *, is_thorough: bool
    ) -> tuple[HookResult, ...]:
        """Read the deployment's check results and approvals, if this poll needs them."""
        is_waiting = last_poll.rule is Rule.APPROVAL
        if is_waiting or (is_thorough and last_poll.phase is not Phase.ROLLING_BACK):
            return self._store.evidence.stored(last_poll.deployment.id)
        return ()

    def _read_alarms(
        self, last_poll: PollState, record: DeploymentRecord, *, is_thorough: bool
    ) -> tuple[Alarm, ...]:
        """Read the alarms that guard the deployment. ``DescribeAlarms`` allows 9 calls a second,
        and no alarm's period is under ten, so a poll that only waits reads them less often."""
        if record.rolls_back or record.ignores_alarms_and_freeze:
            return ()
        if not is_thorough and self._clock.now() - self._alarms_at < pacing.IDLE:
            return last_poll.alarms
        self._alarms_at = self._clock.now()
        return self._ports.alarms.describe()

    def _explain_unguardable(
        self, last_poll: PollState, record: DeploymentRecord, services: Services
    ) -> str:
        """Return why a newly updated service can't be deployed one node at a time, or an empty
        string."""
        updated = list_newly_updated(last_poll, record, services)
        revisions = {service.name: service.primary.revision for service in updated}
        return next(
            iter(self._deployments.list_unmet_requirements(updated, revisions, last=record)), ""
        )

"""Does all reads of the loop. Each reading of ``LoopContext`` has a method of the same name here.

A method that needs another reading asks for it before it calls AWS, because it is then run again.
"""

from __future__ import annotations

from dataclasses import replace

from botocore.exceptions import ClientError

from quorumshift import registry
from quorumshift.domain.cluster.matching import wait_after_scale_in
from quorumshift.domain.deployment.progress import Alarm, HookResult
from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.cluster_analysis import derive_facts
from quorumshift.domain.last_execution import LastExecution
from quorumshift.domain.maintenance.plan import DuePlan
from quorumshift.domain.recovery.periodic import RENEW_BELOW
from quorumshift.domain.request.freeze import why_frozen
from quorumshift.domain.rules import Phase, Rule
from quorumshift.guard.aws import alerts, older_commands
from quorumshift.guard.aws.fleet import Listings
from quorumshift.guard.decisions import pacing, replacements
from quorumshift.guard.decisions.identity import outsiders, recognised, sparing
from quorumshift.guard.decisions.revisions import newly_updated
from quorumshift.guard.decisions.rules import row_of
from quorumshift.guard.deployments import RollingDeployments
from quorumshift.guard.model.actions import Machine
from quorumshift.guard.model.alerts import OpenAlert
from quorumshift.guard.model.cache import Cache
from quorumshift.guard.model.journals import Backup, Identity, Journal, Reported, SentAlert
from quorumshift.guard.model.loop_context import (
    InputNotLoaded,
    Invocation,
    LoopContext,
    OldLocks,
    Polled,
)
from quorumshift.guard.model.observation import Observation
from quorumshift.guard.model.observe_only_state import ObserveOnlyState
from quorumshift.guard.model.poll_state import PollState
from quorumshift.guard.model.record import DeploymentRecord
from quorumshift.guard.model.services import Services, find_unfinished_deployments
from quorumshift.guard.model.state import GuardState
from quorumshift.guard.ports import Ports
from quorumshift.guard.service_requirements import limits_of, read_storage
from quorumshift.ports.tasks import Roster


class Observer:
    """Serves one invocation, and remembers what need not be read twice in it."""

    def __init__(self, deployments: RollingDeployments, ports: Ports) -> None:
        self._deployments = deployments
        self._ports = ports
        self._settings = deployments.settings
        self._fleet = deployments.fleet
        self._store = deployments.store
        self._clock = deployments.clock
        self._has_migrated = False
        self._listings: Listings = {}
        self._alarms_at = 0.0

    def begin(self, invocation: Invocation) -> LoopContext:
        """Return what is known before the first read."""
        ports = self._ports
        limits = limits_of(
            self._settings,
            compares=ports.observer.compares,
            promotes=ports.dialect.automatic_promotion,
        )
        return LoopContext(
            limits, self._settings.policy, invocation, invocation.began, invocation.first
        )

    def read(self, name: str, known: LoopContext) -> LoopContext:
        """Return the knowledge with this reading, and with those that it needs."""
        while True:
            try:
                return known.with_input(getattr(LoopContext, name), getattr(self, name)(known))
            except InputNotLoaded as unread:
                needed = unread.name
            known = self.read(needed, known)

    # The table

    def stored(self, known: LoopContext) -> GuardState:
        """Read the state as it is stored. The first read takes in what an older release wrote."""
        state = self._store.load(migrates=not self._has_migrated)
        self._has_migrated = True
        return state

    def state(self, known: LoopContext) -> GuardState:
        """Complete the stored state with what the revisions say of its versions."""
        return self._deployments.resolved(known.stored)

    def newest_state(self, known: LoopContext) -> GuardState:
        """Read the state once more."""
        return self._deployments.resolved(self._store.load())

    def identity(self, known: LoopContext) -> Identity | None:
        """Read which cluster is guarded."""
        return self._store.identity.read()

    def reported_health(self, known: LoopContext) -> Reported | None:
        """Read what the last scheduled run saw and said."""
        return self._store.named(Journal.HEALTH).read()

    def reported_outages(self, known: LoopContext) -> tuple[SentAlert, ...]:
        """Read which outages were reported, and when."""
        return tuple(self._store.named(Journal.OUTAGES).newest_first())

    def reported_gaps(self, known: LoopContext) -> tuple[SentAlert, ...]:
        """Read which gaps were reported, and when."""
        return tuple(self._store.named(Journal.GAPS).newest_first())

    def troubles(self, known: LoopContext) -> tuple[OpenAlert, ...]:
        """Read which troubles were reported, and have had no all-clear."""
        return alerts.open_troubles(self._store)

    def done_after(self, known: LoopContext) -> str | None:
        """Read after which ending of a deployment ``done`` was last sent."""
        return self._store.named(Journal.DONE).read()

    def emptied_at(self, known: LoopContext) -> float | None:
        """Read when the cluster was last seen scaled to zero."""
        return self._store.named(Journal.EMPTIED).read()

    def sightings(self, known: LoopContext) -> ObserveOnlyState | None:
        """Read what the guard has seen while it only observed."""
        return self._store.named(Journal.SIGHTINGS).read()

    def backup(self, known: LoopContext) -> Backup:
        """Read the last daily snapshot."""
        return self._store.named(Journal.BACKUP).read() or Backup()

    def reported_backups(self, known: LoopContext) -> tuple[SentAlert, ...]:
        """Read when it was found or reported missing."""
        return tuple(self._store.named(Journal.NO_BACKUP).newest_first())

    def older_stop(self, known: LoopContext) -> bool:
        """Read whether a command of an older release has stopped the execution's deployment."""
        cache = known.poll.cache
        return cache is not None and older_commands.has_stopped(self._store, cache.record)

    def older_acceptance(self, known: LoopContext) -> bool:
        """Read whether such a command has accepted another cluster."""
        return older_commands.has_accepted_cluster(self._store)

    # The executions, and AWS's maintenance

    def last_deploy(self, known: LoopContext) -> LastExecution:
        """Read the newest execution of ``deploy``."""
        return self._ports.sequence(Machine.DEPLOY).last()

    def running_deploy(self, known: LoopContext) -> LastExecution:
        """Read the newest execution of ``deploy`` that runs."""
        return self._ports.sequence(Machine.DEPLOY).last("RUNNING")

    def owner(self, known: LoopContext) -> LastExecution:
        """Read the execution of the newest deployment."""
        record = known.observation.record
        return self._deployments.execution_of(record) if record else LastExecution()

    def last_repair(self, known: LoopContext) -> LastExecution:
        """Read the newest repair or watch."""
        return self._ports.sequence(Machine.REPAIR).last()

    def running_repair(self, known: LoopContext) -> LastExecution:
        """Read the newest repair or watch that runs."""
        return self._ports.sequence(Machine.REPAIR).last("RUNNING")

    def maintenance(self, known: LoopContext) -> tuple[DuePlan, LastExecution]:
        """Read which nodes AWS is going to stop, and the execution that a restart would follow."""
        observation = known.observation
        return self._ports.maintainer.plan(
            observation.facts,
            busy=bool(find_unfinished_deployments(observation.services))
            or observation.state.has_open_deployment,
            held=observation.held is not None,
            failing=observation.state.has_failed_late,
        )

    def urgent_maintenance(self, known: LoopContext) -> str:
        """Read which of those nodes cannot wait for a hold any longer."""
        return self._ports.maintainer.why_hold_must_end()

    # The services and the nodes

    def services(self, known: LoopContext) -> Services:
        """Read the services with their tasks, and ask no node."""
        return self._fleet.survey()

    def old_locks(self, known: LoopContext) -> OldLocks:
        """Read which locks are due for renewal. No service stands in another's way."""
        tasks = {}
        errors = []
        seconds = known.policy.lock_minutes * 60 * RENEW_BELOW
        for service in self._settings.ecs_services:
            try:
                if due := self._ports.protection.ending_within(service, seconds):
                    tasks[service] = due
            except (ClientError, Transient) as error:
                errors.append(str(error))
        return OldLocks(tasks, tuple(errors))

    def image_gone(self, known: LoopContext) -> str:
        """Ask the registry which image of the good version it has lost."""
        record = known.observation.record
        return self._deployments.pinner.why_gone(record.versions) if record else ""

    def observation(self, known: LoopContext) -> Observation:
        """Read everything for one decision without an execution."""
        state = known.state
        identity = known.identity  # before the nodes are asked, or their log could look shorter
        services, missing = self._fleet.present()
        listings = self._fleet.listings([service.name for service in services])
        return self._ask_nodes(
            known, state, identity or Identity(), services, listings, missing=missing
        )

    def second_observation(self, known: LoopContext) -> Observation:
        """Read the same again, to confirm what the first observation has shown."""
        return self.observation(known)

    def _ask_nodes(
        self,
        known: LoopContext,
        state: GuardState,
        identity: Identity,
        services: Services,
        listings: Listings,
        *,
        missing: tuple[str, ...] = (),
        follows: bool = False,
    ) -> Observation:
        """Ask the nodes, and join their answers with the rest. ``follows``: an execution asks."""
        settings = self._settings
        roster, tasks = self._fleet.tasks(services, deploying=follows, read=listings)
        if registry.server_kind(settings.dialect).checks_replacements(settings):
            roster = self._mark_tasks(roster, self._fleet.with_tasks(services, listings), state)
        cluster = self._ports.observer.of_roster(roster)
        state = state.with_unlock_tags(services, cluster.at)
        if unlock := state.unlocked(cluster.at):
            tasks = unlock.mark_tasks(tasks)
        if known.limits.is_scaled_to_zero(services, missing):
            tasks = tuple(replace(service, unlocked=service.tasks) for service in tasks)
        if not (follows or any(service.outdated for service in tasks)):
            cluster = wait_after_scale_in(cluster, roster.scaled_in, settings.policy)
        services = self._fleet.with_tasks(services, listings)
        outside = outsiders(cluster, identity, services, managed=settings.manages_members)
        facts = derive_facts(sparing(cluster, outside), self._ports.dialect, settings.policy)
        static = () if settings.manages_members else tasks
        return Observation(
            facts=replace(facts, observation=recognised(facts, identity, static)),
            services=services,
            tasks=tasks,
            state=state.with_good_versions(services),
            missing=missing,
            frozen=why_frozen(settings.freezes, settings.freeze_time_zone, self._clock.now()),
            outsiders=outside,
        )

    def _mark_tasks(self, roster: Roster, services: Services, state: GuardState) -> Roster:
        """Add which tasks are replacements, and how each task's storage is going to change."""
        storage = {
            revision: read_storage(self._settings, self._fleet.definition(revision))
            for revision in replacements.list_revisions(services, state)
            if self._fleet.planned(revision).settings
        }
        tasks = replacements.mark_tasks(roster.tasks, services, state, storage)
        return replace(roster, tasks=tasks)

    # A poll

    def polled(self, known: LoopContext) -> Polled:
        """Read everything for one decision of an execution, as far as its cache does not have
        it."""
        last = known.poll
        services = self._fleet.services()
        unchanged = last.cache.unchanged(services, known.now) if last.cache else {}
        is_thorough = pacing.needs_thorough_read(known) or len(unchanged) < len(services)
        stored, cache, checks = self._read_table(known, is_thorough=is_thorough)
        if self._clock.now() - known.now > pacing.FRESH:  # the table took long
            services = self._fleet.services()
            unchanged = {}
            is_thorough = True
        if is_thorough or not last.cluster:
            self._listings = self._fleet.listings([service.name for service in services], unchanged)
            arns = {name: listing.arns for name, listing in self._listings.items()}
            cache = cache.after_listing(services, arns, known.now)
        elif not (self._listings and row_of(last.rule).tasks_rest):
            running = [node.task for node in last.cluster.nodes if node.task]
            self._listings = self._fleet.described(unchanged, running)

        state = self._deployments.resolved(cache.over(stored))
        later = state.record.id if state.record and state.record.id != cache.record.id else ""
        if later:
            stored = None
            state = GuardState.of(cache.record)
        alarms = self._read_alarms(last, cache.record, is_thorough=is_thorough)
        unfit = self._why_unfit(last, cache.record, services)
        observation = self._ask_nodes(
            known, state, cache.identity, services, self._listings, follows=True
        )
        observation = replace(observation, later=later, alarms=alarms, checks=checks, unfit=unfit)
        return Polled(observation, stored, state, cache, is_thorough)

    def _read_table(
        self, known: LoopContext, *, is_thorough: bool
    ) -> tuple[GuardState | None, Cache, tuple[HookResult, ...]]:
        """Return the stored state, the cache, and the answers to checks and approvals. If the table
        does not answer there is no state, and the deployment goes on by what ECS shows."""
        last = known.poll
        cache = last.cache
        if cache and self._clock.now() < cache.read_at and not known.must_ask_table:
            return None, cache, ()
        try:
            stored = self.stored(known)
            if cache is None:
                cache = Cache(
                    self._record_of(last.deployment.id), self.identity(known) or Identity()
                )
            elif last.rule is Rule.CLUSTER_UNKNOWN:  # the operator may have accepted it
                cache = replace(cache, identity=self.identity(known) or Identity())
            return (
                stored,
                replace(cache, read_at=0.0) if known.must_ask_table else cache,
                self._read_answers(last, is_thorough=is_thorough),
            )
        except Transient:
            if cache is None:
                raise
            return None, pacing.without_table(cache, self._clock.now()), ()

    def _record_of(self, deployment: str) -> DeploymentRecord:
        """Read the record of a deployment. Raises ``Transient``."""
        if record := self._deployments.find(deployment):
            return record
        raise Transient(f"deployment {deployment} was not found in the guard's DynamoDB table")

    def _read_answers(self, last: PollState, *, is_thorough: bool) -> tuple[HookResult, ...]:
        """Read the deployment's evidence. An older command writes its approval only to the log."""
        if last.rule is Rule.APPROVAL:
            return self._store.evidence.read(last.deployment.id)
        if is_thorough and last.phase is not Phase.ROLLING_BACK:
            return self._store.evidence.stored(last.deployment.id)
        return ()

    def _read_alarms(
        self, last: PollState, record: DeploymentRecord, *, is_thorough: bool
    ) -> tuple[Alarm, ...]:
        """Read the alarms that guard the deployment. ``DescribeAlarms`` allows 9 calls a second,
        and no alarm's period is under ten, so a poll that only waits reads them less often."""
        if record.rolls_back or record.ignores_alarms_and_freeze:
            return ()
        if not is_thorough and self._clock.now() - self._alarms_at < pacing.IDLE:
            return last.alarms
        self._alarms_at = self._clock.now()
        return self._ports.alarms.describe()

    def _why_unfit(self, last: PollState, record: DeploymentRecord, services: Services) -> str:
        """Say why a service that a tool has just updated cannot be deployed."""
        updated = newly_updated(last, record, services)
        revisions = {service.name: service.primary.revision for service in updated}
        return next(iter(self._deployments.why_unfit(updated, revisions, last=record)), "")

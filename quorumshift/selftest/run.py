"""Runs one self-test, and cleans up its temporary resources (the *sandbox*) however it ends."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from urllib.parse import urlsplit

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.account import Account
from quorumshift.adapters.aws.client import explain_organization_denial, find_denied_action
from quorumshift.domain.errors import QuorumshiftError
from quorumshift.domain.releases import VERSION
from quorumshift.domain.text import one_line
from quorumshift.logs import format_error_location
from quorumshift.ports.system import Clock
from quorumshift.selftest import assertions, report
from quorumshift.selftest.blue_green import BlueGreenSteps
from quorumshift.selftest.causes import find_likely_causes
from quorumshift.selftest.diagnostics import Diagnostics
from quorumshift.selftest.guarded import GuardSteps, RunCommand
from quorumshift.selftest.locks import LockSteps
from quorumshift.selftest.network import Network
from quorumshift.selftest.observation import Task
from quorumshift.selftest.observer import Observer
from quorumshift.selftest.program import NODE, READY
from quorumshift.selftest.removal import Remover
from quorumshift.selftest.result import (
    Grade,
    SelftestResult,
    SelftestVerdict,
    StepResult,
    TaskTimes,
)
from quorumshift.selftest.sandbox import Sandbox

_AWS_HOST_SUFFIXES = (".amazonaws.com", ".amazonaws.com.cn", ".amazonaws.eu", ".api.aws")


@dataclass(frozen=True, slots=True)
class Selftest:
    """One self-test run. ``policy_command`` is the command that prints the required permissions.

    ``remover`` tracks and deletes the run's resources. In its ``names``, ``engine`` is set only for
    a blue/green test, and ``quick`` means that locks are tested without a guard.
    """

    account: Account
    remover: Remover
    network: Network
    image: str
    run_command: RunCommand
    policy_command: str
    clock: Clock
    report_progress: Callable[[str], None]

    def run(self, *, debug: bool = False) -> SelftestResult:
        """Run the steps until one fails or is inconclusive, and then delete the sandbox.

        Errors and interrupts are reported in the result. With ``debug``, an error is raised
        instead, after the cleanup.
        """
        started_at = self.clock.now()
        names = self.remover.names
        ecs = self.remover.client("ecs")
        sandbox = Sandbox(self.account, self.remover, self.clock, self.report_progress)
        observer = Observer(ecs, names, sandbox.ends_at, self.clock, self.report_progress)
        diagnostics = Diagnostics(self.account, names, self.clock)
        steps: list[StepResult] = []
        error = ""
        interrupted = False
        try:
            for step in self._run_steps(sandbox, observer, diagnostics):
                steps.append(step)
                self.report_progress(f"{step.grade.name} {step.name}: {step.observed}")
                if step.grade in (Grade.FAIL, Grade.UNKNOWN):
                    break
        except KeyboardInterrupt:
            error = "the test was interrupted"
            interrupted = True
            self.report_progress(
                "interrupted; cleaning up (another Ctrl-C may leave resources behind)"
            )
        except Exception as failure:
            if debug:
                raise
            error = self._describe_error(failure)
            self.report_progress(error)
        finally:
            has_problem = bool(error) or any(step.grade is not Grade.OK for step in steps)
            try:
                if has_problem:
                    self.report_progress("saving logs and events for the report")
                    diagnostics.collect()
            except KeyboardInterrupt:
                interrupted = True
            finally:
                leftovers = self.remover.remove()
        verdict = assertions.decide_verdict(steps, finished=not error)
        # A probe's timeline is its measurement, so it's worth reporting even after a pass.
        logs = diagnostics.build_logs() if has_problem or names.engine else ()
        lines = [error, *(entry.text for log in logs for entry in log.entries)]
        host = urlsplit(ecs.meta.endpoint_url).hostname or ""
        return SelftestResult(
            verdict=verdict,
            quick=names.quick,
            release=VERSION,
            region=self.account.region,
            own_endpoint=not host.endswith(_AWS_HOST_SUFFIXES),
            seconds=round(self.clock.now() - started_at),
            steps=tuple(steps),
            error=error,
            interrupted=interrupted or self.remover.interrupted,
            tasks=_build_task_timeline(observer.tasks.values(), names.services),
            not_tested=report.list_untested(names),
            stays=report.list_retained(names),
            left=leftovers,
            engine=names.engine,
            causes=() if verdict is SelftestVerdict.HOLDS else find_likely_causes(lines),
            diagnostics=logs,
        )

    def _run_steps(
        self, sandbox: Sandbox, observer: Observer, diagnostics: Diagnostics
    ) -> Iterator[StepResult]:
        """Create the sandbox, and yield the result of each step of a blue/green, quick or full
        test."""
        self.report_progress(
            f"creating the ECS cluster {sandbox.names.root} and starting its tasks"
        )
        if sandbox.names.engine:
            blue_green = BlueGreenSteps(
                sandbox, observer, diagnostics, self.clock, self.report_progress
            )
            yield from blue_green.run_steps(self.network, self.image)
            return
        nodes = sandbox.build(self.network, self.image)
        observer.wait_until_steady()
        locks = LockSteps(sandbox.names.services[0], nodes, observer, self.report_progress)
        yield from locks.check_deployment()
        readiness = locks.check_readiness()
        yield readiness
        if sandbox.names.quick:
            yield from locks.check_rollback(deregistered=False)
            yield from locks.check_rollback(deregistered=True)
            yield from locks.check_deletion()
        else:
            guard = GuardSteps(
                sandbox, nodes, observer, diagnostics, self.run_command, self.report_progress
            )
            # Use the sidecar's health check only if ECS tracks non-essential containers.
            yield from guard.run_steps(READY if readiness.grade is Grade.OK else NODE)

    def _describe_error(self, failure: Exception) -> str:
        """Describe an error in one line. Add advice for a missing permission, or the source
        location for an unexpected exception."""
        if isinstance(failure, ClientError) and (denial := explain_organization_denial(failure)):
            return f"{denial}. AWS reports: {one_line(failure)}"
        if isinstance(failure, ClientError) and (action := find_denied_action(failure)):
            return (
                f"your credentials lack {action}; `{self.policy_command}` prints the required "
                f"permissions. AWS reports: {one_line(failure)}"
            )
        if isinstance(failure, QuorumshiftError | ClientError):
            return one_line(failure)
        return (
            f"{type(failure).__name__}: {one_line(failure)} (at {format_error_location(failure)})"
        )


def _build_task_timeline(tasks: Iterable[Task], services: tuple[str, ...]) -> tuple[TaskTimes, ...]:
    """Return the tasks' timestamps in order, relative to the earliest task and without their ARNs.

    A task is ordered by its start, or by its stop if it never started. Pending tasks are omitted.
    """
    timeline = [
        (first_event_at, task)
        for task in tasks
        if (first_event_at := task.started or task.stopping)
    ]
    timeline.sort(key=lambda pair: pair[0])

    def offset(moment: float | None) -> float | None:
        origin, _ = timeline[0]
        return None if moment is None else round(moment - origin, 1)

    return tuple(
        TaskTimes(
            node=services.index(task.service) + 1,
            version=task.version.value,
            started=offset(task.started),
            stopping=offset(task.stopping),
            exited=offset(task.exited),
            stop_code=task.stop_code,
            created=offset(task.created),
        )
        for _, task in timeline
    )

"""The cases of ``quorumshift replace`` that only a guard has."""

import argparse
import time
from collections.abc import Collection, Mapping
from datetime import UTC, datetime
from functools import partial

from quorumshift.cli.commands.deploy import build_execution_name
from quorumshift.cli.commands.replace import (
    COMMAND,
    PAUSE_SECONDS,
    find_node,
    observe_patiently,
    report_replacement,
)
from quorumshift.cli.commands.watch import show_progress
from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.options import somebody
from quorumshift.cli.output import tell
from quorumshift.cli.prompts import confirm, show_environment
from quorumshift.cli.service import Service
from quorumshift.domain.cluster.observation import ClusterObservation, Node
from quorumshift.report.render.rows import format_labelled_rows

_NEW = ("a new task that has joined as a voter", "only new tasks")


def replace_node(service: Service, options: argparse.Namespace) -> int | None:
    """Return the exit code, or ``None`` if the node is replaced by scaling, as in blue/green."""
    if node := _hung(service, options):
        return _restart(service, node, options)
    if hold := service.live.find_hold():
        return report_exit(COMMAND, f"nothing was changed: {hold.sentence}", ExitCode.REFUSED)
    if service.wiring.settings.services or service.wiring.settings.pooled:
        return _redeploy(service, options)
    return None


def _hung(service: Service, options: argparse.Namespace) -> Node | None:
    """The named node, if it hangs and may stop at once. A reply may be lost, so two of three
    observations decide."""
    from quorumshift_guard.report.fleet import list_hung_nodes, observe_fleet

    def look() -> Node | None:
        state = observe_fleet(service.live)
        hung = list_hung_nodes(service.live, state)
        task = _task_of(options, state.cluster, state.tasks) if hung else None
        return next((node for node in hung if node.task == task), None)

    first, second = look(), look()
    if first and second:
        return second
    return look() if first or second else None


def _restart(service: Service, node: Node, options: argparse.Namespace) -> int:
    """Stop the task of a node that hangs. No lock prevents that, and ECS starts another."""
    from quorumshift.adapters.aws.ecs.service import EcsServiceSize
    from quorumshift.domain.arns import arn_suffix

    task = arn_suffix(node.task)
    show_environment(service.installed_environment)
    tell(
        f"{options.node} has dropped out of the cluster. This command will stop its task {task} "
        "immediately, and ECS will start a replacement."
    )
    if not confirm(service, "Stop the task?"):
        return report_exit(COMMAND, "cancelled; nothing was changed", ExitCode.REFUSED)
    if not options.yes and not ((now := _hung(service, options)) and now.task == node.task):
        return report_exit(
            COMMAND,
            "the task was not stopped, because the cluster's state changed while waiting for "
            "confirmation",
            ExitCode.REFUSED,
        )
    before = service.live.look().cluster
    EcsServiceSize(*service.wiring.context.ecs_service).stop(task, "quorumshift replace: it hangs")
    service.log_override(COMMAND, options.node, somebody(), "The node was hung.")
    report = partial(
        report_replacement, options, task, 1 if service.wiring.settings.services else before.desired
    )
    then = "Run `quorumshift status` to check whether the new task has joined"
    if not options.wait:
        return report("running", f"The task is stopping. {then}.")
    known, minutes = {one.task for one in before.nodes}, service.wiring.settings.node_minutes
    deadline = time.time() + minutes * 60
    while not any(
        one.report and one.task not in known for one in observe_patiently(service).cluster.voters
    ):
        if time.time() >= deadline:
            return report_exit(
                COMMAND, f"no new voter responded within {minutes} minutes. {then}", ExitCode.BROKEN
            )
        time.sleep(PAUSE_SECONDS)
    return report("replaced", "Replaced. The new task is responding.")


def _redeploy(service: Service, options: argparse.Namespace) -> int:
    """Replace a node that has a service of its own, by a deployment of that service."""
    from quorumshift.domain.arns import arn_suffix
    from quorumshift.domain.messages.execution import ExecutionResult, classify_execution
    from quorumshift.report.model.forecast import summarize_replacement_order
    from quorumshift_guard.report.fleet import observe_fleet, predict_deployment

    state = observe_fleet(service.live)
    task = _task_of(options, state.cluster, state.tasks)
    its = next((one for one in state.services if task in one.tasks), None)
    if state.busy or its is None:
        why = f"{options.node} has no running task, and ECS will start one automatically"
        why = f"deployment {state.busy} is in progress" if state.busy else why
        return report_exit(COMMAND, f"nothing was changed: {why}", ExitCode.REFUSED)
    prospect = predict_deployment(service.live, state, [its.name])
    if not prospect.safe:
        why = f"stopping this node is not safe: {prospect.plan.sentence}"
        return report_exit(COMMAND, f"nothing was changed: {why}", ExitCode.REFUSED)
    restarts = any(turn.restarts for turn in prospect.order)
    rows = {
        "service": f"{its.name} will be redeployed with its current revision",
        "order": summarize_replacement_order(prospect),
        "new task": f"starts {'after' if restarts else 'before'} the old task stops",
    }
    show_environment(service.installed_environment)
    tell(format_labelled_rows(rows.items()))
    nodes = "the node" if its.desired == 1 else f"all {its.desired} nodes"
    if not confirm(service, f"Replace {nodes} in service {its.name}?"):
        return report_exit(COMMAND, "cancelled; nothing was changed", ExitCode.REFUSED)
    name, request = (
        build_execution_name(datetime.now(UTC), who := somebody()),
        {"restart": its.name},
    )
    execution, _ = service.wiring.executions.start(name, {**request, "initiator": who})
    report = partial(report_replacement, options, arn_suffix(task), its.desired)
    goes_on = f"will finish automatically. Follow it with `quorumshift watch {name}`"
    if not options.wait:
        return report("running", f"The replacement has started and {goes_on}.")
    try:
        execution = show_progress(service, execution, options)
    except KeyboardInterrupt:
        return report_exit(
            COMMAND, f"the replacement is still running and {goes_on}", ExitCode.INTERRUPTED
        )
    if execution.status != "SUCCEEDED":
        refused = classify_execution(
            execution.status, service.wiring.executions.read_position(execution.id)
        )
        code = ExitCode.REFUSED if refused is ExecutionResult.REFUSED else ExitCode.BROKEN
        return report_exit(COMMAND, execution.cause or f"execution {name} was stopped", code)
    text = f"Replaced. Service {its.name} now runs {_NEW[its.desired > 1]}."
    return report("replaced", text)


def _task_of(
    options: argparse.Namespace, seen: ClusterObservation, tasks: Mapping[str, Collection[str]]
) -> str | None:
    """The task that the operator named, also as ``SERVICE`` or ``SERVICE/ID``; ``None``: the node
    has none. Raises ``InvalidRequest``."""
    from quorumshift.domain.cluster.naming import matches_task_id

    name, _, start = options.node.partition("/")
    named = [task for task in tasks.get(name, ()) if not start or matches_task_id(task, start)]
    if name in tasks and (named or not start):
        return min(named, default=None)
    return find_node(seen, options).task

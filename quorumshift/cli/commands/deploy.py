"""``quorumshift deploy``: shows what will change, asks, starts an execution and follows it."""

from __future__ import annotations

import argparse
import os
import re
import sys
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from quorumshift.cli.commands.watch import (
    add_timeout,
    add_wait_until,
    check_wait_until,
    conclude,
    follow,
)
from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.service import (
    CODES,
    Service,
    add_options,
    add_wait,
    add_web,
    explained,
    put,
    somebody,
    tell,
)
from quorumshift.domain.deployment.approval import APPROVALS
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.messages.console import execution_page
from quorumshift.domain.request.request import REPLACE, first_line
from quorumshift.domain.text import one_line
from quorumshift.report.timeline import ASKS

if TYPE_CHECKING:
    from quorumshift.cli.preview import DefinitionFile
    from quorumshift.domain.messages.execution import Execution
    from quorumshift.domain.request.preview import Preview

LONGEST_NAME = 80
"""The longest name of an execution that Step Functions accepts."""
_NAME = re.compile(r"(?!-)[A-Za-z0-9_-]{1,80}")
"""A valid name. A leading hyphen would look like an option in the commands that we print."""


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    # argparse would write the three targets into one line, too long for 80 columns.
    command.usage = (
        "%(prog)s [--image IMAGE | --source REPO@COMMIT]\n"
        "                          [--task-definition REVISION|FILE] [options]"
    )
    command.description = (
        "Deploy an image, a commit or a task definition. The command previews the changes and "
        "anything that would block them, asks for confirmation, and then starts the deployment and "
        "follows it until it finishes. If you don't specify what to deploy, it "
        "redeploys the current task definition revision."
    )
    command.epilog = CODES
    target = command.add_mutually_exclusive_group()
    target.add_argument(
        "--image",
        metavar="IMAGE",
        help="an image tag or digest in the service's repository, or a full image URI",
    )
    target.add_argument(
        "--source",
        metavar="REPO@COMMIT",
        help="build this commit with CodeBuild and deploy the image; REPO has the form owner/name",
    )
    command.add_argument(
        "--task-definition",
        metavar="REVISION|FILE",
        help="the task definition to deploy: current, previous, an ARN, family:revision, or a JSON "
        "file to register. The last three can be combined with --image or --source",
    )
    command.add_argument(
        "--apply-settings",
        action="store_true",
        help="deploy the task settings that a stack update left pending, such as environment "
        "variables. This keeps the serving image, unless you pass --image or --source, or have "
        "changed service.image_tag",
    )
    command.add_argument(
        "--skip-pre-deploy",
        action="store_true",
        help="skip the pre-deploy steps, for example to change a setting after a rollback, when "
        "the old image's migration fails on the newer schema. Allowed only if the image is "
        "unchanged",
    )
    command.add_argument(
        "--every-node",
        action="store_true",
        help="when each node has its own ECS service, copy your --task-definition changes, such "
        "as a higher memory limit, to every node. Without this option, the first node gets all "
        "the changes and the other nodes get only the new image",
    )
    command.add_argument(
        "--irreversible",
        action=argparse.BooleanOptionalAction,
        help="declare that the old version can't read the data that the new one writes, so a "
        "rollback is allowed only early in the deployment; see docs/reference/irreversible.md "
        "(default: deployment.irreversible)",
    )
    add_approval(command, "from the configuration file")
    command.add_argument(
        "--replace",
        action="store_true",
        help="if another deployment is in progress, stop it and wait for its rollback before "
        "deploying",
    )
    command.add_argument(
        "--ignore-firing-alarms",
        action="store_true",
        help="deploy during an incident: ignore the alarms that are already firing. Any other "
        "alarm still triggers a rollback, and the quorum checks still apply",
    )
    add_start_options(command)
    command.set_defaults(run=run)


def add_approval(command: Any, default: str) -> None:
    """Add the options that require the operator's approval. ``default``: for the help text."""
    either = command.add_mutually_exclusive_group()
    either.add_argument(
        "--approval",
        action=argparse.BooleanOptionalAction,
        help="wait for `quorumshift approve` at the points listed in deployment.approve, or at "
        f"before-traffic if none are listed (default: {default})",
    )
    either.add_argument(
        "--approval-at",
        action="append",
        choices=APPROVALS,
        metavar="PAUSE",
        help=f"wait for approval at this point: {' or '.join(APPROVALS)}; repeat the option for "
        "both. In a rolling deployment, before-traffic waits before the first node is replaced, "
        "and before-handover waits after that node's bake time",
    )


def add_start_options(command: Any, *, goes_back: bool = False) -> None:
    """Add the options of every command that starts a deployment."""
    command.add_argument(
        "--description",
        metavar="TEXT",
        help="a note about the deployment, such as a commit message; only the first line is kept, "
        "up to 200 characters",
    )
    traffic = command.add_mutually_exclusive_group()
    if goes_back:
        traffic.add_argument(
            "--now",
            action="store_true",
            help="for blue/green, shift all traffic at once; this doesn't skip any checks, locks "
            "or handover steps",
        )
    traffic.add_argument(
        "--deployment-config",
        metavar="NAME",
        help="how to shift traffic: the name of a CodeDeploy deployment configuration or, with the "
        "ecs engine, a strategy such as blue-green, linear:10%%/1m or canary:10%%/5m (default: the "
        "service's setting)",
    )
    command.add_argument(
        "--initiator",
        metavar="TEXT",
        help="the name to record as the initiator (default: your local user@host)",
    )
    command.add_argument(
        "--execution-name",
        metavar="NAME",
        help="a name for the Step Functions execution; if it already exists, follow that execution "
        "instead of starting another (default: a timestamp and the initiator)",
    )
    command.add_argument(
        "--override-freeze",
        metavar="WHY",
        help="deploy during a deployment freeze (deployment.freeze), and record this reason",
    )
    command.add_argument(
        "--allow-degraded",
        action="store_true",
        help="for blue/green, continue even if old nodes are missing or unhealthy, and ignore the "
        "old target group's alarms. A quorum is still required, and the new nodes must pass "
        "every check",
    )
    command.add_argument("--yes", action="store_true", help="skip the confirmation prompt")
    command.add_argument(
        "--dry-run",
        action="store_true",
        help="show the preview without changing anything; the exit code is 4 if the deployment "
        "would be refused, and 0 otherwise",
    )
    wait = command.add_mutually_exclusive_group()
    add_wait(wait, "follow the deployment until it finishes")
    add_wait_until(wait)
    add_timeout(command)
    add_web(command)
    add_options(command)


def run(options: argparse.Namespace) -> int:
    """Deploy; return the exit code."""
    from quorumshift.cli.definition_file import names_a_file

    if options.apply_settings and options.task_definition is not None:
        why = "--apply-settings is not allowed with --task-definition"
        return report_exit("deploy", why, ExitCode.USAGE)
    file = options.task_definition if names_a_file(options.task_definition or "") else None
    request = {
        "image": options.image,
        "taskDefinition": None if file else options.task_definition,
        "applySettings": options.apply_settings or None,
        "skipPreDeploy": options.skip_pre_deploy or None,
        "everyNode": options.every_node or None,
        "ignoreFiringAlarms": options.ignore_firing_alarms or None,
        "irreversible": options.irreversible,
        "approval": options.approval_at or options.approval,
        "whenBusy": REPLACE if options.replace else None,
    }
    if options.source is not None:
        repository, _, commit = options.source.rpartition("@")
        request["source"] = {"repository": repository, "commit": commit}
    return start("deploy", options, lambda service, known: request, file)


Target = Callable[["Service", "Execution | None"], dict[str, Any]]
"""Returns the keys of the request that say what to deploy. Gets the execution of the same name, if
one exists."""


def start(
    command: str, options: argparse.Namespace, target: Target, file: str | None = None
) -> int:
    """Preview, ask, start and follow. ``file``: the path of a task definition to register."""
    initiator = options.initiator if options.initiator is not None else somebody()
    words = {
        "description": options.description and first_line(options.description),
        "deploymentConfig": options.deployment_config,
        "initiator": initiator,
        "overrideFreeze": options.override_freeze,
        "allowDegraded": options.allow_degraded or None,
    }
    name = options.execution_name or default_name(datetime.now(UTC), initiator)
    if not _NAME.fullmatch(name):
        what = (
            f"--execution-name {name!r} is not valid; use 1 to {LONGEST_NAME} letters, digits, "
            "'-' or '_', and do not start with '-'"
        )
        return report_exit(command, what, ExitCode.USAGE)
    if not (options.yes or options.dry_run) and not (sys.stdin.isatty() and sys.stderr.isatty()):
        what = "cannot ask for confirmation without a terminal; add --yes to skip the prompt"
        return report_exit(command, what, ExitCode.USAGE)
    return explained(
        command,
        options,
        lambda service: _start(command, service, options, name, target, words, file),
    )


def _start(
    command: str,
    service: Service,
    options: argparse.Namespace,
    name: str,
    target: Target,
    words: dict[str, Any],
    path: str | None,
) -> int:
    from quorumshift.cli.definition_file import read_definition
    from quorumshift.cli.preview import DefinitionFile, adapt_request_to_stacks, without_defaults
    from quorumshift.domain.request.containers import PENDING_IMAGE

    file = DefinitionFile(path, read_definition(path, os.environ)) if path else None
    service.use_deployed_configuration()
    check_wait_until(service, options.wait_until)
    looks = options.execution_name and not options.dry_run
    known = service.executions.find(name) if looks else None
    asked = {**words, **target(service, known)}
    request = {key: value for key, value in asked.items() if value is not None}
    if not known:
        preview = _previewed(command, service, options, request, file)
        ended = _ended(command, preview, options, unwatched="ignoreAlarms" in request)
        if ended is not None:
            return ended
        # asServed identifies a rollback, which skips pre-deploy steps. Older stacks refuse the key.
        stack = service.release if command == "rollback" and "asServed" not in request else None
        if preview.as_served or (stack and "asServed" in stack.request_keys):
            request["asServed"] = True
    if file:
        image = PENDING_IMAGE if "source" in request else request.pop("image", None)
        request["taskDefinition"] = _registered(service, file, image, known)
    if known:
        request = without_defaults(request, service.configuration.deployment, known.request)
    else:
        request, _ = adapt_request_to_stacks(service, request)
    return launch(command, service, name, request, options)


def launch(
    command: str, service: Service, name: str, request: dict[str, Any], options: argparse.Namespace
) -> int:
    """Start the execution, and follow it if the options say so. Returns the exit code."""
    execution, new = service.executions.start(name, request)
    tell(f"{'started' if new else 'already started'}: {execution.id}")
    if link := execution_page(execution.id):
        tell(f"console: {link}")
    return _followed(command, service, execution, options)


def _registered(
    service: Service, file: DefinitionFile, image: str | None, known: Execution | None
) -> str:
    """Register the file, and return the revision's ARN. If an execution of this name is ``known``,
    return the revision that it deploys instead."""
    from quorumshift.cli.preview import pin_file
    from quorumshift.domain.request.preview import changes

    definitions = service.definitions
    if known is None:
        return definitions.register_file(file.contents)
    earlier = str(known.request.get("taskDefinition"))
    _, contents = pin_file(service, file, image)
    if not earlier.startswith("arn:") or changes(definitions.contents(earlier), contents):
        raise InvalidRequest(
            f"execution {known.name} already exists, and its task definition differs from "
            f"{file.path}; use a different --execution-name"
        )
    return earlier


def _previewed(
    command: str,
    service: Service,
    options: argparse.Namespace,
    request: dict[str, Any],
    file: DefinitionFile | None,
) -> Preview:
    """Preview the deployment. Raises ``InvalidRequest``."""
    from quorumshift.cli import preview as requests
    from quorumshift.cli.preview import gather

    checked = requests.checked(request, service.configuration.deployment)
    if (pause := ASKS.get(options.wait_until)) and pause.name not in checked.approval:
        then = service.messages.after_approval(pause)
        raise InvalidRequest(
            f"--wait-until {options.wait_until}: this deployment does not wait for approval "
            f"before {then}; add --approval-at {pause.name}"
        )
    goes_back = command == "rollback"
    preview = gather(service, replace(checked, as_served=goes_back), file)
    if service.drift:
        is_rollback = goes_back or checked.goes_back
        preview = requests.report_drift(preview, service.drift, request, is_rollback=is_rollback)
    if not preview.refusals:
        too_old = requests.adapt_request_to_stacks(service, request)[1]
        if not file and not (checked.source or (checked.image and not checked.task_definition)):
            too_old = too_old or requests.why_not_copied(service, request, preview)
        if checked.source and (file or checked.task_definition):
            too_old = too_old or requests.check_source_with_definition(service)
        preview = replace(preview, refusals=(too_old,) if too_old else ())
    if goes_back and preview.steps and (minutes := preview.steps[-1].minute):
        offer = f"shifting traffic back takes {minutes} min; add --now to shift it all at once"
        preview = replace(preview, notes=(offer, *preview.notes))
    tell(service.views.preview_page(preview))
    return preview


def _ended(
    command: str, preview: Preview, options: argparse.Namespace, *, unwatched: bool
) -> int | None:
    """Return the exit code if the deployment is not started, after printing the JSON result."""
    from quorumshift.domain.serialization import to_json

    code = _refused(command, preview, options, unwatched=unwatched)
    if code is not None and options.output == "json":
        ending = "refused" if code else "skipped"
        put("json", {"execution": None, "ending": ending, "preview": to_json(preview)}, str)
    return code


def _refused(
    command: str, preview: Preview, options: argparse.Namespace, *, unwatched: bool
) -> int | None:
    """Return the exit code if a check or the operator refuses the deployment."""
    if preview.refusals:
        return report_exit(
            command, f"deployment not started: {preview.refusals[0]}", ExitCode.REFUSED
        )
    if options.dry_run:
        return report_exit(command, "dry run complete; nothing was started", ExitCode.DEPLOYED)
    risk = " with all alarms ignored" if unwatched else ""
    risk = ", even though it cannot be undone" if preview.irreversible else risk
    kind = "rollback" if command == "rollback" else "deployment"
    action = "Stop the current deployment and start" if preview.replaces else "Start"
    if options.yes or confirmed(f"{action} this {kind}{risk}? [y/N] "):
        return None
    return report_exit(command, "cancelled; nothing was started", ExitCode.REFUSED)


def _followed(
    command: str, service: Service, execution: Execution, options: argparse.Namespace
) -> int:
    if options.wait:
        return follow(command, service, execution, options, until=options.wait_until)
    code = conclude(service, execution, options.output)
    if execution.running:
        tell(f"Follow it with: quorumshift watch {execution.name}")
    return code


def confirmed(question: str) -> bool:
    """Ask on the terminal; anything but yes is no."""
    print(one_line(question), end="", file=sys.stderr, flush=True)
    return sys.stdin.readline().strip().lower() in ("y", "yes")


def default_name(now: datetime, initiator: str) -> str:
    """Build a name like ``20261123T065000Z-ada-host``, which sorts by time and shows the
    initiator."""
    who = re.sub(r"[^A-Za-z0-9_]+", "-", initiator).strip("-")
    return f"{now:%Y%m%dT%H%M%SZ}-{who}"[:LONGEST_NAME].rstrip("-")

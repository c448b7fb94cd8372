"""``quorumshift rollback``: deploys an earlier revision again, through ``deploy``."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING, Any

from quorumshift.cli.commands.deploy import add_approval, add_start_options, start
from quorumshift.cli.service import CODES, Service
from quorumshift.domain.request.request import PREVIOUS

if TYPE_CHECKING:
    from quorumshift.domain.messages.execution import Execution


def add_to(verb: Any) -> None:
    """Add what the verb does, and its options."""
    verb.description = (
        "Deploy an earlier revision of the task definition, with all the checks of a deployment, "
        "and with the image that it served, even if its tag has moved. "
        "If an alarm of the deployment group rings now, it would stop the rollback too, so this "
        "one deployment runs without the group's alarms. A deregistered revision is copied. "
        "To undo a deployment that is still under way, use `quorumshift stop`."
    )
    verb.epilog = CODES
    verb.add_argument(
        "--to",
        metavar="REVISION",
        help="an ARN, family:revision or previous (default: the last revision that was deployed "
        "successfully before the current one)",
    )
    verb.add_argument(
        "--ignore-alarms",
        action="store_true",
        help="no alarm stops this deployment; the default if one rings now",
    )
    verb.add_argument(
        "--no-snapshot",
        action="store_true",
        help="go back without saving the cluster's data before",
    )
    add_approval(verb, "--no-approval")
    add_start_options(verb, goes_back=True)
    verb.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Roll back; return the exit code."""
    if options.description is None:
        options.description = f"rollback to {options.to or 'what served before'}"
    if options.override_freeze is None:
        options.override_freeze = "a rollback"
    return start("rollback", options, lambda service, known: _request(options, service, known))


def _request(
    options: argparse.Namespace, service: Service, known: Execution | None
) -> dict[str, Any]:
    """An alarm of what serves is a reason to go back, and would stop the way back. ``known``: was
    started by this name before."""
    from quorumshift.cli.preview import ringing

    target = {
        **_target(options.to, service, known),
        "approval": options.approval_at or bool(options.approval),
        "skipSnapshot": options.no_snapshot or None,
    }
    if options.now:
        target["deploymentConfig"] = service.engine.all_at_once
    if known is not None:
        return target | {key: known.request.get(key) for key in ("ignoreAlarms", "asServed")}
    return {**target, "ignoreAlarms": True if options.ignore_alarms or ringing(service) else None}


def _target(to: str | None, service: Service, known: Execution | None) -> dict[str, Any]:
    """``previous`` as the revision that it is now, so that what was shown is what is deployed.
    ``known``: was started by this name before."""
    if known is not None and to in (None, PREVIOUS):
        return {"taskDefinition": known.request.get("taskDefinition")}
    if to in (None, PREVIOUS):
        return {"taskDefinition": service.definitions.resolve(PREVIOUS)}
    return {"taskDefinition": to}

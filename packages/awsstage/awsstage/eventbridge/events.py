"""Delivers events from AWS services and ``PutEvents`` to the targets of EventBridge rules.

moto matches patterns, but delivers only to queues and log groups. Here, delivery is immediate, and
the target runs asynchronously, as on AWS. A failed delivery is logged, and the event goes to the
target's dead-letter queue if it has one.
"""

import json
import re
import uuid
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from typing import Any

from awsstage.core.patching import patch_moto
from awsstage.core.unsupported import NotStaged
from awsstage.core.world import ACCOUNT, REGION, World

_NO_SCHEDULES = "scheduled rules are not supported; use EventBridge Scheduler"
_PLACEHOLDER = re.compile(r"<([\w.-]+)>")
_PATH_SEGMENT = re.compile(r"\.([\w-]+)|\[(\d+)\]|\['([^']+)'\]")
"""One segment of a JSONPath: ``.name``, ``[0]`` or ``['name']``."""


def emit(
    world: World,
    source: str,
    detail_type: str,
    detail: dict[str, Any],
    resources: Sequence[str] = (),
) -> None:
    """Put an event from an AWS service, such as ``aws.codedeploy``, on the default bus. A failed
    delivery to a target is logged instead of raised, because the service has already done its work.
    """
    from moto.events.models import events_backends

    event = {
        "version": "0",
        "id": str(uuid.uuid4()),
        "detail-type": detail_type,
        "source": source,
        "account": ACCOUNT,
        "time": format_event_time(datetime.now(UTC)),
        "region": REGION,
        "resources": list(resources),
        "detail": detail,
    }
    for rule in list(events_backends[ACCOUNT][REGION].event_buses["default"].rules.values()):
        deliver(world, rule, event)


def deliver(world: World, rule: Any, event: dict[str, Any]) -> None:
    """Send the event to each of the rule's targets, if the rule is enabled and its pattern
    matches."""
    if world.drops_events.is_set():
        return
    if rule.state == "DISABLED" or not rule.event_pattern.get_pattern():
        return
    if not rule.event_pattern.matches_event(event):
        return
    for target in list(rule.targets):
        try:
            send_to_target(target["Arn"], build_target_input(target, event))
        except Exception as error:  # noqa: BLE001 # the other targets must still get the event
            message = f"rule {rule.name}: delivery to {target['Arn']} failed: {error}"
            world.events.say("error", message, rule=rule.name)
            if queue := target.get("DeadLetterConfig", {}).get("Arn"):
                send_to_target(queue, json.dumps(event))


def build_target_input(target: dict[str, Any], event: dict[str, Any]) -> str:
    """Return a target's input: a constant, part of the event, a filled template or the whole
    event."""
    if "Input" in target:
        return str(target["Input"])
    if "InputPath" in target:
        return json.dumps(_get_at_path(event, target["InputPath"]))
    if "InputTransformer" in target:
        transformer = target["InputTransformer"]
        values = {
            name: _get_at_path(event, path)
            for name, path in transformer.get("InputPathsMap", {}).items()
        }
        values["aws.events.event.json"] = values["aws.events.event"] = event
        return _fill_template(transformer["InputTemplate"], values)
    return json.dumps(event)


def _fill_template(template: str, values: dict[str, Any]) -> str:
    """Replace each ``<name>`` with its value: as escaped text inside a string, and as JSON
    elsewhere."""
    pieces = []
    position = 0
    for match in _PLACEHOLDER.finditer(template):
        if match[1] not in values:
            raise NotStaged(f"the input template's <{match[1]}> is not in its InputPathsMap")
        preceding_text = template[: match.start()].replace('\\"', "")
        value = values[match[1]]
        if preceding_text.count('"') % 2:  # an unclosed quote means that we're inside a string
            text = value if isinstance(value, str) else json.dumps(value)
            text = json.dumps(text)[1:-1]
        else:
            text = json.dumps(value)
        pieces += [template[position : match.start()], text]
        position = match.end()
    return "".join([*pieces, template[position:]])


def _get_at_path(event: Any, path: str) -> Any:
    """Return the value at a JSONPath of names and indexes, or ``None`` if there is no such
    value."""
    value = event
    rest = path.removeprefix("$")
    while rest:
        segment = _PATH_SEGMENT.match(rest)
        if segment is None:
            raise NotStaged(f"the JSONPath {path!r} of an event is more than names and indexes")
        key = segment[1] or segment[3] or int(segment[2])
        try:
            value = value[key]
        except KeyError, IndexError, TypeError:
            return None
        rest = rest[segment.end() :]
    return value


def send_to_target(arn: str, body: str) -> None:
    """Deliver ``body`` to a resource, as EventBridge and Scheduler do. Raises moto's error if the
    resource doesn't exist, and :class:`NotStaged` if its type isn't supported."""
    _get_sender(arn)(arn, body)


def _get_sender(arn: str) -> Callable[[str, str], None]:
    service = arn.split(":")[2]
    if service not in _SENDERS:
        raise NotStaged(
            f"events for {arn}: targets can be {', '.join(sorted(_SENDERS))};"
            " add others in packages/awsstage/awsstage/eventbridge/events.py"
        )
    return _SENDERS[service]


def _send_to_function(arn: str, body: str) -> None:
    from moto.awslambda.models import lambda_backends

    function = lambda_backends[ACCOUNT][REGION].get_function(arn)
    function.invoke(body, {"x-amz-invocation-type": "Event"}, {})


def _send_to_topic(arn: str, body: str) -> None:
    from moto.sns.models import sns_backends

    sns_backends[ACCOUNT][REGION].publish(message=_unquote_json_string(body), arn=arn)


def _send_to_queue(arn: str, body: str) -> None:
    from moto.sqs.models import sqs_backends

    sqs_backends[ACCOUNT][REGION].send_message(arn.rpartition(":")[2], body)


def _send_to_state_machine(arn: str, body: str) -> None:
    from moto.stepfunctions.responses import get_backend

    get_backend(ACCOUNT, REGION).start_execution(arn, str(uuid.uuid4()), body)


def _send_to_log_group(arn: str, body: str) -> None:
    from moto.logs.models import logs_backends

    logs = logs_backends[ACCOUNT][REGION]
    group = arn.split(":log-group:")[1].removesuffix(":*")
    logs.ensure_log_stream(group, "events")
    now = int(datetime.now(UTC).timestamp() * 1000)
    logs.put_log_events(group, "events", [{"timestamp": now, "message": body}])


_SENDERS = {
    "lambda": _send_to_function,
    "logs": _send_to_log_group,
    "sns": _send_to_topic,
    "sqs": _send_to_queue,
    "states": _send_to_state_machine,
}


def _unquote_json_string(body: str) -> str:
    """Decode ``body`` if it's a JSON string, because SNS topics receive those without the
    quotes."""
    try:
        value = json.loads(body)
    except ValueError:
        return body
    return value if isinstance(value, str) else body


def format_epoch_time(seconds: float) -> str:
    """Format Unix time like :func:`format_event_time`."""
    return format_event_time(datetime.fromtimestamp(seconds, UTC))


def format_event_time(time: datetime) -> str:
    """Format a UTC time as EventBridge does: ``2026-08-16T23:18:51Z``."""
    return time.strftime("%Y-%m-%dT%H:%M:%SZ")


class EventsEngine:
    """Replaces moto's event delivery with this module's."""

    def __init__(self, world: World) -> None:
        self.world = world

    def install(self) -> None:
        """Patch moto's rules to use :func:`deliver`, and to reject unsupported targets and
        schedules."""
        from moto.core.utils import unix_time
        from moto.events.models import Rule

        world = self.world

        def send_to_targets(self: Any, original_event: Any, transform_input: bool = True) -> None:
            event = {k: v for k, v in original_event.items() if k != "ingestion-time"}
            if not isinstance(event["time"], str):
                event["time"] = format_epoch_time(unix_time(event["time"]))
            deliver(world, self, event)

        def put_targets(self: Any, targets: list[dict[str, Any]]) -> None:
            for target in targets:
                _get_sender(target["Arn"])  # raises for an unsupported type of target
            original_put_targets(self, targets)

        patch_moto(Rule, "send_to_targets", send_to_targets, "self original_event transform_input")
        original_put_targets = patch_moto(Rule, "put_targets", put_targets, "self targets")
        _refuse_scheduled_rules()

    def drop(self) -> None:
        """Discard all events until :meth:`restore`, since AWS documents the delivery of its own
        events as best effort. Schedules keep firing."""
        self.world.drops_events.set()
        self.world.events.say("fault", "EventBridge is dropping all events")

    def restore(self) -> None:
        """Resume delivering events. Dropped events stay lost."""
        self.world.drops_events.clear()
        self.world.events.say("fault", "EventBridge is delivering events again")

    def start(self) -> None:
        """Do nothing, because this engine has no background work."""

    def stop(self) -> None:
        """Do nothing, because this engine has no background work."""


def _refuse_scheduled_rules() -> None:
    from moto.events.models import EventsBackend

    def put_rule(self: Any, name: str, *args: Any, **kwargs: Any) -> Any:
        if kwargs.get("scheduled_expression") and kwargs.get("state") != "DISABLED":
            raise NotStaged(f"rule {name}: {_NO_SCHEDULES}")
        return original(self, name, *args, **kwargs)

    original = patch_moto(EventsBackend, "put_rule", put_rule, _PUT_RULE)


_PUT_RULE = "self name description event_bus_arn event_pattern role_arn scheduled_expression"
_PUT_RULE += " state managed_by tags"

"""Keeps the balancer process in sync with moto's ELBv2 records, and publishes its reports.

As on AWS, a change takes a moment to apply: the records are polled every 25 ms. Only CreateListener
waits for the process, so that the call can fail if the port is in use.
"""

import threading
import time
from collections import deque
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from awsstage.core.unsupported import NotStaged, Refused
from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.core.wrapping import wrap_moto_method
from awsstage.elb.balancer.groups import DRAINING, NOT_REGISTERED
from awsstage.elb.balancer.state import DesiredState, Listener, Rule
from awsstage.elb.balancer_process import BalancerProcess
from awsstage.elb.balancer_state import DesiredStateReader
from awsstage.elb.metrics import put_balancer_metrics

_SYNC_SECONDS = 0.025


class _NotPermitted(Refused):
    code = "OperationNotPermitted"


class BalancerEngine:
    """Runs one process for all of moto's load balancers, at the address
    ``world.block.balancer``."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.health = TargetHealth()
        self.delays = ListenerDelays()
        self._process: BalancerProcess | None = None
        self._sync_thread: threading.Thread | None = None
        self._stopping = threading.Event()
        self._reported_errors: set[str] = set()
        self._traffic_log = TrafficLog(world)

    @property
    def pid(self) -> int | None:
        """The balancer's process ID, or ``None`` before it has started."""
        return self._process.pid if self._process else None

    def install(self) -> None:
        """Connect moto's load balancer, listener and target operations to this engine."""
        from moto.elbv2.models import ELBv2Backend, FakeTargetGroup

        wrap_moto_method(
            ELBv2Backend,
            "create_load_balancer",
            "self name security_groups subnet_ids subnet_mappings scheme loadbalancer_type"
            " ip_address_type tags",
            self._create_load_balancer,
        )
        wrap_moto_method(
            ELBv2Backend,
            "create_listener",
            "self load_balancer_arn protocol port ssl_policy certificate actions alpn_policy tags",
            self._create_listener,
        )
        wrap_moto_method(
            ELBv2Backend,
            "describe_target_health",
            "self target_group_arn targets",
            self._describe_target_health,
        )
        wrap_moto_method(
            ELBv2Backend, "create_target_group", "self name kwargs", self._create_target_group
        )
        wrap_moto_method(
            ELBv2Backend, "delete_load_balancer", "self arn", self._delete_load_balancer
        )
        wrap_moto_method(FakeTargetGroup, "register", "self targets", self._register_targets)
        wrap_moto_method(FakeTargetGroup, "deregister", "self targets", self._deregister_targets)

    def start(self) -> None:
        """Start the process and the thread that syncs it. Raises ``RuntimeError`` on failure."""
        handlers = {
            "applied": self._on_applied,
            "health": self._on_health,
            "metrics": self._on_metrics,
        }
        self._process = BalancerProcess(self.world, handlers, self._on_process_exit)
        self._process.wait_until_ready()
        self._sync_thread = threading.Thread(
            target=self._sync_until_stopped, name="balancer-state", daemon=True
        )
        self._sync_thread.start()

    def stop(self) -> None:
        """Stop syncing and stop the process, which frees its ports."""
        self._stopping.set()
        if self._sync_thread is not None:
            self._sync_thread.join(3)
        if self._process is not None:
            self._process.stop()

    def settle(self) -> None:
        """Wait until the process has applied moto's records, except rules that ``delays`` defers.

        Raises ``RuntimeError`` if that takes more than ten seconds.
        """
        if self._process is not None:
            self._process.wait_for(self._send_state(self._process))

    # Wrappers for moto's methods. Each gets the bound original method, and then moto's ``self``.

    def _create_load_balancer(self, original: Any, _: Any, *args: Any, **kwargs: Any) -> Any:
        """Create a load balancer whose DNS name is the address of the balancer process."""
        balancer = original(*args, **kwargs)
        balancer.dns_name = self.world.block.balancer
        return balancer

    def _delete_load_balancer(self, original: Any, backend: Any, arn: str) -> None:
        balancer = backend.load_balancers.get(arn)
        if balancer and balancer.attrs.get("deletion_protection.enabled") == "true":
            raise _NotPermitted(
                f"Load balancer '{arn}' cannot be deleted because deletion protection is enabled"
            )
        original(arn)

    def _create_target_group(self, original: Any, _: Any, name: str, **kwargs: Any) -> Any:
        if (version := kwargs.get("protocol_version")) not in (None, "HTTP1"):
            raise NotStaged(
                f"target group {name} has ProtocolVersion {version}, but the simulated load "
                "balancer supports only HTTP/1.1 targets; use HTTP1"
            )
        return original(name, **kwargs)

    def _create_listener(self, original: Any, backend: Any, *args: Any, **kwargs: Any) -> Any:
        """Create a listener and wait for its port to open. If it can't, undo the creation."""
        from moto.elbv2.exceptions import ResourceInUseError

        listener = original(*args, **kwargs)
        self.settle()
        if self._process is not None and listener.arn in self._process.refused:
            port, error = self._process.refused[listener.arn]
            backend.delete_listener(listener.arn)
            raise ResourceInUseError(_describe_port_error(self.world.block.balancer, port, error))
        return listener

    def _register_targets(self, original: Any, group: Any, targets: list[dict[str, Any]]) -> None:
        """Register targets in moto, and start tracking the health of the new ones."""
        with self.health.lock:
            new_targets = [target for target in targets if target["Id"] not in group.targets]
            original(targets)
            for target in new_targets:
                port = int(target.get("Port") or group.port)
                self.health.register(group.arn, target["Id"], port)

    def _deregister_targets(self, original: Any, group: Any, targets: list[dict[str, Any]]) -> None:
        """Deregister targets, and ignore unknown ones. AWS documents that "if the specified target
        does not exist, the action returns successfully"."""
        with self.health.lock:
            registered = [target for target in targets if target["Id"] in group.targets]
            original(registered)
            for target in registered:
                self.health.deregister(group.arn, target["Id"], self._is_group_used(group.arn))

    def _describe_target_health(
        self, _: Any, backend: Any, target_group_arn: str, targets: list[dict[str, Any]]
    ) -> list[Any]:
        """Return the health of these targets, or by default of all registered and draining ones."""
        from moto.elbv2.exceptions import TargetGroupNotFoundError
        from moto.elbv2.models import FakeHealthStatus

        group = backend.target_groups.get(target_group_arn)
        if group is None:
            raise TargetGroupNotFoundError
        ports = {target["Id"]: int(target["Port"]) for target in list(group.targets.values())}
        ports |= {
            address: port
            for address, port in self.health.list_draining(group.arn)
            if address not in ports
        }
        statuses = []
        for address in [target["Id"] for target in targets] or list(ports):
            state, reason, description = self.health.get_health(group.arn, address)
            port: Any = ports.get(address) or int(group.port)
            check_port = str(group.health_check_port)
            check_port = str(port) if check_port == "traffic-port" else check_port
            statuses.append(
                FakeHealthStatus(
                    address, port, check_port, state, reason or None, description or None
                )
            )
        return statuses

    # Messages to the balancer process.

    def _sync_until_stopped(self) -> None:
        assert self._process is not None
        while not self._stopping.wait(_SYNC_SECONDS):
            try:
                self._send_state(self._process)
            except BrokenPipeError:
                return  # the reader thread reports that the process has exited

    def _send_state(self, process: BalancerProcess) -> int:
        """Send moto's current state, report unsupported settings, and return the state's
        version."""
        from moto.elbv2.models import elbv2_backends

        with self.health.lock:
            reader = DesiredStateReader(
                elbv2_backends[ACCOUNT][REGION], self.health.get_registration_number
            )
            desired = self.delays.in_force(reader.read(), time.monotonic(), self.world.speed)
            version = process.send(desired)
            self.health.mark_sent()
        for problem in reader.problems:
            self._report_error_once(problem)
        return version

    # Messages from the balancer process.

    def _on_applied(self, message: dict[str, Any]) -> None:
        """Log the ports that couldn't be opened, and the weights that have taken effect."""
        for port, error in message["refused"].values():
            self._report_error_once(_describe_port_error(self.world.block.balancer, port, error))
        self._traffic_log.log_weights(message["desired"], message["refused"])

    def _on_health(self, message: dict[str, Any]) -> None:
        """Store and log a target's new health, unless the report is outdated."""
        if self.health.apply_report(message):
            self._traffic_log.log_health(message)

    def _on_metrics(self, message: dict[str, Any]) -> None:
        if self._process is not None and self._process.sent is not None:
            put_balancer_metrics(self.world, self._process.sent, message)

    def _on_process_exit(self, text: str) -> None:
        self.health.fail_all_targets()
        self._report_error_once(text)

    def _is_group_used(self, group: str) -> bool:
        """Whether a listener forwards to the target group, in the state that was sent last."""
        sent = self._process.sent if self._process else None
        return sent is not None and any(spec.used for spec in sent.groups if spec.arn == group)

    def _report_error_once(self, text: str) -> None:
        if text not in self._reported_errors:
            self._reported_errors.add(text)
            self.world.events.say("error", text)


def _describe_port_error(address: str, port: int, error: str) -> str:
    return (
        f"the load balancer cannot listen on {address}:{port}: {error}. Stop the process that is "
        f"using the port (see `ss -ltnp 'sport = :{port}'`), or choose another port."
    )


# On AWS, a listener's new rules take effect some time after the API shows them. AWS documents no
# upper bound for that delay.


class _RuleChange(NamedTuple):
    changed_at: float
    rules: tuple[Rule, ...]


class ListenerDelays:
    """Delays changes to listeners' rules.

    ``seconds``: the delay in simulated seconds, by listener port. Other listeners have no delay.
    """

    def __init__(self) -> None:
        self.seconds: dict[int, float] = {}
        self._rule_history: dict[str, deque[_RuleChange]] = {}

    def in_force(self, desired: DesiredState, now: float, speed: float) -> DesiredState:
        """Return ``desired`` with the rules that are in effect at the monotonic time ``now``."""
        groups = {group.arn for group in desired.groups}
        listeners = (
            self._delay_rules(listener, groups, now, speed) for listener in desired.listeners
        )
        return replace(desired, listeners=tuple(listeners))

    def _delay_rules(
        self, listener: Listener, groups: set[str], now: float, speed: float
    ) -> Listener:
        """Record the listener's rules, and return it with the newest rules whose delay is over.

        The delay is skipped if those rules forward to a target group that is no longer in
        ``groups``.
        """
        history = self._rule_history.setdefault(listener.arn, deque())
        if not history or history[-1].rules != listener.rules:
            history.append(_RuleChange(now, listener.rules))
        while (
            len(history) > 1
            and history[1].changed_at + self.seconds.get(listener.port, 0) / speed <= now
        ):
            history.popleft()
        rules = history[0].rules
        deleted_groups = {share.group for rule in rules for share in rule.action.shares} - groups
        return listener if deleted_groups else replace(listener, rules=rules)


# The load balancer's entries in the simulator's event log.


class TrafficLog:
    """Logs changes to weights and target health when they take effect, not when they're
    requested."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._logged_weights: dict[str, dict[str, int]] = {}
        self._names: dict[str, str] = {}

    def log_weights(self, desired: DesiredState, refused: Collection[str]) -> None:
        """Log each listener whose weights have changed, except those that couldn't be opened."""
        self._names = {group.arn: group.name for group in desired.groups}
        for listener in desired.listeners:
            shares = self._compute_percentages(listener)
            if listener.arn not in refused and shares != self._logged_weights.get(listener.arn):
                self._logged_weights[listener.arn] = shares
                summary = ", ".join(f"{name} {share} %" for name, share in shares.items())
                text = f"port {listener.port}: {summary or 'no target group'}"
                self._world.events.say("traffic", text, port=listener.port, **shares)

    def log_health(self, message: Mapping[str, Any]) -> None:
        """Log a ``health`` message from the balancer process."""
        group = self._names.get(message["group"], message["group"])
        target = f"{group} {message['id']}:{message['port']}"
        detail = f" ({message['description']})" if message["description"] else ""
        self._world.events.say(
            "target",
            f"{target} is {message['state']}{detail}",
            group=group,
            target=message["id"],
            state=message["state"],
            reason=message["reason"],
        )

    def _compute_percentages(self, listener: Listener) -> dict[str, int]:
        """Return each target group's percentage of the default rule's traffic.

        The keys are ``blue`` and ``green`` where that is unambiguous, and otherwise the groups'
        names.
        """
        shares = listener.rules[-1].action.shares
        total = sum(share.weight for share in shares)
        names = [self._names.get(share.group, share.group) for share in shares]
        labels = [_shorten_group_name(name) for name in names]
        if len(set(labels)) < len(labels):
            labels = names
        return {
            label: round(100 * share.weight / total) if total else 0
            for label, share in zip(labels, shares, strict=True)
        }


def _shorten_group_name(name: str) -> str:
    """Return ``blue`` or ``green`` if the name contains that word, or else the whole name."""
    return next((colour for colour in ("blue", "green") if colour in name.lower()), name)


# The data for DescribeTargetHealth, which comes from the balancer process's reports.
#
# An address's registrations are numbered. If it's deregistered and registered again, its health
# starts over, and late reports about the earlier registration are ignored.


REGISTERING = (
    "initial",
    "Elb.RegistrationInProgress",
    "Target registration is in progress",
)
INTERNAL_ERROR = ("unhealthy", "Elb.InternalError", "Health checks failed due to an internal error")


@dataclass(slots=True)
class _Registration:
    """A target's latest registration. ``sent``: whether the balancer process has been told of
    it."""

    port: int
    number: int
    registered: bool = True
    sent: bool = False
    health: tuple[str, str, str] = REGISTERING


class TargetHealth:
    """Stores each target's health, by target group ARN and target ID.

    Hold ``lock`` while reading the desired state and marking it as sent, so that a concurrent
    deregistration knows whether the balancer process has been sent the target.
    """

    def __init__(self) -> None:
        self.lock = threading.RLock()
        self._records: dict[tuple[str, str], _Registration] = {}

    def register(self, group: str, target: str, port: int) -> None:
        """Start a new registration of a target, with the next registration number."""
        with self.lock:
            previous = self._records.get((group, target))
            self._records[group, target] = _Registration(
                port, previous.number + 1 if previous else 1
            )

    def deregister(self, group: str, target: str, used: bool) -> None:
        """Mark a target as draining. It's removed immediately if it was never sent to the balancer
        process, or if no listener uses the group."""
        with self.lock:
            if (record := self._records.get((group, target))) is not None:
                record.registered = False
                record.health = DRAINING if record.sent and used else NOT_REGISTERED

    def get_registration_number(self, group: str, target: str) -> int:
        """Return the number of the target's latest registration, or 0 if it has none."""
        record = self._records.get((group, target))
        return record.number if record else 0

    def mark_sent(self) -> None:
        """Record that all currently registered targets have been sent to the balancer process."""
        for record in self._records.values():
            record.sent = record.sent or record.registered

    def apply_report(self, message: Mapping[str, Any]) -> bool:
        """Store the health from a ``health`` message, or return ``False`` if it's outdated.

        A message is outdated if it's about an earlier registration, or would revive a deregistered
        target.
        """
        with self.lock:
            record = self._records.get((message["group"], message["id"]))
            health = (message["state"], message["reason"], message["description"])
            if record is None or record.number != message["registration"]:
                return False
            if not record.registered and (
                record.health == NOT_REGISTERED or health not in (DRAINING, NOT_REGISTERED)
            ):
                return False
            record.health = health
            return True

    def fail_all_targets(self) -> None:
        """Mark registered targets as unhealthy and end all draining, after the process has died."""
        with self.lock:
            for record in self._records.values():
                record.health = INTERNAL_ERROR if record.registered else NOT_REGISTERED

    def get_health(self, group: str, target: str) -> tuple[str, str, str]:
        """Return a target's state, reason and description, or ``NOT_REGISTERED`` if it's
        unknown."""
        record = self._records.get((group, target))
        return record.health if record else NOT_REGISTERED

    def list_draining(self, group: str) -> list[tuple[str, int]]:
        """Return the address and port of each draining target. AWS still lists those targets."""
        with self.lock:
            return [
                (target, record.port)
                for (group_arn, target), record in self._records.items()
                if group_arn == group and not record.registered and record.health == DRAINING
            ]

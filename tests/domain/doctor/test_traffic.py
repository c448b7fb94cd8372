"""What the doctor says of load balancer, listeners and target groups."""

from __future__ import annotations

from dataclasses import replace

from quorumshift.doctor.diagnose import Fact
from quorumshift.doctor.traffic import listener_on, traffic
from tests.domain.doctor.fit_account import BALANCER, BLUE, GREEN, bare, fit
from tests.domain.doctor.pages import DENIED, Case, case, compare
from tests.domain.doctor.spoilt import balanced, listener, task_set


def targets() -> dict[str, Case]:
    passing = {"a": "initial: Elb.Registering", "b": "draining", "c": "unused: Target.NotInUse"}
    return {
        "no target groups": case({"targets": Fact()}),
        "an empty list of target groups": case({"targets": Fact(())}),
        "no task runs": case(task_set(running=0) | balanced(0, targets={})),
        "no target is healthy yet": case(balanced(0, targets=passing)),
        "an ill target beside enough healthy ones": case(balanced(1, targets={"a": "unhealthy"})),
        "a long delay, adopted": case(balanced(0, delay=300), adopt={"blue_target_group": BLUE}),
        "the service may not be read": case({"service": DENIED}),
    }


def kinds() -> dict[str, Case]:
    internal = {"balancer": Fact(replace(BALANCER, scheme="internal"))}
    grpc = {"grpc": True}
    checked = balanced(0, protocol="GRPC", health_path="/AWS.ALB/healthcheck", health_port="8080")
    own = balanced(0, protocol="GRPC", health_path="/shop.Orders/Ping")
    return {
        "internal": case(internal, load_balancer={"internal": True}),
        "internal, not in the file": case(internal),
        "internal only in the file": case({}, load_balancer={"internal": True}),
        "internal, adopted": case(internal, adopt={"load_balancer": "arn:lb"}),
        "one gRPC group, not in the file": case(checked),
        "one gRPC group of two": case(checked, load_balancer=grpc),
        "another gRPC method": case(own, load_balancer=grpc),
        "another gRPC method, adopted": case(
            own, load_balancer=grpc, adopt={"blue_target_group": BLUE}
        ),
    }


def test_each_listener_must_send_all_requests_to_one_of_the_two_groups() -> None:
    adopt = {"load_balancer": "arn:lb", "blue_target_group": BLUE, "green_target_group": GREEN}
    cases = {
        "adopted, and not there": case(bare(), adopt=adopt),
        "not active yet": case({"balancer": Fact(replace(BALANCER, state="provisioning"))}),
        "the load balancer may not be read": case({"balancer": DENIED}),
        "no listeners": case({"listeners": Fact(())}),
        "a listener that forwards nothing": case(listener(1, weights={})),
        "split, by ECS": case(
            listener(1, weights={GREEN: 10, BLUE: 90}), deployment={"engine": "ecs"}
        ),
    }
    compare(traffic, cases | targets() | kinds())


def test_a_listener_is_found_by_its_arn_or_else_by_its_port() -> None:
    both = production, test = fit().listeners.there
    assert (listener_on(both, 80), listener_on(both, 80, test.arn)) == (production, test)

"""The configurations and the running service that the tests of stack updates start from."""

from dataclasses import dataclass, field

from quorumshift.config import load
from quorumshift.config.effects import read_checked_keys
from quorumshift.config.reading import as_stored
from quorumshift.updates.model import Edit, HealthCheck
from tests.synthesized import SMALLEST

ENGINES = {
    "codedeploy": {},
    "ecs": {"deployment.engine": "ecs"},
    "rolling": {"deployment.engine": "rolling", "load_balancer.plain_http": False},
}
ORDERS = {"service.name": "orders", "environment.name": "staging"}
REGISTRY = "123456789012.dkr.ecr.us-east-1.amazonaws.com"
SECRETS = "arn:aws:secretsmanager:us-east-1:123456789012:secret"
FAMILY = "arn:aws:ecs:us-east-1:123456789012:task-definition/orders"
ADDRESSES = ("10.0.0.1", "10.0.0.2", "10.0.0.3")


def make_edit(before, changes, file=SMALLEST):
    """Return an edit as the update check receives it. Both arguments are dotted keys."""
    old, new = load(file, ORDERS | before), load(file, ORDERS | before | changes)
    return Edit(read_checked_keys(as_stored(old)), read_checked_keys(as_stored(new)))


@dataclass
class FakeService:
    """By default, three healthy tasks that respond to any new health check with a 404."""

    is_created: bool = True
    desired_count: int = 3
    by_codedeploy: bool = True
    revisions: tuple = ()
    health_check: HealthCheck = field(default_factory=lambda: HealthCheck(8080, "/health", 5))
    states: tuple = ("healthy",) * 3
    statuses: tuple = (404,) * 3
    listener_refusal: str = ""
    responding_nodes: int = 3

    def exists(self):
        return self.is_created

    def read_desired_count(self):
        return self.desired_count

    def is_deployed_by_codedeploy(self):
        return self.by_codedeploy

    def list_revisions(self):
        return self.revisions

    def list_health_checks(self):
        return [self.health_check] * 2

    def read_target_states(self):
        return dict(zip(ADDRESSES, self.states, strict=False))

    def try_health_check(self, check):
        return dict(zip(ADDRESSES, self.statuses, strict=False))

    def find_listener_refusal(self):
        return self.listener_refusal

    def count_responding_nodes(self):
        return self.responding_nodes

"""Changing the ECS service's desired count scales the cluster, and later deployments keep it."""

import pytest

from tests.service_lifecycle.simulation import SimulatedService


def wait_for_locked_voters(service, count):
    def has_settled():
        sizes = {len(service.service.serving()), len(service.voters)}
        return sizes == {count} and service.locked == service.voters

    service.wait_until(has_settled, f"{count} locked voters")


@pytest.mark.extended
@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_the_voters_follow_the_desired_count_across_deployments(engine):
    service = SimulatedService(engine)
    with service.running():
        for count in (5, 3):
            service.service.scale(count)
            wait_for_locked_voters(service, count)
            service.expect_end(service.start(image=service.push_image()), "Deployed")
            wait_for_locked_voters(service, count)
        service.check_invariants()

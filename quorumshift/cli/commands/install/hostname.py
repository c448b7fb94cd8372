"""Gives the service stack the Route 53 hosted zone of ``load_balancer.host``."""

from quorumshift.cli.service import Service
from quorumshift.config.load_balancer import HOSTED_ZONE
from quorumshift.doctor.hostname import DELEGATION_CHECK, find_problem, find_zone
from quorumshift.install.changes import Obstacle
from quorumshift.install.service_stacks import ServiceStacks, list_properties


def choose_zone(service: Service, installed: ServiceStacks) -> tuple[str, list[Obstacle]]:
    """Return the zone's ID if the stacks need one, and any reason not to create the record.

    A stack that already has the record keeps its zone, so that DNS trouble can't block an update.
    """
    if not service.configuration.creates_certificate:
        return "", []
    host = service.configuration.load_balancer.host
    stack = installed.find(f"{service.names.root}-service")
    if stack and stack.summary.status != "ROLLBACK_COMPLETE":  # a rollback deletes the record
        records = list_properties(stack.template, "AWS::Route53::RecordSet")
        if any(record["Name"] == host for record in records):
            return stack.summary.parameters[HOSTED_ZONE], []
    zone = find_zone(service.client, host)
    if problem := find_problem(host, zone):
        name, finding, fix = problem
        reason = f"Cannot create the certificate and DNS record: {finding}. To fix it, {fix}."
        if name != DELEGATION_CHECK:
            return "", [Obstacle(reason)]
        if name not in (service.options.skip_check or ()):
            return "", [Obstacle(f"{reason} If it is delegated, add `--skip-check '{name}'`.")]
    assert zone is not None
    return zone.id, []

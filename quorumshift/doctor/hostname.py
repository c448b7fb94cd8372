"""Finds the Route 53 hosted zone in which the stacks validate the certificate and create the DNS
record for ``load_balancer.host``, and checks that they can."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from quorumshift.adapters.aws.client import paginate
from quorumshift.adapters.public_dns import find_allowed_issuers, find_name_servers
from quorumshift.doctor.checks import Checklist, PendingStacks, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Aws, Facts, query

DELEGATION_CHECK = "DNS delegation"
_AMAZON_ISSUERS = frozenset({"amazon.com", "amazontrust.com", "awstrust.com", "amazonaws.com"})
"""A CAA record must allow one of these (AWS Certificate Manager User Guide, "CAA problems")."""
_OWN_CERTIFICATE = (
    "set load_balancer.certificate to the ARN of your own ACM certificate and listener_port to "
    "443. After `quorumshift install`, point a CNAME or alias record for {host} at the service "
    "stack's LoadBalancerDnsName output"
)


@dataclass(frozen=True, slots=True)
class HostedZone:
    """A public zone that contains the host.

    ``has_record``: the host already has an address.
    ``forbidding_name``: the name whose CAA records forbid Amazon's certificates, if any.
    """

    id: str
    name: str
    name_servers: tuple[str, ...]
    is_delegated: bool
    has_record: bool
    forbidding_name: str = ""


def find_zone(client: Callable[[str], Any], host: str) -> HostedZone | None:
    """Return the zone that public DNS uses for the host, or else the one with the longest name."""
    route53 = client("route53")
    candidates = [
        zone
        for zone in paginate(route53.list_hosted_zones, "HostedZones", "NextMarker", "Marker")
        if f".{host}.".endswith(f".{zone['Name']}") and not zone["Config"].get("PrivateZone")
    ]
    # An emulator's zones are unknown to public DNS.
    is_emulated = ".amazonaws." not in route53.meta.endpoint_url
    public = find_name_servers(host) if candidates and not is_emulated else frozenset()
    caa = find_allowed_issuers(host) if public else None
    forbidding_name = caa[0] if caa and caa[1].isdisjoint(_AMAZON_ISSUERS) else ""
    zones = []
    for zone in candidates:
        zone_id = zone["Id"].rpartition("/")[2]
        servers = tuple(route53.get_hosted_zone(Id=zone_id)["DelegationSet"]["NameServers"])
        page = route53.list_resource_record_sets(HostedZoneId=zone_id, StartRecordName=host)
        has_record = any(
            record["Name"] == f"{host}." and record["Type"] in ("A", "AAAA", "CNAME")
            for record in page["ResourceRecordSets"]
        )
        is_delegated = is_emulated or not public.isdisjoint(servers)
        name = zone["Name"][:-1]
        zones.append(HostedZone(zone_id, name, servers, is_delegated, has_record, forbidding_name))
    return max(zones, key=lambda zone: (zone.is_delegated, len(zone.name)), default=None)


def find_problem(host: str, zone: HostedZone | None) -> tuple[str, str, str] | None:
    """Return the check, finding and fix if the stacks must not create the host's record."""
    alternative = _OWN_CERTIFICATE.format(host=host)
    if zone is None:
        finding = f"this account has no public Route 53 hosted zone for {host}"
        return "hostname", finding, f"create and delegate the zone, or {alternative}"
    if zone.has_record:
        finding = f"{host} already has a DNS record, which the stacks won't overwrite"
        return "hostname", finding, f"choose another load_balancer.host, or {alternative}"
    if name := zone.forbidding_name:
        finding = f"the CAA records of {name} don't allow Amazon to issue a certificate for {host}"
        return "hostname", finding, f'add the CAA record `0 issue "amazon.com"` to {name}'
    if not zone.is_delegated:
        return (
            DELEGATION_CHECK,
            f"this machine's DNS resolver doesn't confirm that {zone.name} ({zone.id}) serves "
            f"{host}, so the certificate's validation could wait for days",
            f"delegate the zone to {', '.join(zone.name_servers)}, or {alternative}",
        )
    return None


@query("route53:ListHostedZones", "route53:GetHostedZone", "route53:ListResourceRecordSets")
def read_zone(aws: Aws) -> HostedZone | None:
    configuration = aws.expected.configuration
    is_needed = configuration.creates_certificate
    return find_zone(aws, configuration.load_balancer.host) if is_needed else None


@check("traffic")
def check_hostname(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check that a new service can have its hostname, or that an existing one still has it."""
    host, zone = expected.load_balancer.host, facts[read_zone]
    if not expected.configuration.creates_certificate:
        return
    if zone.unknown:
        checks.skip(zone.unknown, "hostname")
    elif zone.value and zone.value.has_record and not pending.service:
        checks.ok("hostname", f"{host} has a record in {zone.value.name} ({zone.value.id})")
    elif problem := find_problem(host, zone.value):
        checks.fail(*problem)
    elif pending.service:
        checks.ok("hostname", f"{host} is free in {zone.required.name} ({zone.required.id})")
    else:
        fix = checks.advise_if_missing("create an alias record for the load balancer")
        checks.fail("hostname", f"{host} has no DNS record", fix)

"""Drafts ``[adopt]`` for a new service in an existing VPC."""

import json
from collections.abc import Sequence

from quorumshift.doctor.vpc import Subnet, has_outbound_route
from quorumshift.domain.errors import InvalidRequest


def draft_network(vpc: str, subnets: Sequence[Subnet], *, is_public: bool) -> str:
    """Return the table, with one subnet in each of up to three zones. Raises ``InvalidRequest``."""
    usable = sorted((one for one in subnets if one.cidr), key=lambda one: one.id, reverse=True)
    private = {one.zone: one for one in usable if has_outbound_route(one)}
    public = {one.zone: one for one in usable if one.gateway.startswith("igw-")}
    zones = sorted(private.keys() & public.keys() if is_public else private)[:3]
    if len(zones) < 2:
        also = " and a public subnet" if is_public else ""
        raise InvalidRequest(
            f"{vpc} needs a private subnet with a default route{also} in at least two Availability "
            "Zones. Check the ID and --region, or use --vpc new"
        )
    keys = {"vpc": vpc, "private_subnets": [private[zone].id for zone in zones]}
    if is_public:
        addresses = {address for zone in zones for address in private[zone].public_addresses}
        keys["public_subnets"] = [public[zone].id for zone in zones]
        keys["outgoing_addresses"] = sorted(addresses)
    lines = "".join(f"{key} = {json.dumps(value)}\n" for key, value in keys.items())
    return (
        f"\n# The existing VPC. You can't change these subnets after you install.\n[adopt]\n{lines}"
    )

"""Asks this machine's DNS resolver who serves a name."""

_TIMEOUT_SECONDS = 5


def find_name_servers(host: str) -> frozenset[str]:
    """Return the name servers of the zone that contains ``host``, or none if the lookup fails."""
    import dns.exception
    import dns.resolver

    try:
        zone = dns.resolver.zone_for_name(host, lifetime=_TIMEOUT_SECONDS)
        answer = dns.resolver.resolve(zone, "NS", lifetime=_TIMEOUT_SECONDS)
    except dns.exception.DNSException:
        return frozenset()
    return frozenset(record.to_text().lower().removesuffix(".") for record in answer)

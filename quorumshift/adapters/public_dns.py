"""Asks this machine's DNS resolver who serves a name, and who may issue its certificates."""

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


def find_allowed_issuers(host: str) -> tuple[str, frozenset[str]] | None:
    """Return the closest name with CAA records, and the certificate authorities that they allow
    (RFC 8659). Return ``None`` if no record restricts them, or the lookup fails."""
    import dns.exception
    import dns.resolver

    labels = host.split(".")
    for name in (".".join(labels[start:]) for start in range(len(labels))):
        try:
            records = dns.resolver.resolve(f"{name}.", "CAA", lifetime=_TIMEOUT_SECONDS)
        except dns.resolver.NXDOMAIN, dns.resolver.NoAnswer:
            continue
        except dns.exception.DNSException:
            return None
        values = [record.value for record in records if record.tag.lower() == b"issue"]
        issuers = (value.partition(b";")[0].strip().decode(errors="replace") for value in values)
        return (name, frozenset(map(str.lower, issuers))) if values else None
    return None

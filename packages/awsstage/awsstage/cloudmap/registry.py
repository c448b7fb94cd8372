"""Cloud Map: moto keeps namespaces, services and instances; this makes DNS answers of them.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/service-discovery.html
"""

from __future__ import annotations

import random
import threading
from collections.abc import Mapping
from typing import Any

from awsstage.cloudmap.hosts import FILE, write_etc, write_hosts
from awsstage.core.loud import NotStaged
from awsstage.core.world import ACCOUNT, REGION, World

MOST_ADDRESSES = 8
"""In one answer (Route 53 developer guide, multivalue answer routing)."""
ADDRESS = "AWS_INSTANCE_IPV4"


class CloudMap:
    """``hosts``: the file from which Python programs resolve the names of private DNS namespaces.
    ``etc``: the folder with the same for other programs; it exists once such a namespace does."""

    def __init__(self, world: World) -> None:
        self.hosts = world.directory / FILE
        self.etc = world.directory / "etc"
        self._world = world
        self._warned = False
        self._lock = threading.RLock()
        self._published: object = None

    def check(self, registry_arn: str) -> None:
        """Check that ECS can register tasks there. Raises ``LookupError`` and ``NotStaged``."""
        service = _service(registry_arn)
        if service is None:
            raise LookupError(f"No Service Discovery registry found for {registry_arn}.")
        dns = service.dns_config or {}
        kinds = {record["Type"] for record in dns.get("DnsRecords", [])}
        policy = dns.get("RoutingPolicy", "MULTIVALUE")
        if kinds - {"A"} or policy != "MULTIVALUE":
            raise NotStaged(
                f"Cloud Map service {service.name} has {', '.join(sorted(kinds))} records with"
                f" {policy} routing; use A records with MULTIVALUE routing"
            )

    def register(
        self, registry_arn: str, instance_id: str, attributes: Mapping[str, str], healthy: bool
    ) -> None:
        """Register an instance, or update its health. Without a custom health check in the Cloud
        Map service, every instance counts as healthy."""
        from moto.servicediscovery.models import ServiceInstance

        if (service := _service(registry_arn)) is None:
            return
        instance: Any = ServiceInstance(service.id, instance_id, attributes=dict(attributes))
        if not healthy and service.health_check_custom_config is not None:
            instance.health_status = "UNHEALTHY"
        self._replace(service, instance_id, [instance])

    def deregister(self, registry_arn: str, instance_id: str) -> None:
        """Remove an instance. One that is not registered is no error."""
        service = _service(registry_arn)
        if service and any(each.instance_id == instance_id for each in service.instances):
            self._replace(service, instance_id, [])

    def resolve(self, name: str) -> list[str]:
        """Answer a DNS query: at most eight addresses in random order; none without a record."""
        return _answer(_records().get(name.lower().removesuffix("."), []))

    def cannot_mount(self, cause: str) -> None:
        """Report, once, that the kernel does not let programs have the files of ``etc``."""
        with self._lock:
            warned, self._warned = self._warned, True
        if not warned:
            self._world.events.say(
                "warning",
                f"tasks cannot have their own /etc/hosts ({cause}). Unless an image is prepared for"
                " that, only Python programs resolve Cloud Map names. If yours cannot find its"
                " peers, enable unprivileged user namespaces or call DiscoverInstances",
            )

    def publish(self) -> None:
        """Write the hosts files if they would change."""
        with self._lock:
            records, zones = _records(), list(_zones().values())
            if (records, zones) == self._published:
                return
            write_hosts(self.hosts, records, zones)
            if zones:
                write_etc(self.etc, {name: _answer(found) for name, found in records.items()})
            self._published = (records, zones)

    def _replace(self, service: Any, instance_id: str, new: list[Any]) -> None:
        """In one step: moto's own calls would show a new instance as healthy for a moment."""
        with self._lock:
            revisions = service.instances_revision
            revisions[instance_id] = revisions.get(instance_id, 0) + 1
            others = [each for each in service.instances if each.instance_id != instance_id]
            service.instances = others + new
            self.publish()


def _answer(addresses: list[str]) -> list[str]:
    return random.sample(addresses, min(len(addresses), MOST_ADDRESSES))


def _backend() -> Any:
    from moto.servicediscovery.models import servicediscovery_backends

    return servicediscovery_backends[ACCOUNT][REGION]


def _service(arn: str) -> Any:
    return _backend().services.get(arn.rpartition("/")[2])


def _zones() -> dict[str, str]:
    """Return the names of the private DNS namespaces, by id."""
    namespaces = list(_backend().namespaces.values())
    return {each.id: each.name.lower() for each in namespaces if each.type == "DNS_PRIVATE"}


def _records() -> dict[str, list[str]]:
    """Return the healthy addresses of each name. If none is healthy, Route 53 answers with the
    unhealthy ones (developer guide, multivalue answer routing)."""
    zones, records = _zones(), {}
    for service in list(_backend().services.values()):
        dns = service.dns_config or {}
        if dns and (zone := zones.get(service.namespace_id or dns.get("NamespaceId", ""))):
            instances = [each for each in service.instances if ADDRESS in each.attributes]
            healthy = [each for each in instances if each.health_status == "HEALTHY"]
            name = f"{service.name.lower()}.{zone}"
            records[name] = [each.attributes[ADDRESS] for each in healthy or instances]
    return records

"""Turns the Cloud Map namespaces, services and instances that moto stores into DNS records.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/service-discovery.html
"""

import random
import threading
from collections.abc import Mapping
from typing import Any

from awsstage.cloudmap.hosts import HOSTS_FILE, write_etc, write_hosts
from awsstage.core.unsupported import NotStaged
from awsstage.core.world import ACCOUNT, REGION, World

MAX_ADDRESSES_PER_ANSWER = 8
"""See the Route 53 developer guide, multivalue answer routing."""
ADDRESS_ATTRIBUTE = "AWS_INSTANCE_IPV4"


class CloudMap:
    """Registers instances in Cloud Map, and publishes their DNS names in hosts files.

    ``hosts``: the file from which Python programs resolve names in private DNS namespaces.
    ``etc``: the folder of /etc files for other programs. It's created with the first such
    namespace.
    """

    def __init__(self, world: World) -> None:
        self.hosts = world.directory / HOSTS_FILE
        self.etc = world.directory / "etc"
        self._world = world
        self._warned = False
        self._lock = threading.RLock()
        self._published: object = None

    def check(self, registry_arn: str) -> None:
        """Check that ECS can register tasks in a Cloud Map service. Raises ``LookupError`` if the
        service doesn't exist, and ``NotStaged`` if its DNS settings aren't supported."""
        service = _find_service(registry_arn)
        if service is None:
            raise LookupError(f"No Service Discovery registry found for {registry_arn}.")
        dns = service.dns_config or {}
        types = {record["Type"] for record in dns.get("DnsRecords", [])}
        policy = dns.get("RoutingPolicy", "MULTIVALUE")
        if types - {"A"} or policy != "MULTIVALUE":
            raise NotStaged(
                f"Cloud Map service {service.name} has {', '.join(sorted(types))} records with"
                f" {policy} routing; use A records with MULTIVALUE routing"
            )

    def register(
        self, registry_arn: str, instance_id: str, attributes: Mapping[str, str], healthy: bool
    ) -> None:
        """Register an instance, or update its health. Without a custom health check in the Cloud
        Map service, every instance counts as healthy."""
        from moto.servicediscovery.models import ServiceInstance

        if (service := _find_service(registry_arn)) is None:
            return
        instance: Any = ServiceInstance(service.id, instance_id, attributes=dict(attributes))
        if not healthy and service.health_check_custom_config is not None:
            instance.health_status = "UNHEALTHY"
        self._replace_instance(service, instance_id, [instance])

    def deregister(self, registry_arn: str, instance_id: str) -> None:
        """Remove an instance, if it's registered."""
        service = _find_service(registry_arn)
        if service and any(instance.instance_id == instance_id for instance in service.instances):
            self._replace_instance(service, instance_id, [])

    def resolve(self, name: str) -> list[str]:
        """Answer a DNS query with up to eight addresses in random order, or none for an unknown
        name."""
        return _sample_addresses(_build_records().get(name.lower().removesuffix("."), []))

    def warn_mount_failed(self, cause: str) -> None:
        """Warn, only once, that the kernel refused to mount the files in ``etc`` for a task."""
        with self._lock:
            already_warned = self._warned
            self._warned = True
        if not already_warned:
            self._world.events.say(
                "warning",
                f"tasks cannot have their own /etc/hosts ({cause}). Unless an image is prepared for"
                " that, only Python programs resolve Cloud Map names. If yours cannot find its"
                " peers, enable unprivileged user namespaces or call DiscoverInstances",
            )

    def publish(self) -> None:
        """Rewrite the hosts files if the records or namespaces have changed."""
        with self._lock:
            records = _build_records()
            zones = list(_get_private_zones().values())
            if (records, zones) == self._published:
                return
            write_hosts(self.hosts, records, zones)
            if zones:
                write_etc(
                    self.etc,
                    {name: _sample_addresses(addresses) for name, addresses in records.items()},
                )
            self._published = (records, zones)

    def _replace_instance(self, service: Any, instance_id: str, replacements: list[Any]) -> None:
        """Replace an instance, or remove it if ``replacements`` is empty, and publish the records.
        This bypasses moto's operations, which would briefly show a new instance as healthy."""
        with self._lock:
            revisions = service.instances_revision
            revisions[instance_id] = revisions.get(instance_id, 0) + 1
            others = [
                instance for instance in service.instances if instance.instance_id != instance_id
            ]
            service.instances = others + replacements
            self.publish()


def _sample_addresses(addresses: list[str]) -> list[str]:
    return random.sample(addresses, min(len(addresses), MAX_ADDRESSES_PER_ANSWER))


def _get_backend() -> Any:
    from moto.servicediscovery.models import servicediscovery_backends

    return servicediscovery_backends[ACCOUNT][REGION]


def _find_service(arn: str) -> Any:
    return _get_backend().services.get(arn.rpartition("/")[2])


def _get_private_zones() -> dict[str, str]:
    """Return the names of the private DNS namespaces, by id."""
    namespaces = list(_get_backend().namespaces.values())
    return {zone.id: zone.name.lower() for zone in namespaces if zone.type == "DNS_PRIVATE"}


def _build_records() -> dict[str, list[str]]:
    """Return the healthy addresses of each name. If none is healthy, Route 53 answers with the
    unhealthy ones (developer guide, multivalue answer routing)."""
    zones = _get_private_zones()
    records = {}
    for service in list(_get_backend().services.values()):
        dns = service.dns_config or {}
        if dns and (zone := zones.get(service.namespace_id or dns.get("NamespaceId", ""))):
            instances = [
                instance
                for instance in service.instances
                if ADDRESS_ATTRIBUTE in instance.attributes
            ]
            healthy = [instance for instance in instances if instance.health_status == "HEALTHY"]
            name = f"{service.name.lower()}.{zone}"
            records[name] = [
                instance.attributes[ADDRESS_ATTRIBUTE] for instance in healthy or instances
            ]
    return records

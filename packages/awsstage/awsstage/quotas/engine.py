"""Reports the account's quotas and their usage, and enforces those of EC2. The Lambda and ECS
engines enforce their own."""

from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from typing import Any, Protocol, runtime_checkable

from awsstage.codebuild.builds import BuildsEngine
from awsstage.core.world import World
from awsstage.core.wrapping import wrap_moto_method

_USAGE_CLASSES = {"Standard/OnDemand": "FARGATE", "Standard/Spot": "FARGATE_SPOT"}
"""Amazon ECS Developer Guide, "AWS Fargate usage metrics"."""


@runtime_checkable
class UsesFargate(Protocol):
    """The part of the ECS engine that this module needs."""

    def count_vcpus(self, provider: str) -> float:
        """Return the vCPUs of the tasks on this capacity provider."""


class QuotasEngine:
    """Answers GetServiceQuota and Fargate's usage metric, and limits addresses and VPCs."""

    def __init__(self, world: World, builds: BuildsEngine, engines: Sequence[UsesFargate]) -> None:
        self._world = world
        self._builds = builds
        self._engines = engines

    def install(self) -> None:
        """Wrap moto's methods, which know no limits."""
        from moto.cloudwatch.models import CloudWatchBackend
        from moto.ec2.models.elastic_ip_addresses import ElasticAddressBackend
        from moto.ec2.models.vpcs import VPCBackend
        from moto.servicequotas.models import ServiceQuotasBackend

        names = "self service_code quota_code"
        wrap_moto_method(ServiceQuotasBackend, "get_service_quota", names, self._get_quota)
        names = "self domain address tags"
        wrap_moto_method(ElasticAddressBackend, "allocate_address", names, self._allocate_address)
        names = (
            "self cidr_block instance_tenancy amazon_provided_ipv6_cidr_block "
            "ipv6_cidr_block_network_border_group tags is_default"
        )
        wrap_moto_method(VPCBackend, "create_vpc", names, self._create_vpc)
        names = "self namespace metric_name start_time end_time period stats dimensions unit"
        wrap_moto_method(CloudWatchBackend, "get_metric_statistics", names, self._get_statistics)

    def start(self) -> None:
        """Do nothing, because this engine has no background work."""

    def stop(self) -> None:
        """Do nothing, as in ``start``."""

    def _get_quota(
        self, original: Callable[..., Any], _: Any, service_code: str, quota_code: str
    ) -> Any:
        quotas = self._world.quotas
        value = {
            ("codebuild", quota_code): self._builds.quota,
            ("ec2", "L-0263D0A3"): quotas.elastic_ips,
            ("vpc", "L-F678F1CE"): quotas.vpcs,
            ("fargate", "L-3032A538"): quotas.fargate_vcpus,
            ("fargate", "L-36FBB829"): quotas.fargate_vcpus,
        }.get((service_code, quota_code))
        if value is None:
            return original(service_code, quota_code)
        return {"QuotaCode": quota_code, "Value": float(value)}

    def _allocate_address(
        self, original: Callable[..., Any], ec2: Any, *args: Any, **kwargs: Any
    ) -> Any:
        _require_room(len(ec2.addresses), self._world.quotas.elastic_ips, "Address", "addresses")
        return original(*args, **kwargs)

    def _create_vpc(self, original: Callable[..., Any], ec2: Any, *args: Any, **kwargs: Any) -> Any:
        _require_room(len(ec2.vpcs), self._world.quotas.vpcs, "Vpc", "VPCs")
        return original(*args, **kwargs)

    def _get_statistics(
        self, original: Callable[..., Any], cloudwatch: Any, *args: Any, **kwargs: Any
    ) -> Any:
        """Publish Fargate's current usage just before somebody reads it."""
        if (args[0] if args else kwargs["namespace"]) == "AWS/Usage":
            cloudwatch.put_metric_data("AWS/Usage", list(map(self._measure, _USAGE_CLASSES)))
        return original(*args, **kwargs)

    def _measure(self, usage_class: str) -> dict[str, Any]:
        labels = {"Service": "Fargate", "Type": "Resource", "Resource": "vCPU"}
        labels["Class"] = usage_class
        return {
            "MetricName": "ResourceCount",
            "Dimensions": [{"Name": name, "Value": value} for name, value in labels.items()],
            "Timestamp": datetime.now(UTC).replace(tzinfo=None, microsecond=0),
            "Value": sum(ecs.count_vcpus(_USAGE_CLASSES[usage_class]) for ecs in self._engines),
        }


def _require_room(used: int, quota: int, code: str, plural: str) -> None:
    """Raise EC2's error for an exhausted quota (Amazon EC2 API Reference, "Error codes")."""
    from moto.ec2.exceptions import EC2ClientError

    if used >= quota:
        message = f"The maximum number of {plural} has been reached."
        raise EC2ClientError(f"{code}LimitExceeded", message)

"""Creates the certificate and the DNS record for ``load_balancer.host``."""

from aws_cdk import CfnParameter
from aws_cdk import aws_certificatemanager as acm
from aws_cdk import aws_elasticloadbalancingv2 as elb
from aws_cdk import aws_route53 as route53
from constructs import Construct

from quorumshift.config.load_balancer import HOSTED_ZONE


def create_hostname(scope: Construct, host: str, balancer: elb.IApplicationLoadBalancer) -> str:
    """Create both, and return the certificate's ARN.

    The zone is a parameter, so the templates need no account. The logical IDs contain the host, so
    that a new host's record is created, which fails if it exists, and never overwritten.
    """
    description = f"The ID of the public Route 53 hosted zone that contains {host}"
    zone = CfnParameter(scope, "Zone", type="AWS::Route53::HostedZone::Id", description=description)
    zone.override_logical_id(HOSTED_ZONE)
    route53.CfnRecordSet(
        scope,
        f"Record-{host}",
        hosted_zone_id=zone.value_as_string,
        name=host,
        type="A",
        alias_target=route53.CfnRecordSet.AliasTargetProperty(
            dns_name=balancer.load_balancer_dns_name,
            hosted_zone_id=balancer.load_balancer_canonical_hosted_zone_id,
        ),
    )
    validation = acm.CfnCertificate.DomainValidationOptionProperty(
        domain_name=host, hosted_zone_id=zone.value_as_string
    )
    certificate = acm.CfnCertificate(
        scope,
        f"Certificate-{host}",
        domain_name=host,
        validation_method="DNS",
        domain_validation_options=[validation],
    )
    return str(certificate.ref)

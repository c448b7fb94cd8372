"""Makes CloudFormation reject another environment's template before it changes anything.

``cdk deploy`` passes each parameter's previous value. A parameter that allows only the template's
own ``environment.name`` therefore fails in a stack that was deployed under another name. Unlike the
update check, this also covers the guard of an adopted service, and the stack's termination
protection, which the CDK CLI changes before it executes the change set.
"""

from aws_cdk import Acknowledgment, CfnOutput, CfnParameter, Stack, Validations

from quorumshift.config import Configuration
from quorumshift.domain.environments import (
    ENVIRONMENT_KEY,
    STATED_NAME_OUTPUT,
    explain_how_to_rename,
)


def add_environment_check(stack: Stack, configuration: Configuration) -> None:
    """Add the parameter, unless the configuration forces a rename. Also record whether the
    configuration states its name, which ``install`` and ``uninstall`` check."""
    environment = configuration.environment
    if environment.is_name_stated:
        CfnOutput(stack, STATED_NAME_OUTPUT, value=environment.name)
    if ENVIRONMENT_KEY in environment.force_changes:
        return
    CfnParameter(
        stack,
        "InstalledEnvironment",
        description="Keep the previous value. It rejects another environment's template.",
        default=environment.name,
        allowed_values=[environment.name],
        constraint_description=f"This template is for the {environment.name} environment, but the "
        f"stack is not. Check the account and the Region. {explain_how_to_rename(())}",
    )
    unused_parameter = "CloudFormation-Validate::W2001"
    reason = "InstalledEnvironment exists only for its constraint"
    Validations.of(stack).acknowledge(Acknowledgment(id=unused_parameter, reason=reason))

"""Lets a team's own CDK app grant permissions to the tasks without a dependency cycle.

The CDK normally puts a grant in the role's stack, which then depends on the stack of the granted
resource. If that stack also subscribes to our topic or starts our state machine, each would have to
be deployed before the other. So we put the grant next to the resource instead.
"""

from collections.abc import Iterable, Sequence

import jsii
from aws_cdk import Names, Resource, Stack
from aws_cdk import aws_iam as iam
from aws_cdk.interfaces.aws_iam import RoleReference

from .tokens import list_referenced_stacks

_MAX_STACK_ID_LENGTH = 90
"""A policy's name has at most 128 characters, and also contains the service's name."""


@jsii.implements(iam.IRole)
class TaskRole(Resource):
    """A view of ``role`` that chooses the stack for each policy statement. It creates no role.

    ``prerequisites``: the team's stacks to which the service's configuration refers.
    """

    def __init__(self, role: iam.IRole, service_name: str, prerequisites: Sequence[Stack]) -> None:
        super().__init__(Stack.of(role), "TaskRoleGrants")
        self._role = role
        self._service_name = service_name
        self._prerequisites = prerequisites
        # This takes the role's name from its ARN, which the service stack already exports. A new
        # export would block the update that removes the last grant.
        self._imported = iam.Role.from_role_arn(self, "Imported", role.role_arn)

    def add_to_principal_policy(
        self, statement: iam.PolicyStatement
    ) -> iam.AddToPrincipalPolicyResult:
        """Add the statement to a policy in the stack of its resource if possible, and otherwise to
        the role's own policy."""
        stack = next(filter(self._can_grant_in, list_referenced_stacks(statement.resources)), None)
        if stack is None:
            return self._role.add_to_principal_policy(statement)
        policy = self._get_policy(stack)
        policy.add_statements(statement)
        return iam.AddToPrincipalPolicyResult(statement_added=True, policy_dependable=policy)

    def add_managed_policy(self, policy: iam.IManagedPolicy) -> None:
        """Attach the policy. If the app defines it, the attachment is in the policy's stack."""
        if isinstance(policy, iam.ManagedPolicy) and self._can_grant_in(Stack.of(policy)):
            policy.attach_to_role(self._imported)
        else:
            self._role.add_managed_policy(policy)

    def attach_inline_policy(self, policy: iam.Policy) -> None:
        self._imported.attach_inline_policy(policy)

    def _can_grant_in(self, stack: Stack) -> bool:
        """Whether ``stack`` can import the role's ARN: it has the same account and region, and is
        not deployed before the role's stack."""
        earlier_stacks = _include_dependencies([self.stack, *self._prerequisites])
        return stack.environment == self.stack.environment and stack not in earlier_stacks

    def _get_policy(self, stack: Stack) -> iam.Policy:
        """Return the policy for the grants in ``stack``, creating it on first use."""
        construct_id = f"{self._service_name}-task-grants"
        if isinstance(policy := stack.node.try_find_child(construct_id), iam.Policy):
            return policy
        # Policies of the same name would overwrite each other, even from different stacks.
        stack_id = Names.unique_resource_name(
            stack, max_length=_MAX_STACK_ID_LENGTH, allowed_special_characters="-"
        )
        name = f"{self._service_name}-grants-{stack_id}"
        return iam.Policy(stack, construct_id, policy_name=name, roles=[self._imported])

    # The rest of IRole only delegates.

    @property
    def grant_principal(self) -> iam.IPrincipal:
        return self

    @property
    def role_arn(self) -> str:
        return str(self._role.role_arn)

    @property
    def role_name(self) -> str:
        return str(self._imported.role_name)

    @property
    def role_ref(self) -> RoleReference:
        return self._imported.role_ref

    @property
    def assume_role_action(self) -> str:
        return str(self._role.assume_role_action)

    @property
    def policy_fragment(self) -> iam.PrincipalPolicyFragment:
        return self._role.policy_fragment

    @property
    def principal_account(self) -> str | None:
        account: str | None = self._role.principal_account
        return account

    def grant(self, grantee: iam.IPrincipal, *actions: str) -> iam.Grant:
        return self._role.grant(grantee, *actions)

    def grant_assume_role(self, grantee: iam.IPrincipal) -> iam.Grant:
        return self._role.grant_assume_role(grantee)

    def grant_pass_role(self, grantee: iam.IPrincipal) -> iam.Grant:
        return self._role.grant_pass_role(grantee)


def _include_dependencies(stacks: Iterable[Stack]) -> list[Stack]:
    """Return the stacks, and all stacks on which they have declared a dependency so far."""
    return [
        earlier
        for stack in stacks
        for earlier in (stack, *_include_dependencies(stack.dependencies))
    ]

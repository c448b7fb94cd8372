"""Decides which execution owns a blue/green service.

CodeDeploy and ECS know about an execution only once its deployment exists. Until then, while it
builds and runs pre-deploy steps, the :class:`Owner` record keeps other executions out.

An execution replaces the owner by overwriting the record. The old owner finds that out before its
next build poll, its pre-deploy steps or its deployment, and ends. Work that it has already started
can't be cancelled, even by aborting the execution, so the record also tells the new owner what to
wait for. A command step's task has no such time limit, so the new owner looks for that in ECS.
"""

from dataclasses import dataclass, replace

from quorumshift.domain.deployment.origin import format_origin
from quorumshift.domain.errors import DeploymentActive, StoppedForAnother
from quorumshift.domain.text import quote_argument

LAMBDA_LIMIT_SECONDS = 900
"""How long a Lambda function can keep running after its caller has lost track of it."""
MAX_FUNCTION_STEPS_SECONDS = 2 * LAMBDA_LIMIT_SECONDS
"""How long function steps can run, if the last one starts just before our function times out."""


@dataclass(frozen=True, slots=True)
class Work:
    """Work in progress for an ``execution`` (its ARN). Even if nobody reports its end, it's
    certainly over at ``until``, in epoch seconds."""

    execution: str = ""
    until: float = 0.0

    def blocks(self, execution: str, now: float) -> bool:
        """Whether this is another execution's work, and may still be in progress."""
        return self.execution != execution and now < self.until


@dataclass(frozen=True, slots=True)
class Owner:
    """The stored record.

    ``execution``: the ARN of the last execution that claimed the service.
    ``started``: that execution's start time, in epoch seconds.
    ``has_deployment``: it has created its deployment, which keeps other executions out from then
    on. An execution that is only verifying its result must not block a fix.
    ``steps``: the last run of the pre-deploy steps.
    ``creation``: the last attempt to create a deployment.
    ``initiator``: who started the execution, if its request says.
    """

    execution: str = ""
    started: float = 0.0
    has_deployment: bool = False
    steps: Work = Work()
    creation: Work = Work()
    initiator: str = ""

    def may_block(self, started: float) -> bool:
        """Whether the owner, if it's still running, is in the way of an execution that started at
        this time."""
        return bool(self.execution) and (not self.has_deployment or started < self.started)


def take_ownership(
    owner: Owner,
    execution: str,
    started: float,
    initiator: str,
    *,
    owner_blocks: bool,
    replaces: bool,
) -> Owner:
    """Return the record with ``execution`` as the owner, or raise ``DeploymentActive``.

    ``owner_blocks`` means that :meth:`Owner.may_block` is true, and the owner is still running.

    A delayed execution never takes over from a running one that started later, because it would
    undo the more recent request. An earlier owner that has no deployment yet is replaced only if
    the request asks for that (``replaces``).
    """
    if owner_blocks:
        name = execution_name(owner.execution)
        if started < owner.started:
            raise DeploymentActive(
                f"execution {name} started after this one, and is still running"
                f"{format_origin(owner.initiator)}. Follow it with "
                f"`quorumshift watch {quote_argument(name)}`, and try again if you still need this "
                "change"
            )
        if not replaces:
            raise DeploymentActive(describe_busy_owner(name, owner.initiator))
    return replace(
        owner, execution=execution, started=started, initiator=initiator, has_deployment=False
    )


def require_ownership(owner: Owner, execution: str) -> Owner:
    """Return the record, or raise ``StoppedForAnother`` if another execution has taken over."""
    if owner.execution != execution:
        name = execution_name(owner.execution)
        raise StoppedForAnother(
            f"execution {name} replaced this one before it created a deployment. To follow that "
            f"execution, run `quorumshift watch {quote_argument(name)}`"
        )
    return owner


def describe_busy_owner(name: str, initiator: str) -> str:
    """Explain that the execution with this name is in the way, and what to do about it."""
    argument = quote_argument(name)
    return (
        f"execution {name} is preparing a deployment{format_origin(initiator)}. Wait for it to "
        f"finish (`quorumshift watch {argument}`), stop it (`quorumshift stop {argument}`), or "
        "deploy with --replace"
    )


def execution_name(arn: str) -> str:
    """Return the name in an execution's ARN."""
    return arn.rpartition(":")[2]


def require_no_deployment(active: str | None, origin: str = "") -> None:
    """Raise ``DeploymentActive`` if there's a deployment in progress. ``active`` is its ID, and
    ``origin`` comes from ``format_origin``."""
    if active:
        raise DeploymentActive(
            f"deployment {active} is in progress{origin}; wait for it to finish or stop it, then "
            "deploy again"
        )

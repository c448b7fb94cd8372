"""Wires the Lambda functions: each process has one session of botocore and one :class:`Wiring`.

The clients are botocore's and made on first use. boto3 would add a quarter of a second to each cold
start.
"""

import functools
import os
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from quorumshift import registry
from quorumshift.config.settings import PREFIX, Settings
from quorumshift.domain.invocation_ids import find_invocation_ids
from quorumshift.logs import format_error_location, logger, logging_ids
from quorumshift.names import PING
from quorumshift.wiring import Wiring
from quorumshift.wiring import evidence as evidence_of

if TYPE_CHECKING:
    from quorumshift.adapters.aws.client import Client
    from quorumshift.engines.base import Engine
    from quorumshift.ports.deployments import Evidence, HookAnswers
    from quorumshift.usecases.retries import RetryBudget

Handler = Callable[[dict[str, Any], object], dict[str, Any]]


def answers_ping(handler: Handler) -> Handler:
    """Wrap a handler: ignore the ping that keeps its function active, and add the IDs of any other
    event to everything that it logs."""

    @functools.wraps(handler)
    def wrapped_handler(event: dict[str, Any], context: object) -> dict[str, Any]:
        """Return at once for a ping. Otherwise, run the handler and log any error with the event's
        IDs."""
        if event == PING:
            return {}
        ids = find_invocation_ids(event)
        if request_id := getattr(context, "aws_request_id", ""):
            ids["requestId"] = request_id
        with logging_ids(ids):
            try:
                _expect_new_secret()
                return handler(event, context)
            except Exception as error:  # Lambda logs the traceback, but without the IDs
                fields = {"location": format_error_location(error)}
                logger.error("%s: %s", type(error).__name__, error, extra={"fields": fields})
                raise

    return wrapped_handler


def _expect_new_secret() -> None:
    """Have this invocation read ``raft.secret`` again, so that a correction applies at once."""
    if os.environ.get(f"{PREFIX}RAFT_SECRET") and wiring.cache_info().currsize:
        wiring().access.expect_rotation()


@functools.cache
def _get_session() -> Any:
    """Return the process's botocore session, importing botocore on first use."""
    import botocore.session

    return botocore.session.get_session()


@functools.cache
def client(name: str, read_seconds: int = 0) -> Client:
    """Return the cached client for an AWS service. The real client is created on its first call.

    With ``read_seconds``, the client uses that read timeout and doesn't retry.
    """
    from quorumshift.adapters.aws.call_limits import FUNCTION_LIMITS, build_no_retry_limits
    from quorumshift.adapters.aws.client import Client

    limits = build_no_retry_limits(read_seconds) if read_seconds else FUNCTION_LIMITS
    return Client(lambda: _get_session().create_client(name, config=limits.config()), limits)


@functools.cache
def wiring() -> Wiring:
    """Return the process's shared wiring, configured from the environment variables.

    A handler gets its job's use cases from ``wiring().job``. Raises ``InvalidConfiguration``.
    """
    return Wiring(Settings.read(os.environ), client)


def engine() -> Engine:
    """Return the deployment engine. This reads no other setting, so that a hook can still report a
    failure if the settings are invalid."""
    return registry.engine(os.environ.get(f"{PREFIX}ENGINE") or next(iter(registry.ENGINES)))


def hook_answers() -> HookAnswers:
    """Build the adapter that sends the results of hooks."""
    return engine().hook_answers(client)


def evidence() -> Evidence:
    """Return the evidence log, which stores the hooks' results. It needs only the service's
    name."""
    name = os.environ.get(f"{PREFIX}GUARD") or os.environ.get(f"{PREFIX}SERVICE", "unknown")
    return evidence_of(client, name)


def retry_budget(context: object) -> RetryBudget:
    """Return a budget for retrying AWS calls until shortly before this Lambda invocation times out.

    If ``context`` is ``None``, the budget allows a single attempt.
    """
    from quorumshift.adapters.clock import SystemClock
    from quorumshift.usecases.retries import RetryBudget

    return RetryBudget.from_lambda_context(context, SystemClock())

"""Invokes a service's deployed functions from the operator's machine, which cannot reach its
nodes."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters import clock
from quorumshift.adapters.aws.account import one_line, readable_errors
from quorumshift.adapters.aws.client import code
from quorumshift.domain.cluster.state import ClusterState, parse_cluster_state
from quorumshift.domain.data import from_json
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.handover.execution_input import HandoverInput
from quorumshift.domain.recovery.lone_restart import Recovered, snapshot_name
from quorumshift.domain.releases import StackRelease, unnumbered
from quorumshift.names import RECOVER, Names
from quorumshift.ports.deployments import DeploymentReader
from quorumshift.states import OBSERVE, SAVE_SNAPSHOT


def error(said: Any) -> tuple[str, str]:
    """The name of the error and its text, without the traceback. ``said``: the answer, read as
    JSON."""
    about = said if isinstance(said, dict) else {}
    return about.get("errorType") or "unknown error", about.get("errorMessage") or str(said)


# Calls the deployed functions of a service from a person's machine, which cannot reach its
# nodes.


_INACTIVE = (
    "CodeArtifactUserPendingException",
    "ENINotReadyException",
    "ResourceNotReadyException",
)
"""Lambda has not run the function, because nobody had called it for 14 days. The call wakes it
(Lambda Developer Guide, "Lambda function states"; for the first name boto3's issue 3788)."""
_WAKES_SECONDS = 600.0
_PAUSE_SECONDS = 5.0


def call(lambdas: Any, names: Names, function: str, asked: str) -> Any:
    """The answer of the function ``function``, such as ``Observe``, to the JSON ``asked``. Raises
    ``ObservationFailed``."""
    name = names.function(function)
    with readable_errors(names):
        answer = lambdas.invoke(FunctionName=name, Payload=asked.encode())
        payload = answer["Payload"].read()
    try:
        said = json.loads(payload)
    except ValueError:
        raise ObservationFailed(f"{name} did not answer in JSON: {one_line(payload)}") from None
    if answer.get("FunctionError"):
        raise ObservationFailed(_failed(name, said))
    return said


def call_patiently(
    lambdas: Any, names: Names, function: str, asked: str, tell: Callable[[str], None]
) -> Any:
    """Like :func:`call`, but waits up to ten minutes for a function that Lambda has made inactive.
    ``tell``: called with a line for people when they have to wait."""
    time = clock.SystemClock()
    deadline, told = time.now() + _WAKES_SECONDS, False
    while True:
        try:
            return call(lambdas, names, function, asked)
        except ObservationFailed as failure:
            if error_code(failure) not in _INACTIVE or time.now() >= deadline:
                raise
        if not told:
            tell(f"Lambda is waking the function {function}; this may take some minutes")
        told = True
        time.sleep(_PAUSE_SECONDS)


def error_code(cause: BaseException | None) -> str:
    """The code with which Lambda refused a call; empty: it did not."""
    while cause is not None and not isinstance(cause, ClientError):
        cause = cause.__cause__
    return code(cause) if isinstance(cause, ClientError) else ""


def other_version(function: str, error: ValueError) -> ObservationFailed:
    """The function answered something that this command cannot read."""
    return ObservationFailed(
        f"the deployed function {function} has another version than this command: {error}; "
        "deploy the stack again"
    )


def _failed(function: str, said: Any) -> str:
    kind, text = error(said)
    return (
        f"the function {function} failed: {kind}: {one_line(text)}; "
        f"read the log group /aws/lambda/{function}"
    )


# Asks the deployed function `Observe` how the cluster stands.
#
# The function runs in the service's network, which a person's machine cannot reach.


class ObserveFunction:
    """The function ``Observe`` of one deployed service."""

    def __init__(
        self,
        lambdas: Any,
        deployments: DeploymentReader,
        names: Names,
        tell: Callable[[str], None] | None = None,
    ) -> None:
        """With ``tell``, a look waits for a function that Lambda has made inactive, and says so
        there. Without, it fails at once."""
        self._tell = tell
        self._names = names
        self._lambdas = lambdas
        self._deployments = deployments
        self.release: StackRelease | None = None
        """Of the function, from its last answer."""

    def under_way(self) -> str | None:
        """The deployment that runs, or the one that is being rolled back. Raises
        ``ObservationFailed``."""
        with readable_errors(self._names):
            active = self._deployments.active()
            return None if active is None else self._deployments.describe(active).undoes or active

    def look(self, deployment: str | None) -> ClusterState:
        """One look at the cluster. Raises ``ObservationFailed``."""
        asked = HandoverInput(deployment or "").text()
        if self._tell is None:
            answer = call(self._lambdas, self._names, OBSERVE, asked)
        else:
            answer = call_patiently(self._lambdas, self._names, OBSERVE, asked, self._tell)
        try:
            look = parse_cluster_state(answer)
        except ValueError as error:
            raise other_version(OBSERVE, error) from None
        self.release = look.release or unnumbered(answer)
        return replace(look, release=self.release)


# Asks the deployed functions for the way back after a lost quorum.


class RecoverFunction:
    """The functions ``Recover`` and ``SaveSnapshot`` of one deployed service."""

    def __init__(
        self, lambdas: Any, names: Names, tell: Callable[[str], None] = lambda _: None
    ) -> None:
        """``lambdas``: a client that waits for as long as the function may run. ``tell``: called
        with a line for people when they have to wait."""
        self._tell = tell
        self._lambdas = lambdas
        self._names = names

    def plan(self) -> Recovered:
        """What can be done. Nothing changes. Raises ``ObservationFailed``."""
        return self._ask({})

    def save(self, address: str) -> str:
        """Save what the voter at ``address`` has (``RecoveryPlan.can_be_saved``); where it is.
        Raises ``ObservationFailed``."""
        now = datetime.now(UTC)
        name = snapshot_name(f"{now:%H%M%S}", address)
        asked = {"execution": {"name": name, "startTime": now.isoformat()}, "address": address}
        answer = self._call(SAVE_SNAPSHOT, json.dumps(asked))
        return str(answer["location"])

    def recover(self, way: str) -> Recovered:
        """Go this way (``RecoveryPlan.way``), if it is still the only one. Raises
        ``ObservationFailed``."""
        # An older function knows only a member, under the second name.
        return self._ask({"way": way, "raftId": way})

    def _ask(self, asked: dict[str, str]) -> Recovered:
        try:
            answer = self._call(RECOVER, json.dumps(asked))
        except ObservationFailed as failure:
            if error_code(failure) != "TooManyRequestsException":
                raise
            raise ObservationFailed(
                f"Lambda did not run {self._names.function(RECOVER)}: another `quorumshift "
                "recover` is running, or the account has no concurrency left. Stop no task, follow "
                "it with `quorumshift status`, and try again; a recovery takes at most 15 minutes"
            ) from failure
        try:
            return from_json(Recovered, answer)
        except ValueError as error:
            raise other_version(RECOVER, error) from None

    def _call(self, function: str, asked: str) -> Any:
        return call_patiently(self._lambdas, self._names, function, asked, self._tell)

"""Asks the deployed function ``Observe`` how the cluster stands.

The function runs in the service's network, which a person's machine cannot reach.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.adapters.aws.function_calls import call, call_patiently, other_version
from quorumshift.domain.cluster.look import Look, look_from
from quorumshift.domain.handover.execution_input import HandoverInput
from quorumshift.domain.releases import StackRelease, unnumbered
from quorumshift.names import Names
from quorumshift.ports.deployments import DeploymentReader
from quorumshift.states import OBSERVE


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

    def look(self, deployment: str | None) -> Look:
        """One look at the cluster. Raises ``ObservationFailed``."""
        asked = HandoverInput(deployment or "").text()
        if self._tell is None:
            answer = call(self._lambdas, self._names, OBSERVE, asked)
        else:
            answer = call_patiently(self._lambdas, self._names, OBSERVE, asked, self._tell)
        try:
            look = look_from(answer)
        except ValueError as error:
            raise other_version(OBSERVE, error) from None
        self.release = look.release or unnumbered(answer)
        return replace(look, release=self.release)

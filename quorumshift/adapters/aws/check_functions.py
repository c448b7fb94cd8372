"""Asks functions of the team's, which check its new version."""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Mapping
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from quorumshift.adapters.aws.function_errors import error
from quorumshift.domain.errors import Transient
from quorumshift.domain.rollout.checks.own_checks import Answer, read_answer, shortened


class LambdaCheckFunctions:
    """Implements ``ports.CheckFunctions`` with AWS Lambda."""

    def __init__(self, client: Callable[[int], Any]) -> None:
        """``client``: makes one of Lambda that waits for an answer for so many seconds, and asks
        once."""
        self._client = client

    def ask(self, function: str, event: Mapping[str, Any], seconds: float) -> Answer:
        """What the function returned, or why there is nothing."""
        try:
            answer = self._client(math.ceil(seconds)).invoke(
                FunctionName=function, Payload=json.dumps(event).encode()
            )
            text = answer["Payload"].read().decode(errors="replace")
        except (BotoCoreError, ClientError, Transient) as problem:
            return Answer(None, shortened(f"{function} could not be asked: {problem}"))
        if answer.get("FunctionError"):
            return Answer(None, shortened(f"{function} failed: {': '.join(error(_json(text)))}"))
        return read_answer(text)


def _json(text: str) -> Any:
    try:
        return json.loads(text)
    except ValueError:
        return text

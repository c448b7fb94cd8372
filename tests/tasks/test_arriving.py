"""A deployment that AWS does not show yet."""

from __future__ import annotations

import pytest

from quorumshift.domain.errors import (
    MissingResource,
    Transient,
)
from quorumshift.usecases.arriving import describe_asked
from tasks.wiring import wiring
from tests.tasks.aws import MemoryAws
from tests.usecases.service import DEPLOYMENT


def test_a_deployment_whose_hook_was_called_is_asked_for_again(aws: MemoryAws) -> None:
    aws.apis["codedeploy"].answers["get_deployment"] = MissingResource("d-1 is not known")
    with pytest.raises(Transient, match=r"d-1 is not known\. But a hook of it was called"):
        describe_asked(wiring().deployments, DEPLOYMENT)

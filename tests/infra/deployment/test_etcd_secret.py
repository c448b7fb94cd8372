"""Tests access to ``raft.secret``, the secret for an etcd cluster with TLS and authentication."""

import pytest

from quorumshift.function_specs import READ_SECRET, SPECS
from tests.infra.deployment.resources import get_function_role, index_functions_by_name
from tests.infra.template import Template, merge_stacks
from tests.synthesized import ETCD, SECURED, synthesized

pytestmark = pytest.mark.extended


@pytest.fixture(scope="module")
def secured() -> Template:
    return Template(merge_stacks(synthesized(ETCD, SECURED)))


def test_only_functions_that_connect_to_nodes_may_read_the_etcd_secret(secured: Template) -> None:
    for spec in SPECS:
        granted = secured.granted(get_function_role(secured, spec.name))
        found = [where for action in READ_SECRET for where in granted.get(action, ())]
        if spec.reaches_nodes:
            (where,) = found
            # Secrets Manager appends six random characters to a secret's ARN.
            assert where.endswith(f":secret:{SECURED['raft.secret']}-??????")
        else:
            assert found == []


def test_every_function_gets_the_secrets_name_and_the_tls_mode(secured: Template) -> None:
    for function in index_functions_by_name(secured).values():
        variables = function["Environment"]["Variables"]
        assert variables["QUORUMSHIFT_RAFT_SECRET"] == SECURED["raft.secret"]
        assert variables["QUORUMSHIFT_RAFT_TLS"] == "verify-full"  # raft.tls in SECURED

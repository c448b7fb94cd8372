"""Runs the Raft contract tests against the example servers.

Two tests are left out, because they depend on etcd rules that the HTTP contract doesn't have: a
node can be added before it runs, and no node can be added while a voter is down.
"""

from __future__ import annotations

import pytest

from tests.servers.test_contract import (
    test_a_lost_reply_is_no_error_when_the_change_was_made,  # noqa: F401 # pytest collects them here
    test_a_node_goes_from_outside_to_leader_and_its_forerunner_goes_out,  # noqa: F401 # pytest collects them here
    test_all_nodes_tell_one_story,  # noqa: F401 # pytest collects them here
    test_another_voter_leads_after_the_leader_died,  # noqa: F401 # pytest collects them here
    test_members_that_do_not_exist,  # noqa: F401 # pytest collects them here
    test_the_first_address_need_not_answer_and_one_must,  # noqa: F401 # pytest collects them here
    test_the_leader_is_not_removed,  # noqa: F401 # pytest collects them here
    test_without_quorum_nothing_is_confirmed_and_nothing_changes,  # noqa: F401 # pytest collects them here
)

pytestmark = pytest.mark.slow

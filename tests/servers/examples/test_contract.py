"""Runs the Raft contract tests against the example servers.

Two tests are left out, because they depend on etcd rules that the HTTP contract doesn't have: a
node can be added before it runs, and no node can be added while a voter is down.
"""

import pytest

from tests.servers.test_contract import (
    test_a_lost_reply_is_no_error_when_the_change_was_made,  # noqa: F401 # pytest collects them here
    test_another_voter_leads_after_the_leader_died,  # noqa: F401 # pytest collects them here
    test_change_skips_an_unreachable_address_and_fails_if_no_address_is_left,  # noqa: F401 # pytest collects them here
    test_healthy_voters_report_the_same_leader_term_and_members,  # noqa: F401 # pytest collects them here
    test_new_node_can_join_become_leader_and_replace_the_old_leader,  # noqa: F401 # pytest collects them here
    test_the_leader_is_not_removed,  # noqa: F401 # pytest collects them here
    test_unknown_member_cannot_be_promoted_or_lead_and_its_removal_is_a_no_op,  # noqa: F401 # pytest collects them here
    test_without_quorum_nothing_is_confirmed_and_nothing_changes,  # noqa: F401 # pytest collects them here
)

pytestmark = pytest.mark.slow

"""Tests which access counts as taken away."""

import json

from quorumshift.domain.etcd_cut_offs import AccessRecord, Grant, list_changes, list_readmissions

BILLING = frozenset({Grant("billing"), Grant("billing", "keys:b/*")})
ROOT = frozenset({Grant("root"), Grant("root", "root")})


def observe(*observations):
    record = AccessRecord()
    for cluster, grants in observations:
        record = record.update(AccessRecord(cluster, 1, frozenset(grants)))
    return AccessRecord.parse(json.loads(json.dumps(record.to_json())))


def test_a_deletion_outlasts_its_cluster_until_the_user_is_added_again():
    history = [("a", BILLING), ("a", ()), ("restored", ())]
    assert observe(*history).cut_off == BILLING
    assert observe(*history, ("restored", BILLING)).cut_off == set()


def test_a_user_that_a_restore_brought_back_is_not_taken_for_readmitted():
    assert observe(("a", BILLING), ("a", ()), ("restored", BILLING)).cut_off == BILLING


def test_a_new_cluster_cuts_nobody_off():
    assert observe(("a", BILLING), ("empty", ())).cut_off == set()


def test_a_restore_creates_a_user_who_has_lost_a_role_so_that_no_launcher_does():
    changes = list(list_changes(observe(("a", BILLING), ("a", {Grant("billing")})), "key"))
    assert [body["name"] for path, body in changes if path == "user/add"] == ["billing"]
    assert "user/grant" not in dict(changes)


def test_root_is_never_kept_out():
    assert list(list_changes(observe(("a", ROOT), ("a", ())), "key")) == []


def test_a_readmission_quotes_any_name_and_key():
    grants = {
        Grant("a b"),
        Grant("", "r", "READ", "/w==", ""),
        Grant("", "s", "WRITE", "AA==", "AA=="),
    }
    assert list_readmissions(observe(("a", grants), ("a", ()))) == [
        "etcdctl user add 'a b'",
        r"etcdctl role grant-permission r read $'\xff'",
        "etcdctl role grant-permission s write --from-key ''",
    ]

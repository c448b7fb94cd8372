//! When a member may resume, end its task or skip a command. The member is `a` on 10.0.0.1, and the
//! other voters are `b` and `c`.

use std::net::IpAddr;

use crate::peers::{Standing, View};
use crate::recovery::require_skippable;
use crate::resume::{Census, is_dispensable, may_resume};
use crate::types::{Incarnation, LogId};

fn address(id: &str) -> IpAddr {
    [10, 0, 0, id.as_bytes()[0] - b'a' + 1].into()
}

fn voters() -> [(String, IpAddr); 2] {
    ["b", "c"].map(|id| (id.to_owned(), address(id)))
}

fn waiting(id: &str) -> View {
    View {
        id: id.into(),
        incarnation: Some(Incarnation::first("old".into())),
        standing: Standing::Waiting,
        voters: 3,
        committed_index: Some(10),
        applied: Some(10),
        last: Some(LogId::new_term_index(1, 10)),
        ..View::default()
    }
}

fn running(id: &str) -> View {
    View { standing: Standing::Running, is_active: true, ..waiting(id) }
}

fn following(id: &str, leader: &str) -> View {
    View { leader: Some(address(leader)), ..running(id) }
}

fn restarted_alone(id: &str) -> View {
    View { incarnation: waiting(id).incarnation.map(Incarnation::next), ..waiting(id) }
}

/// It has no leader at the moment.
fn restored(id: &str) -> View {
    let incarnation = Some(Incarnation::first("new".into()));
    View { incarnation, committed_index: Some(1 << 50), ..running(id) }
}

fn census(views: &[View], listed: &str) -> Census {
    let views = views.iter().map(|view| (address(&view.id), view.clone())).collect();
    Census { views, listed: listed.split_whitespace().map(address).collect() }
}

fn resumes(views: &[View], listed: &str) -> bool {
    may_resume(&waiting("a"), address("a"), &voters(), &census(views, listed))
}

#[test]
fn member_resumes_with_a_running_peer_or_all_voters_or_all_tasks() {
    assert!(resumes(&[running("b")], ""));
    assert!(resumes(&[waiting("b"), waiting("c")], ""));
    assert!(resumes(&[waiting("b")], "a b"));
    assert!(resumes(&[following("b", "c"), restored("d")], ""));
}

#[test]
fn member_waits_while_a_silent_node_may_have_replaced_its_cluster() {
    assert!(!resumes(&[waiting("b")], ""));
    assert!(!resumes(&[waiting("b")], "a b c"));
    assert!(!resumes(&[waiting("b")], "a b d"));
    assert!(!resumes(&[waiting("b")], "b"), "the list is outdated, since it lacks this node");
    let seven = ["b", "d", "e", "f", "g", "h", "i"].map(waiting);
    assert!(!resumes(&seven, "a b d e f g h i"), "Cloud Map may have left out a task");
    assert!(!resumes(&[waiting("b"), View { id: "c2".into(), ..waiting("c") }], ""));
}

#[test]
fn member_never_resumes_after_any_sign_of_a_recovery() {
    let with_standing = |standing| View { standing, ..waiting("c") };
    for sign in [
        restarted_alone("c"),
        restored("d"),
        View { leader: Some(address("d")), committed_index: Some(1), ..restored("d") },
        with_standing(Standing::Replaced),
        with_standing(Standing::Withdrawn),
    ] {
        assert!(!resumes(&[running("b"), sign], "a b"));
    }
    assert!(!resumes(&[following("b", "b"), restarted_alone("c")], ""));
}

#[test]
fn member_that_restarted_alone_ignores_the_leader_of_its_old_cluster() {
    let others = census(&[following("b", "b")], "");
    assert!(may_resume(&restarted_alone("a"), address("a"), &[], &others));
}

#[test]
fn stuck_member_is_dispensable_only_if_healthy_voters_have_a_quorum_and_a_leader() {
    let check = |views: &[View]| is_dispensable(&waiting("a"), &voters(), &census(views, ""));
    assert!(check(&[following("b", "b"), following("c", "b")]));
    assert!(!check(&[running("b"), running("c")]));
    assert!(!check(&[following("b", "b")]));
    assert!(!check(&[following("b", "b"), following("d", "b")]));
    assert!(!check(&[following("b", "b"), View { is_impaired: true, ..following("c", "b") }]));
}

#[test]
fn command_is_skipped_only_if_nobody_has_applied_it_and_no_write_is_missing() {
    let halted = |id| View { halted: Some(9), ..following(id, "b") };
    let check = |index, views: &[View]| {
        require_skippable(index, &halted("a"), address("a"), &census(views, "").views).is_ok()
    };
    assert!(check(9, &[halted("b"), halted("c")]));
    assert!(!check(8, &[halted("b"), halted("c")]));
    assert!(!check(9, &[halted("b"), following("c", "b")]));
    assert!(!check(9, &[halted("b"), View { last: None, applied: None, ..running("c") }]));
    assert!(!check(9, &[halted("b"), restarted_alone("c")]));
    assert!(!check(9, &[halted("c")]), "the leader is silent");
    assert!(!check(9, &[View { last: Some(LogId::new_term_index(1, 11)), ..halted("b") }]));
}

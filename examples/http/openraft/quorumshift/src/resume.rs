//! Decides whether a restarted server may take part in Raft again.
//!
//! While it was down, `/restart-alone` or `/restore` may have replaced its cluster. Two such nodes
//! could form a quorum of the old cluster, and acknowledge writes that are then lost. So a member
//! waits until it has evidence that its cluster is still the current one.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::peers::{Standing, View};

/// Cloud Map never returns more addresses, so an answer of this size may be incomplete.
const MAX_DNS_ADDRESSES: usize = 8;

/// What the other nodes said.
#[derive(Default)]
pub struct Census {
    pub views: BTreeMap<IpAddr, View>,
    /// The addresses of the service's tasks, if a DNS name lists them.
    pub listed: Vec<IpAddr>,
}

/// `voters` has the ID and address of each other voter in the member's latest list.
pub fn may_resume(
    own: &View,
    address: IpAddr,
    voters: &[(String, IpAddr)],
    Census { views, listed }: &Census,
) -> bool {
    let is_ours = |view: &View| view.incarnation == own.incarnation;
    let ours = || views.values().filter(|view| is_ours(view));
    if views.values().any(|view| view.supersedes(own))
        || ours().any(|view| view.standing == Standing::Replaced)
    {
        return false;
    }
    if ours().any(|view| view.leader.is_some()) {
        return true; // the cluster has a quorum without this member
    }
    // A recovery pauses or retires a member before it restores a snapshot.
    if ours().any(|view| view.standing == Standing::Withdrawn)
        || views.values().any(|view| !is_ours(view) && may_be_successor(view, own))
    {
        return false;
    }
    let responds = |(id, address): &(String, IpAddr)| {
        views.get(address).is_some_and(|view| view.id == *id && is_ours(view))
    };
    // If every task responds, a silent voter's task is gone, and so is anything it restarted.
    let is_every_task_known = listed.contains(&address)
        && listed.len() < MAX_DNS_ADDRESSES
        && listed.iter().all(|task| *task == address || views.contains_key(task));
    ours().any(|view| view.is_active) || voters.iter().all(responds) || is_every_task_known
}

/// A restored log starts above every earlier index, which shows even while it has no leader.
fn may_be_successor(view: &View, own: &View) -> bool {
    let is_in_use = matches!(view.standing, Standing::Running | Standing::Waiting);
    let is_ahead = view.committed_index > own.last.map(|last| last.index);
    !own.supersedes(view) && (view.leader.is_some() || is_in_use && is_ahead)
}

/// Whether the other voters can do without a stuck member. `voters` excludes that member.
pub fn is_dispensable(own: &View, voters: &[(String, IpAddr)], census: &Census) -> bool {
    let healthy: Vec<_> = voters
        .iter()
        .filter_map(|(id, address)| Some((*address, census.views.get(address)?, id)))
        .filter(|(_, view, id)| view.id == **id && view.incarnation == own.incarnation)
        .filter(|(_, view, _)| view.is_active && !view.is_impaired)
        .collect();
    healthy.len() > own.voters / 2
        && healthy.iter().any(|(address, view, _)| view.leader == Some(*address))
}

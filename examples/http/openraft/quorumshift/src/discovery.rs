//! Finds the other nodes and the leader, even from a node that isn't a member.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use std::{net::IpAddr, sync::Mutex};

use futures_util::{StreamExt, future::join_all, stream::FuturesUnordered};
use tokio::{net::lookup_host, time::timeout};

use crate::StateMachine;
use crate::node::Node;
use crate::peers::{FAILURE_TIMEOUT, View};
use crate::resume::Census;
use crate::types::Incarnation;

const TIMEOUT: Duration = Duration::from_millis(500);
/// A request that's sent to a leader that hangs can't be sent again, so check on it this often.
const LEADER_LIFETIME: Duration = Duration::from_millis(500);
/// Enough for a deployment of nine nodes.
const MAX_RECENT: usize = 18;

#[derive(Clone, PartialEq)]
pub struct Leader {
    pub address: IpAddr,
    pub incarnation: Incarnation,
}

#[derive(Default)]
pub struct Directory {
    /// Saves a node that has no leader of its own from searching on every request.
    leader: Mutex<Option<(Leader, Instant)>>,
}

impl Directory {
    pub fn forget_leader(&self) {
        *self.leader.lock().unwrap() = None;
    }
}

impl Leader {
    fn named_in(view: &View) -> Option<Self> {
        Some(Self { address: view.leader?, incarnation: view.incarnation.clone()? })
    }
}

/// Stores the members' addresses.
pub fn remember<M: StateMachine>(node: &Node<M>, addresses: &[IpAddr]) {
    // If the disk is full, the next call tries again.
    _ = node.folder.update(|identity| {
        let peers = &mut identity.peers;
        if !addresses.iter().all(|address| peers.contains(address)) {
            peers.retain(|known| !addresses.contains(known));
            addresses.iter().for_each(|address| peers.push_front(*address));
            peers.truncate(MAX_RECENT);
        }
    });
}

/// Returns the address of every other known node, and those that a DNS name lists.
pub async fn list_addresses<M: StateMachine>(node: &Node<M>) -> (BTreeSet<IpAddr>, Vec<IpAddr>) {
    let mut addresses = BTreeSet::from_iter(node.folder.identity().peers);
    addresses.extend(View::of(&node.member()).addresses);
    let mut listed = Vec::new();
    if let Some(name) = &node.settings.peers {
        if let Ok(address) = name.parse() {
            addresses.insert(address);
        } else if let Ok(Ok(tasks)) = timeout(TIMEOUT, lookup_host((name.as_str(), 0))).await {
            listed.extend(tasks.map(|task| task.ip()));
        }
    }
    addresses.extend(&listed);
    addresses.remove(&node.settings.address);
    (addresses, listed)
}

/// Asks every known node for its view, and then every member that those have named.
pub async fn take_census<M: StateMachine>(node: &Node<M>) -> Census {
    let ask = async |address| {
        Some((address, View::fetch(node.settings, address, FAILURE_TIMEOUT).await?))
    };
    let (mut asked, listed) = list_addresses(node).await;
    let views = join_all(asked.iter().copied().map(ask)).await.into_iter().flatten().collect();
    let mut census = Census { views, listed };
    asked.insert(node.settings.address);
    let named = census.views.values().flat_map(|view| view.addresses.iter().copied());
    let unknown: Vec<_> = named.filter(|address| asked.insert(*address)).collect();
    census.views.extend(join_all(unknown.into_iter().map(ask)).await.into_iter().flatten());
    census
}

/// Cloud Map returns at most eight tasks, so the leader's address may come from a follower.
pub async fn find_leader<M: StateMachine>(node: &Node<M>) -> Option<Leader> {
    let member = node.member();
    if let Some((address, incarnation)) = member.locate_leader().zip(member.incarnation()) {
        node.directory.forget_leader();
        return Some(Leader { address, incarnation });
    }
    let own = View::of(&member);
    let fetch = |address| View::fetch(node.settings, address, TIMEOUT);
    let is_ours = |leader: &Leader| {
        let theirs = &leader.incarnation;
        own.incarnation.as_ref().is_some_and(|ours| ours == theirs || theirs.supersedes(ours))
    };
    let cached = node.directory.leader.lock().unwrap().clone();
    if let Some((leader, time)) = cached.filter(|(leader, _)| !own.is_active || is_ours(leader)) {
        if time.elapsed() < LEADER_LIFETIME {
            return Some(leader);
        }
        if fetch(leader.address).await.as_ref().and_then(Leader::named_in).as_ref() == Some(&leader)
        {
            *node.directory.leader.lock().unwrap() = Some((leader.clone(), Instant::now()));
            return Some(leader);
        }
    }
    // A restored node can run beside the real cluster, as it does in `raft check`. Writes to it
    // would be lost, so this node's own cluster wins even during an election, and then the largest.
    let (mut best, mut most_voters, mut is_ours_running) = (None, 0, own.is_active);
    let mut views: FuturesUnordered<_> =
        list_addresses(node).await.0.into_iter().map(fetch).collect();
    while let Some(view) = views.next().await {
        let Some(view) = view else { continue };
        remember(node, &view.addresses);
        is_ours_running |= view.is_active && view.incarnation == own.incarnation;
        match Leader::named_in(&view) {
            Some(leader) if is_ours(&leader) => {
                best = Some(leader);
                break;
            }
            Some(leader) if view.voters > most_voters => {
                (best, most_voters) = (Some(leader), view.voters);
            }
            _ => {}
        }
    }
    let best = best.filter(|leader| !is_ours_running || is_ours(leader));
    *node.directory.leader.lock().unwrap() = best.clone().map(|leader| (leader, Instant::now()));
    best
}

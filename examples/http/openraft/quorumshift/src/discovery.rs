//! Finds the other nodes and the leader, even from a node that isn't a member.

use std::collections::{BTreeSet, VecDeque};
use std::{net::IpAddr, sync::Mutex, time::Duration};

use futures_util::{Stream, StreamExt, stream::FuturesUnordered};
use tokio::{net::lookup_host, time::timeout};

use crate::StateMachine;
use crate::node::Node;
use crate::peers::View;
use crate::types::Incarnation;

const TIMEOUT: Duration = Duration::from_millis(500);
/// Enough for a deployment of nine nodes.
const MAX_RECENT: usize = 18;

#[derive(Clone, PartialEq)]
pub struct Leader {
    pub address: IpAddr,
    pub incarnation: Incarnation,
}

#[derive(Default)]
pub struct Directory {
    /// The addresses of recent members. Cloud Map's list can be outdated or incomplete, and a paused
    /// node's own member list has nobody else.
    recent: Mutex<VecDeque<IpAddr>>,
    /// Saves a node that has no leader of its own from searching on every request.
    leader: Mutex<Option<Leader>>,
}

impl Directory {
    pub fn remember(&self, view: &View) {
        let mut recent = self.recent.lock().unwrap();
        for &address in &view.addresses {
            recent.retain(|known| *known != address);
            recent.push_front(address);
        }
        recent.truncate(MAX_RECENT);
    }

    pub fn forget_leader(&self) {
        *self.leader.lock().unwrap() = None;
    }
}

impl Leader {
    fn named_in(view: &View) -> Option<Self> {
        Some(Self { address: view.leader?, incarnation: view.incarnation.clone()? })
    }
}

/// Asks every known node for its view, and yields the responses as they arrive.
pub async fn survey<M: StateMachine>(node: &Node<M>) -> impl Stream<Item = View> + Unpin {
    let settings = &node.settings;
    let mut addresses: BTreeSet<_> =
        node.directory.recent.lock().unwrap().iter().copied().collect();
    if let Some(name) = &settings.peers
        && let Ok(Ok(tasks)) = timeout(TIMEOUT, lookup_host((name.as_str(), 0))).await
    {
        addresses.extend(tasks.map(|task| task.ip()));
    }
    addresses.remove(&settings.address);
    let views = addresses.into_iter().map(|address| View::fetch(settings, address, TIMEOUT));
    views.collect::<FuturesUnordered<_>>().filter_map(std::future::ready)
}

/// Cloud Map returns at most eight tasks, so the leader's address may come from a follower.
pub async fn find_leader<M: StateMachine>(node: &Node<M>) -> Option<Leader> {
    let own = View::of(&node.member());
    if let Some(leader) = Leader::named_in(&own) {
        node.directory.forget_leader();
        return Some(leader);
    }
    let is_ours = |leader: &Leader| {
        let theirs = &leader.incarnation;
        own.incarnation.as_ref().is_some_and(|ours| ours == theirs || theirs.supersedes(ours))
    };
    let cached = node.directory.leader.lock().unwrap().clone();
    if let Some(leader) = cached.filter(|leader| !own.is_active || is_ours(leader)) {
        return Some(leader);
    }
    // A restored node can run beside the real cluster, as it does in `raft check`. Writes to it
    // would be lost, so this node's own cluster wins even during an election, and then the largest.
    let (mut best, mut most_voters, mut is_ours_running) = (None, 0, own.is_active);
    let mut views = survey(node).await;
    while let Some(view) = views.next().await {
        node.directory.remember(&view);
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
    node.directory.leader.lock().unwrap().clone_from(&best);
    best
}

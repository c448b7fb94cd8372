//! What the nodes ask each other outside Raft: who they are, whether one can join, and whether one
//! has been removed.

use std::collections::BTreeSet;
use std::{net::IpAddr, sync::Arc, time::Duration};

use axum::{Json, Router, extract::State, routing::post};
use futures_util::{StreamExt, stream::FuturesUnordered};
use serde::{Deserialize, Serialize};

use crate::StateMachine;
use crate::http::{self, Problem, refuse, retry_later};
use crate::install::Admission;
use crate::member::{Member, list_voters};
use crate::node::{Node, run_to_completion};
use crate::settings::Settings;
use crate::types::{Incarnation, Metrics};

/// How long a node must be silent before another one acts as if it had failed.
pub const FAILURE_TIMEOUT: Duration = Duration::from_secs(2);

/// What a member reports about itself to the others.
#[derive(Serialize, Deserialize)]
pub struct View {
    pub id: String,
    pub incarnation: Option<Incarnation>,
    pub is_active: bool,
    pub leader: Option<IpAddr>,
    pub voters: usize,
    pub addresses: Vec<IpAddr>,
    /// Any ID that's missing from `members` wasn't a member at this committed index.
    committed_index: Option<u64>,
    members: BTreeSet<String>,
}

impl View {
    pub fn of<M: StateMachine>(member: &Member<M>) -> Self {
        let metrics = member.metrics();
        let (latest, committed) =
            (&metrics.membership_config, &metrics.committed_membership_config);
        let leader = member.find_live_leader(&metrics).and_then(|id| latest.get_node(id));
        Self {
            id: member.id.clone(),
            incarnation: member.incarnation.get().cloned(),
            is_active: member.is_active(&metrics),
            leader: leader.map(|location| location.address),
            addresses: latest.nodes().map(|(_, location)| location.address).collect(),
            voters: latest.voter_ids().count(),
            committed_index: metrics.local_committed.max(*committed.log_id()).map(|id| id.index),
            members: latest.nodes().chain(committed.nodes()).map(|(id, _)| id.clone()).collect(),
        }
    }

    pub async fn fetch(settings: &Settings, address: IpAddr, timeout: Duration) -> Option<Self> {
        http::call(settings.peer(address), "/view", &(), timeout).await.ok()
    }

    /// Records the removal of `member`, if this view proves it.
    pub fn check_removal<M: StateMachine>(&self, member: &Member<M>) {
        if self.incarnation.as_ref() == member.incarnation.get()
            && !self.members.contains(&member.id)
        {
            let mut unlisted_at = member.unlisted_at.lock().unwrap();
            *unlisted_at = self.committed_index.max(*unlisted_at);
        }
    }
}

pub fn routes<M: StateMachine>() -> Router<Arc<Node<M>>> {
    Router::new()
        .route("/view", post(report_view))
        .route("/removed", post(accept_removal))
        .route("/join", post(join))
}

async fn report_view<M: StateMachine>(State(node): State<Arc<Node<M>>>) -> Json<View> {
    Json(View::of(&node.member()))
}

async fn accept_removal<M: StateMachine>(
    State(node): State<Arc<Node<M>>>,
    Json(view): Json<View>,
) -> Json<()> {
    view.check_removal(&node.member());
    Json(())
}

#[derive(Serialize, Deserialize)]
pub struct Invitation {
    #[serde(flatten)]
    pub incarnation: Incarnation,
    /// Lets the node take a snapshot with the wrong checksum, until it becomes a voter.
    #[serde(default)]
    pub accept_data_loss: bool,
}

/// Returns the ID under which a leader can admit this node.
async fn join<M: StateMachine>(
    State(node): State<Arc<Node<M>>>,
    Json(Invitation { incarnation: theirs, accept_data_loss }): Json<Invitation>,
) -> Result<Json<String>, Problem> {
    run_to_completion(async move {
        let _lifecycle = node.lifecycle.try_lock().map_err(|_| retry_later("the node is busy"))?;
        let accept = |member: &Member<M>| {
            *member.admission.lock().unwrap() = Admission::new(accept_data_loss);
            Ok(Json(member.id.clone()))
        };
        let member = node.member();
        let Some(ours) = member.incarnation.get().filter(|ours| **ours != theirs) else {
            if member.metrics().running_state.is_err() {
                return Err(refuse("Raft has stopped on this node, so replace its task"));
            }
            return accept(&member);
        };
        if ours.supersedes(&theirs) {
            return Err(refuse("this node has data from a later restart of the same cluster"));
        }
        if has_quorum(&node.settings, &member).await {
            return Err(refuse("this node is a member of another working cluster"));
        }
        eprintln!("Discarding the data of member {}, to join {}", member.id, theirs.cluster);
        node.discard_data().await?;
        accept(&node.member())
    })
    .await
}

/// Whether the member's cluster has a leader, or has enough voters left to elect one.
pub async fn has_quorum<M: StateMachine>(settings: &Settings, member: &Member<M>) -> bool {
    let metrics = member.metrics();
    let voters = list_voters(&metrics);
    member.is_active(&metrics)
        && (member.find_live_leader(&metrics).is_some()
            || is_majority_active(settings, member, &metrics, &voters, FAILURE_TIMEOUT).await)
}

pub async fn is_majority_active<M: StateMachine>(
    settings: &Settings,
    member: &Member<M>,
    metrics: &Metrics,
    ids: &BTreeSet<String>,
    timeout: Duration,
) -> bool {
    let is_active = async |id: &String| {
        let location = metrics.membership_config.get_node(id)?;
        let view = View::fetch(settings, location.address, timeout).await?;
        let is_same = view.id == *id && view.incarnation.as_ref() == member.incarnation.get();
        Some(is_same && view.is_active)
    };
    let mut probes: FuturesUnordered<_> = ids.iter().map(is_active).collect();
    let mut active = 0;
    while active <= ids.len() / 2 {
        match probes.next().await {
            Some(Some(true)) => active += 1,
            Some(_) => {}
            None => return false,
        }
    }
    true
}

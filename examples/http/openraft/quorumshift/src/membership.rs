//! The endpoints that change the member list and the leader.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc, time::Duration};

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{delete, post};
use axum::{Json, Router};
use openraft::{ChangeMembers, Precondition};
use serde::Deserialize;
use tokio::time::{Instant, timeout_at};

use crate::http::{self, Problem, not_the_leader, refuse, retry_later};
use crate::member::{Member, is_committed, list_voters};
use crate::node::Node;
use crate::peers::{FAILURE_TIMEOUT, Invitation, View, is_majority_active};
use crate::types::{Location, Metrics};
use crate::{StateMachine, compaction, discovery};

/// quorumshift needs a response within 0.9 seconds.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_millis(800);
const PROBE_TIMEOUT: Duration = Duration::from_millis(400);
/// How many log entries a node may lack when it becomes a voter or the leader.
const MAX_LAG: u64 = 100;

type Change = ChangeMembers<String, Location>;
type Outcome = Result<StatusCode, Problem>;

pub fn routes<M: StateMachine>() -> Router<Arc<Node<M>>> {
    Router::new()
        .route("/raft/members", post(admit))
        .route("/raft/members/{id}/promote", post(promote))
        .route("/raft/members/{id}", delete(remove))
        .route("/raft/leader", post(transfer))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Applicant {
    address: IpAddr,
    #[serde(default)]
    accept_data_loss: bool,
}

async fn admit<M: StateMachine>(
    State(node): State<Arc<Node<M>>>,
    Json(Applicant { address, accept_data_loss }): Json<Applicant>,
) -> Outcome {
    let leader = SettledLeader::require(node)?;
    let (settings, location) = (leader.node.settings, Location { address });
    let incarnation = leader.member.incarnation().ok_or_else(not_the_leader)?;
    let invitation = Invitation { incarnation, accept_data_loss };
    let invite =
        || http::call::<String>(settings.peer(address), "/join", &invitation, PROBE_TIMEOUT);
    if let Some((listed, _)) = leader.metrics.membership_config.nodes().find(|m| *m.1 == location) {
        return match View::fetch(settings, address, PROBE_TIMEOUT).await {
            Some(view) if view.id == *listed => {
                if accept_data_loss {
                    invite().await?; // the learner may have refused a snapshot already
                }
                Ok(StatusCode::NO_CONTENT)
            }
            Some(_) => Err(refuse(format!("remove {listed} first, which had this address"))),
            None => Err(retry_later(format!("{address} isn't responding"))),
        };
    }
    let id = invite().await?;
    // In a new cluster, the first entry may still be there. Without it, the node gets a snapshot.
    _ = compaction::purge(&leader.member).await;
    leader.commit(Change::AddNodes([(id, location)].into()), None).await
}

async fn promote<M: StateMachine>(
    State(node): State<Arc<Node<M>>>,
    Path(id): Path<String>,
) -> Outcome {
    let leader = SettledLeader::require(node)?;
    if leader.metrics.membership_config.get_node(&id).is_none() {
        return Err(refuse(format!("{id} isn't a member")));
    }
    if list_voters(&leader.metrics).contains(&id) {
        return Ok(StatusCode::NO_CONTENT);
    }
    leader.require_caught_up(&id).await?;
    leader.commit(Change::AddVoterIds([id].into()), None).await
}

async fn remove<M: StateMachine>(
    State(node): State<Arc<Node<M>>>,
    Path(id): Path<String>,
) -> Outcome {
    let leader = SettledLeader::require(node)?;
    if id == leader.member.id {
        return Err(refuse("the leader can't be removed; transfer leadership first"));
    }
    let Some(&Location { address }) = leader.metrics.membership_config.get_node(&id) else {
        return Ok(StatusCode::NO_CONTENT);
    };
    let mut voters = list_voters(&leader.metrics);
    if !voters.remove(&id) {
        return leader.commit(Change::RemoveNodes([id].into()), Some(address)).await;
    }
    // A change takes effect as soon as it's in the log, and can't be undone without a majority of
    // the new voters. openraft doesn't check that they're running.
    if !leader.is_majority_active(&voters).await {
        return Err(retry_later("too few of the remaining voters are responding"));
    }
    leader.commit(Change::RemoveVoters([id].into()), Some(address)).await
}

#[derive(Deserialize)]
struct Transfer {
    id: String,
}

async fn transfer<M: StateMachine>(
    State(node): State<Arc<Node<M>>>,
    Json(Transfer { id }): Json<Transfer>,
) -> Outcome {
    let leader = SettledLeader::require(node)?;
    if !list_voters(&leader.metrics).contains(&id) {
        return Err(refuse(format!("{id} isn't a voter")));
    }
    if id != leader.member.id {
        // The leader rejects writes from the start of a transfer, even if the target is down.
        leader.require_caught_up(&id).await?;
        leader.member.raft.trigger().transfer_leader(id).await.map_err(retry_later)?;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// A leader that had no change in progress when the request arrived.
struct SettledLeader<M: StateMachine> {
    node: Arc<Node<M>>,
    member: Arc<Member<M>>,
    metrics: Metrics,
    deadline: Instant,
}

impl<M: StateMachine> SettledLeader<M> {
    fn require(node: Arc<Node<M>>) -> Result<Self, Problem> {
        let member = node.member();
        let metrics = member.metrics();
        if !member.is_leader(&metrics) {
            return Err(not_the_leader());
        }
        if !is_committed(&metrics) {
            return Err(retry_later("the previous change is still in progress"));
        }
        discovery::remember(&node, &View::of(&member).addresses);
        Ok(Self { node, member, metrics, deadline: Instant::now() + RESPONSE_TIMEOUT })
    }

    async fn require_caught_up(&self, id: &String) -> Result<(), Problem> {
        let replicated = self.metrics.replication.as_ref().and_then(|all| *all.get(id)?);
        if replicated.map(|entry| entry.index + MAX_LAG) < self.metrics.last_log_index {
            return Err(retry_later(format!("{id} hasn't caught up with the log")));
        }
        if !self.is_majority_active(&[id.clone()].into()).await {
            return Err(retry_later(format!("{id} isn't responding")));
        }
        Ok(())
    }

    async fn is_majority_active(&self, ids: &BTreeSet<String>) -> bool {
        let settings = self.node.settings;
        is_majority_active(settings, &self.member, &self.metrics, ids, PROBE_TIMEOUT).await
    }

    /// Fails if the member list has changed since the request arrived. The work continues after the
    /// deadline, so that the `removed` node is still told.
    async fn commit(self, change: Change, removed: Option<IpAddr>) -> Outcome {
        let Self { node, member, metrics, deadline } = self;
        let last_membership_log_id = *metrics.membership_config.log_id();
        let unchanged = Precondition::LastMembershipLogId { last_membership_log_id };
        let committing = tokio::spawn(async move {
            let _gate = member.gate.read().await;
            let response = member.raft.change_membership_if(change, false, [unchanged]).await;
            let index = response.map_err(retry_later)?.log_id.index;
            // The metrics are updated later, and the next status response must show the change.
            let wait = member.raft.wait(None);
            wait.applied_index_at_least(Some(index), "membership").await.map_err(retry_later)?;
            let view = View::of(&member);
            Ok::<_, Problem>(removed.map(|address| {
                tokio::spawn(async move {
                    let peer = node.settings.peer(address);
                    http::call::<()>(peer, "/removed", &view, FAILURE_TIMEOUT).await
                })
            }))
        });
        let in_progress = |_| retry_later("the change is still in progress");
        let outcome = timeout_at(deadline, committing).await.map_err(in_progress)?;
        if let Some(notice) = outcome.map_err(retry_later)?? {
            // A removed node is often down, so the response doesn't depend on this.
            _ = timeout_at(deadline.min(Instant::now() + PROBE_TIMEOUT), notice).await;
        }
        Ok(StatusCode::NO_CONTENT)
    }
}

//! The five endpoints of quorumshift's `raft-over-http.yaml`.
//!
//! To use this file in your service, declare your Raft types with `NodeId = String` and
//! `Node = members::Node`, and serve [`routes`] on `raft.port`.

use std::{collections::BTreeSet, fmt::Display, net::IpAddr, time::Duration};

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, post};
use axum::{Json, Router};
use futures_util::{StreamExt, stream::FuturesUnordered};
use openraft::async_runtime::WatchReceiver;
use openraft::{ChangeMembers, Instant, Precondition};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{RAFT_PORT, Raft, Types};

// A request makes at most one round of probes and one change, and must return within 0.9 seconds.
const PROBE_TIMEOUT: Duration = Duration::from_millis(400);
const CHANGE_TIMEOUT: Duration = Duration::from_millis(400);
/// How many log entries a node may lack when it becomes a voter or the leader.
const MAX_LAG: u64 = 100;

type Metrics = openraft::RaftMetrics<Types>;
type Change = ChangeMembers<String, Node>;
type Outcome = Result<StatusCode, Problem>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub address: IpAddr,
    /// The bootstrap token. It's stored here so that every node with a member list knows it.
    pub cluster: String,
}

#[derive(Clone)]
struct Admin {
    raft: Raft,
    http: reqwest::Client,
}

pub fn routes(raft: Raft, http: reqwest::Client) -> Router {
    Router::new()
        .route("/raft/status", get(report_status))
        .route("/raft/members", post(admit))
        .route("/raft/members/{id}/promote", post(promote))
        .route("/raft/members/{id}", delete(remove))
        .route("/raft/leader", post(transfer))
        .route("/raft/id", get(Json(raft.node_id().clone()))) // only the other nodes call this
        .with_state(Admin { raft, http })
}

async fn report_status(State(admin): State<Admin>) -> Result<Json<Value>, Problem> {
    let metrics = read_metrics(&admin.raft);
    let voters = list_voters(&metrics);
    let members = metrics.membership_config.nodes().map(|(id, node)| {
        let role = if voters.contains(id) { "voter" } else { "learner" };
        json!({"id": id, "address": node.address, "role": role})
    });
    Ok(Json(json!({
        "id": metrics.id,
        "cluster": find_cluster(&metrics)?,
        "term": metrics.current_term,
        "leader": find_live_leader(&admin.raft, &metrics),
        "lastIndex": metrics.last_log_index.unwrap_or(0),
        "appliedIndex": metrics.last_applied.as_ref().map_or(0, |entry| entry.index),
        "members": members.collect::<Vec<_>>(),
        "membersCommitted": is_committed(&metrics),
    })))
}

#[derive(Deserialize)]
struct Admit {
    address: IpAddr,
}

async fn admit(State(admin): State<Admin>, Json(Admit { address }): Json<Admit>) -> Outcome {
    let metrics = admin.require_settled_leader()?;
    let id = admin.fetch_id(address).await.map_err(retry_later)?;
    let mut members = metrics.membership_config.nodes();
    match members.find(|(_, node)| node.address == address) {
        Some((listed, _)) if *listed == id => Ok(StatusCode::NO_CONTENT),
        Some((listed, _)) => Err(refuse(format!("remove {listed} first, which had this address"))),
        None => {
            let node = Node { address, cluster: find_cluster(&metrics)? };
            admin.commit(&metrics, Change::AddNodes([(id, node)].into())).await
        }
    }
}

async fn promote(State(admin): State<Admin>, Path(id): Path<String>) -> Outcome {
    let metrics = admin.require_settled_leader()?;
    if metrics.membership_config.get_node(&id).is_none() {
        return Err(refuse(format!("{id} isn't a member")));
    }
    if list_voters(&metrics).contains(&id) {
        return Ok(StatusCode::NO_CONTENT);
    }
    admin.require_caught_up(&metrics, &id).await?;
    admin.commit(&metrics, Change::AddVoterIds([id].into())).await
}

async fn remove(State(admin): State<Admin>, Path(id): Path<String>) -> Outcome {
    let metrics = admin.require_settled_leader()?;
    if id == metrics.id {
        return Err(refuse("the leader can't be removed; transfer leadership first"));
    }
    if metrics.membership_config.get_node(&id).is_none() {
        return Ok(StatusCode::NO_CONTENT);
    }
    let mut voters = list_voters(&metrics);
    let change = if voters.remove(&id) {
        admin.require_majority(&metrics, &voters).await?;
        Change::RemoveVoters([id].into())
    } else {
        Change::RemoveNodes([id].into())
    };
    admin.commit(&metrics, change).await
}

#[derive(Deserialize)]
struct Transfer {
    id: String,
}

async fn transfer(State(admin): State<Admin>, Json(Transfer { id }): Json<Transfer>) -> Outcome {
    let metrics = admin.require_settled_leader()?;
    if !list_voters(&metrics).contains(&id) {
        return Err(refuse(format!("{id} isn't a voter")));
    }
    if id != metrics.id {
        // The leader rejects writes from the start of a transfer, even if the target is down.
        admin.require_caught_up(&metrics, &id).await?;
        admin.raft.trigger().transfer_leader(id).await.map_err(retry_later)?;
    }
    Ok(StatusCode::NO_CONTENT)
}

impl Admin {
    /// Returns the metrics if this node is the leader and no change is in progress.
    fn require_settled_leader(&self) -> Result<Metrics, Problem> {
        let metrics = read_metrics(&self.raft);
        if find_live_leader(&self.raft, &metrics) != Some(&metrics.id) {
            let reason = "this node isn't the leader";
            return Err(Problem(StatusCode::MISDIRECTED_REQUEST, reason.into()));
        }
        if !is_committed(&metrics) {
            return Err(retry_later("the previous change is still in progress"));
        }
        Ok(metrics)
    }

    async fn require_caught_up(&self, metrics: &Metrics, id: &String) -> Result<(), Problem> {
        let replicated = metrics.replication.as_ref().and_then(|all| all.get(id)?.as_ref());
        if replicated.map(|entry| entry.index + MAX_LAG) < metrics.last_log_index {
            return Err(retry_later(format!("{id} hasn't caught up with the log")));
        }
        if !self.is_running(metrics, id).await {
            return Err(retry_later(format!("{id} isn't responding")));
        }
        Ok(())
    }

    /// A change takes effect as soon as it's in the log, and can't be undone without a majority
    /// of the new voters. openraft doesn't check that they're running.
    async fn require_majority(
        &self,
        metrics: &Metrics,
        voters: &BTreeSet<String>,
    ) -> Result<(), Problem> {
        let mut probes: FuturesUnordered<_> =
            voters.iter().map(|id| self.is_running(metrics, id)).collect();
        let mut running = 0;
        while running <= voters.len() / 2 {
            match probes.next().await {
                Some(true) => running += 1,
                Some(false) => {}
                None => return Err(retry_later("too few of the remaining voters are responding")),
            }
        }
        Ok(())
    }

    async fn is_running(&self, metrics: &Metrics, id: &String) -> bool {
        match metrics.membership_config.get_node(id) {
            Some(node) => self.fetch_id(node.address).await.is_ok_and(|found| found == *id),
            None => false,
        }
    }

    async fn fetch_id(&self, address: IpAddr) -> reqwest::Result<String> {
        let request = self.http.get(format!("http://{address}:{RAFT_PORT}/raft/id"));
        request.timeout(PROBE_TIMEOUT).send().await?.json().await
    }

    /// Fails if the member list is no longer the one in `metrics`, which the caller has checked.
    async fn commit(&self, metrics: &Metrics, change: Change) -> Outcome {
        let last_membership_log_id = metrics.membership_config.log_id().to_owned();
        let unchanged = Precondition::LastMembershipLogId { last_membership_log_id };
        let committed = async {
            let response = self.raft.change_membership_if(change, false, [unchanged]).await;
            let index = response.map_err(retry_later)?.log_id.index;
            // The metrics are updated later, and the next status response must show the change.
            let wait = self.raft.wait(None);
            wait.applied_index_at_least(Some(index), "membership").await.map_err(retry_later)?;
            Ok(StatusCode::NO_CONTENT)
        };
        let outcome = tokio::time::timeout(CHANGE_TIMEOUT, committed).await;
        outcome.map_err(|_| retry_later("the change is still in progress"))?
    }
}

pub fn read_metrics(raft: &Raft) -> Metrics {
    raft.metrics().borrow_watched().clone()
}

/// `current_leader` alone isn't enough: it keeps its value after the quorum or the leader is lost.
pub fn find_live_leader<'a>(raft: &Raft, metrics: &'a Metrics) -> Option<&'a String> {
    let contact = if metrics.state.is_leader() {
        metrics.last_quorum_acked?
    } else {
        metrics.last_leader_contact?
    };
    let timeout = Duration::from_millis(raft.config().election_timeout_max);
    metrics.current_leader.as_ref().filter(|_| contact.elapsed() < timeout)
}

pub fn find_cluster(metrics: &Metrics) -> Result<String, Problem> {
    match metrics.membership_config.nodes().next() {
        Some((_, node)) => Ok(node.cluster.clone()),
        None => Err(retry_later("this node is waiting to be admitted")),
    }
}

fn list_voters(metrics: &Metrics) -> BTreeSet<String> {
    metrics.membership_config.voter_ids().collect()
}

/// These endpoints change one voter at a time, which openraft does without a joint configuration.
/// Other code in your service could still start one.
fn is_committed(metrics: &Metrics) -> bool {
    let config = &metrics.membership_config;
    *config.log_id() <= metrics.last_applied && config.get_joint_config().len() == 1
}

pub struct Problem(StatusCode, String);

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        (self.0, Json(json!({"error": self.1}))).into_response()
    }
}

pub fn refuse(reason: impl Display) -> Problem {
    Problem(StatusCode::CONFLICT, reason.to_string())
}

pub fn retry_later(reason: impl Display) -> Problem {
    Problem(StatusCode::SERVICE_UNAVAILABLE, reason.to_string())
}

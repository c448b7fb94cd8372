//! Reports the node's state to quorumshift, and to your own code.

use std::sync::Arc;
use std::{net::IpAddr, sync::atomic::Ordering::SeqCst};

use axum::extract::State;
use axum::{Json, Router, http::StatusCode, routing::get};
use serde::Serialize;
use serde_json::{Value, json};

use crate::StateMachine;
use crate::member::{Member, describe_failure, is_committed, list_voters};
use crate::node::Node;
use crate::types::{Metrics, Stuck};

/// What one node knows about its cluster. It may be out of date as soon as it's returned.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Status {
    pub id: String,
    pub term: u64,
    /// The ID of a leader that this node is in contact with, which may be its own.
    pub leader: Option<String>,
    pub last_index: u64,
    pub applied_index: u64,
    pub members: Vec<Peer>,
}

#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Peer {
    pub id: String,
    pub address: IpAddr,
    pub role: Role,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Role {
    Voter,
    Learner,
}

impl Status {
    pub(crate) fn of<M: StateMachine>(member: &Member<M>, metrics: &Metrics) -> Self {
        let voters = list_voters(metrics);
        let members = metrics.membership_config.nodes().map(|(id, location)| {
            let role = if voters.contains(id) { Role::Voter } else { Role::Learner };
            Peer { id: id.clone(), address: location.address, role }
        });
        Self {
            id: member.id.clone(),
            term: metrics.current_term,
            leader: member.find_live_leader(metrics).cloned(),
            last_index: metrics.last_log_index.unwrap_or(0),
            applied_index: metrics.last_applied.map_or(0, |entry| entry.index),
            members: members.collect(),
        }
    }
}

pub fn routes<M: StateMachine>() -> Router<Arc<Node<M>>> {
    Router::new().route("/raft/status", get(report_status))
}

/// The keys that every status has, including the supervisor's.
pub fn describe_process(restarts: u32, stuck: Option<Stuck>) -> Value {
    let package = json!({"language": "rust", "version": env!("CARGO_PKG_VERSION")});
    let mut status = json!({"package": package, "restarts": restarts});
    insert(&mut status, "stuck", stuck);
    status
}

/// Leaves out a key that has no value.
pub fn insert(object: &mut Value, key: &str, value: Option<impl Serialize>) {
    if let Some(value) = value {
        object[key] = json!(value);
    }
}

async fn report_status<M: StateMachine>(
    State(node): State<Arc<Node<M>>>,
) -> (StatusCode, Json<Value>) {
    let member = node.member();
    let (metrics, record) = (member.metrics(), member.log.record());
    let (stuck, condition) = (member.stuck(), member.machine.condition());
    let has_refused = member.admission().has_refused_snapshot(&metrics);
    let incarnation = record.incarnation.as_ref().filter(|_| member.has_joined(&metrics));

    let mut status = describe_process(node.link.briefing.crashes.total, stuck);
    insert(&mut status, "full", node.capacity.shortage());
    insert(&mut status, "refusedSnapshot", has_refused.then_some(true));
    let halted = condition.halted.filter(|_| incarnation.is_some());
    if let Some(index) = halted {
        status["halted"] = json!({"index": index});
        let is_unacknowledged = member.machine.is_halt_unacknowledged();
        insert(&mut status["halted"], "unacknowledged", is_unacknowledged.then_some(true));
    }
    let error = match incarnation {
        _ if stuck.is_some() => {
            let last = member.log.last_id();
            status["id"] = json!(member.id);
            insert(&mut status, "lastIndex", last.map(|last| last.index));
            insert(&mut status, "lastTerm", last.map(|last| last.leader_id.term));
            "this node can't use the data on its disk. Its log has the cause"
        }
        None if has_refused => {
            "this node refused the leader's snapshot, which it can't load without a loss"
        }
        None => "this node isn't a member, and is waiting to be admitted",
        Some(_) if member.is_starting() => "this node is loading its data after a restart",
        Some(incarnation) => {
            let mut own = json!(Status::of(&member, &metrics));
            status.as_object_mut().unwrap().append(own.as_object_mut().unwrap());
            insert(&mut status, "lastTerm", member.find_last_term(&metrics));
            status["cluster"] = json!(incarnation.cluster);
            status["membersCommitted"] = is_committed(&metrics).into();
            status["alarms"] = describe_failure(&metrics).as_slice().into();
            status["checksum"] = json!(*member.machine.checksum.lock().unwrap());
            status["hold"] = json!(record.hold);
            status["connections"] = node.connections.load(SeqCst).into();
            return (StatusCode::OK, Json(status));
        }
    };
    status["error"] = error.into();
    (StatusCode::SERVICE_UNAVAILABLE, Json(status))
}

//! Starts a new cluster after a disaster, from this node's data or from a snapshot.

use std::sync::{Arc, atomic::Ordering::SeqCst};
use std::time::{Duration, UNIX_EPOCH};
use std::{fmt::Display, io};

use axum::{Json, Router, body::Body, extract::State, http::StatusCode, routing::post};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::checksums::Checksums;
use crate::http::{Problem, refuse, retry_later};
use crate::machine::Replica;
use crate::member::Member;
use crate::node::{Node, run_to_completion};
use crate::peers::has_quorum;
use crate::types::{Entry, Incarnation, LogId, generate_id};
use crate::{StateMachine, snapshots};

type Outcome = Result<(StatusCode, Json<Value>), Problem>;

pub fn routes<M: StateMachine>() -> Router<Arc<Node<M>>> {
    Router::new().route("/restart-alone", post(restart_alone)).route("/restore", post(restore))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Restart {
    raft_id: String,
}

async fn restart_alone<M: StateMachine>(
    State(node): State<Arc<Node<M>>>,
    Json(Restart { raft_id }): Json<Restart>,
) -> Outcome {
    run_to_completion(async move {
        let _lifecycle = node.lifecycle.lock().await;
        let old = node.member();
        let Some(incarnation) = old.incarnation.get().filter(|_| old.id == raft_id) else {
            return Err(refuse(format!("this node isn't the member {raft_id}")));
        };
        if !old.has_joined(&old.metrics()) {
            return Err(refuse("this node has been removed, or has no data yet"));
        }
        if has_quorum(&node.settings, &old).await {
            return Err(refuse("the cluster still has a quorum"));
        }
        old.stop().await;
        // Read the log first. The state can then only be further ahead, so there is no gap.
        let entries: Vec<_> = old.log.lock().entries.values().cloned().collect();
        let term = old.log.lock().vote.as_ref().map_or(0, |vote| vote.leader_id().term);
        let replica = old.machine.replica.read().await.clone();
        let applying = tokio::task::spawn_blocking(|| apply_remaining(replica, entries));
        let replica = applying.await.map_err(retry_later)?.map_err(|error| {
            refuse(format!("Cannot apply the log: {error}. Take a snapshot, and restore that"))
        })?;
        let incarnation = incarnation.clone().next();
        let member = Member::start_alone(&node.settings, raft_id, incarnation, replica, term);
        take_over(&node, member.await?).await
    })
    .await
}

/// The last entries may have been acknowledged, although this node never heard that they were.
fn apply_remaining<M: StateMachine>(
    mut replica: Replica<M>,
    entries: Vec<Entry>,
) -> io::Result<Replica<M>> {
    for entry in entries {
        if Some(entry.log_id.index) > replica.position.last_log_id.map(|last| last.index) {
            replica.apply(entry)?;
        }
    }
    Ok(replica)
}

async fn restore<M: StateMachine>(State(node): State<Arc<Node<M>>>, body: Body) -> Outcome {
    run_to_completion(async move {
        let has_data = || refuse("this task already has data");
        if node.has_data() {
            return Err(has_data());
        }
        let _lifecycle = node.lifecycle.try_lock().map_err(|_| has_data())?;
        node.is_restoring.store(true, SeqCst);
        let outcome = restore_from(&node, body).await;
        node.is_restoring.store(false, SeqCst);
        outcome.inspect_err(|problem| eprintln!("{}", problem.1))
    })
    .await
}

async fn restore_from<M: StateMachine>(node: &Node<M>, body: Body) -> Outcome {
    let snapshot = snapshots::receive(&mut body.into_data_stream()).await.map_err(unusable)?;
    if node.member().has_data() {
        return Err(refuse("a cluster admitted this task during the upload"));
    }
    if node.member().incarnation.get().is_some() {
        // Free a removed member's state first, because the task may not have memory for both.
        node.discard_data().await?;
    }
    let state = snapshot.load().await.map_err(unusable)?;
    let loaded = Checksums::compute(&state).await.ok();
    *node.restored.lock().unwrap() = loaded;
    let mut replica = Replica { state, ..Default::default() };
    // The old cluster may have gone on long after the snapshot, but it never wrote an entry per
    // microsecond. So the time is above every index that it used.
    let now = UNIX_EPOCH.elapsed().map_err(unusable)?.as_micros();
    replica.position.last_log_id = Some(LogId::new_term_index(0, now as u64));
    let incarnation = Incarnation::first(generate_id());
    let member = Member::start_alone(&node.settings, generate_id(), incarnation, replica, 0);
    take_over(node, member.await?).await
}

fn unusable(error: impl Display) -> Problem {
    refuse(format!("Cannot restore the snapshot: {error}"))
}

/// Waits for the new member to elect itself, so that the next status response shows it as leader.
async fn take_over<M: StateMachine>(node: &Node<M>, member: Member<M>) -> Outcome {
    let wait = member.raft.wait(Some(Duration::from_secs(10)));
    let elected = wait.metrics(|metrics| member.is_leader(metrics), "its election").await;
    node.replace_member(member).await;
    elected.map_err(retry_later)?;
    Ok((StatusCode::ACCEPTED, Json(json!({}))))
}

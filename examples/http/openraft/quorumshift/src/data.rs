//! The endpoints through which quorumshift backs up, compares and replaces the data.

use std::{sync::Arc, time::Duration};

use axum::routing::{get, post, put};
use axum::{Json, Router, extract::State, http::StatusCode, response::IntoResponse};
use tokio::time::timeout;

use crate::http::{Problem, not_the_leader, refuse, retry_later};
use crate::member::is_committed;
use crate::membership::RESPONSE_TIMEOUT;
use crate::node::{Node, run_to_completion};
use crate::types::{Hold, Proposal};
use crate::upkeep::wait_until;
use crate::{StateMachine, checksums, snapshots};

const RELOAD_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_NOTE_LENGTH: usize = 8192;

pub fn routes<M: StateMachine>() -> Router<Arc<Node<M>>> {
    Router::new()
        .route("/raft/snapshot", get(send_snapshot))
        .route("/raft/checksum", post(request_checksum))
        .route("/raft/hold", put(set_hold))
}

async fn send_snapshot<M: StateMachine>(
    State(node): State<Arc<Node<M>>>,
) -> Result<impl IntoResponse, Problem> {
    let member = node.member();
    if member.stuck().is_none() && member.has_joined(&member.metrics()) {
        // The state is missing for a while after a crash, or a command that panicked.
        _ = timeout(RELOAD_TIMEOUT, wait_until(|| member.machine.condition().is_loaded)).await;
    }
    let replica = member.machine.replica().await.filter(|_| member.has_joined(&member.metrics()));
    let Some((last, state)) = replica.and_then(|one| Some((one.position.last_log_id?, one.state)))
    else {
        return Err(retry_later("this node isn't a member, or has no data in memory"));
    };
    let headers = [
        ("content-type", "application/octet-stream".to_owned()),
        ("raft-applied-index", last.index.to_string()),
    ];
    let checksums = checksums::build_headers(&state).await;
    Ok((headers, checksums, snapshots::stream(state)))
}

async fn request_checksum<M: StateMachine>(
    State(node): State<Arc<Node<M>>>,
) -> Result<StatusCode, Problem> {
    let member = node.member();
    if !member.leads() {
        return Err(not_the_leader());
    }
    let written = timeout(RESPONSE_TIMEOUT, member.raft.client_write(Proposal::Checksum)).await;
    written.map_err(|_| retry_later("the entry isn't committed yet"))?.map_err(retry_later)?;
    Ok(StatusCode::NO_CONTENT)
}

async fn set_hold<M: StateMachine>(
    State(node): State<Arc<Node<M>>>,
    Json(hold): Json<Hold>,
) -> Result<StatusCode, Problem> {
    if hold.note.chars().count() > MAX_NOTE_LENGTH {
        return Err(refuse(format!("the note is longer than {MAX_NOTE_LENGTH} characters")));
    }
    let member = node.member();
    if !hold.paused {
        let mut is_paused = false;
        member.log.update(|record| {
            is_paused = record.hold.as_ref().is_some_and(|current| current.paused);
            if !is_paused {
                record.hold = Some(hold);
            }
        })?;
        if is_paused {
            return Err(refuse("only /restart-alone or another cluster can end a pause"));
        }
        return Ok(StatusCode::NO_CONTENT);
    }
    run_to_completion(async move {
        let require_only_voter = || {
            let metrics = member.metrics();
            let is_alone = member.is_only_voter(&metrics) && is_committed(&metrics);
            is_alone.ok_or_else(|| refuse("this node isn't the only voter"))
        };
        require_only_voter()?;
        // Let the writes in progress finish, so that none is left with an unknown outcome.
        let gate = timeout(RESPONSE_TIMEOUT, member.gate.write()).await;
        let _gate = gate.map_err(|_| retry_later("writes are still in progress"))?;
        require_only_voter()?; // one of them may have been a promotion
        member.log.update(|record| record.hold = Some(hold))?;
        member.stop().await;
        Ok(StatusCode::NO_CONTENT)
    })
    .await
}

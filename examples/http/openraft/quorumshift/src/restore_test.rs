//! Tests this release's snapshot code: loads a snapshot, saves that state, and loads the result.
//!
//! The test has one state in memory at a time, and never touches the member. It stops as soon as
//! its caller hangs up, or the node needs the memory for its real work.

use std::io::{self, ErrorKind};
use std::sync::{Arc, atomic::Ordering::SeqCst};
use std::{fmt::Display, path::Path, time::Duration};

use axum::body::{Body, HttpBody};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router, extract::State, http::StatusCode, routing::post};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::checksums::Checksums;
use crate::http::{Problem, refuse};
use crate::node::Node;
use crate::snapshots::{self, ReceiveError, Spooled};
use crate::{StateMachine, memory};

/// How much of the task's memory the process may fill during a test. A node with a copy of the
/// data leaves more room for other containers, and for what it allocates between two measurements.
const PERCENT_WHEN_EMPTY: u64 = 90;
const PERCENT_WITH_DATA: u64 = 75;
const WATCH_INTERVAL: Duration = Duration::from_millis(10);

pub fn routes<M: StateMachine>() -> Router<Arc<Node<M>>> {
    Router::new().route("/raft/test-restore", post(test_restore))
}

enum Failure {
    CannotRun(Problem),
    /// The reply reaches emails and CI logs, so it never quotes the state machine's own error.
    Release {
        stage: &'static str,
        error: &'static str,
    },
}

async fn test_restore<M: StateMachine>(
    State(node): State<Arc<Node<M>>>,
    body: Body,
) -> Result<Json<Value>, Failure> {
    let _testing = node.testing.try_lock().map_err(|_| refuse("another test is running"))?;
    let limit = node.settings.memory_limit;
    require_room(&node, limit, body.size_hint().lower())?;
    let mut upload = body.into_data_stream();
    let snapshot = match snapshots::receive(&node.folder.path, &mut upload).await {
        Ok(snapshot) => snapshot,
        Err(ReceiveError::Upload(reason)) => {
            return Err(Problem(StatusCode::BAD_REQUEST, reason.to_owned()).into());
        }
        Err(ReceiveError::Disk(error)) => {
            snapshots::skip(upload).await; // a client reads the reply only after its last byte
            return Err(describe_disk_error(&error).into());
        }
    };
    require_room(&node, limit, snapshot.state_bytes)?; // the node may have joined by now
    tokio::select! {
        outcome = load_twice::<M>(&node.folder.path, snapshot) => outcome,
        problem = watch(&node, limit) => Err(problem.into()),
    }
}

async fn load_twice<M: StateMachine>(
    folder: &Path,
    snapshot: Spooled,
) -> Result<Json<Value>, Failure> {
    let state = snapshot.load::<M>().await.map_err(blame("load", "cannot load the snapshot"))?;
    drop(snapshot);
    let loaded = compute_checksums(&state).await?;
    let saved = snapshots::receive(folder, &mut snapshots::stream(state).into_data_stream()).await;
    let saved = saved.map_err(|error| match error {
        ReceiveError::Upload(_) => blame("save", "cannot save the state that it loaded")(error),
        ReceiveError::Disk(error) => describe_disk_error(&error).into(),
    })?;
    let state = saved.load::<M>().await.map_err(blame("reload", "cannot load its own snapshot"))?;
    let reloaded = compute_checksums(&state).await?;
    memory::free(state).await;
    Ok(Json(json!({"loaded": loaded, "reloaded": reloaded})))
}

async fn compute_checksums<M: StateMachine>(state: &Arc<M>) -> Result<Checksums, Failure> {
    Checksums::compute(state).await.map_err(blame("checksum", "panicked in its checksum"))
}

fn blame<E: Display>(stage: &'static str, error: &'static str) -> impl FnOnce(E) -> Failure {
    move |cause| {
        eprintln!("The restore test failed, because the state machine {error}: {cause}");
        Failure::Release { stage, error }
    }
}

/// Returns when the test has to stop.
async fn watch<M: StateMachine>(node: &Node<M>, limit: Option<u64>) -> Problem {
    loop {
        sleep(WATCH_INTERVAL).await;
        match find_allowance(node, limit) {
            Ok(allowance) if memory::measure_usage() <= allowance => {}
            Ok(_) => return no_room("the snapshot doesn't fit into this task's memory"),
            Err(problem) => return problem,
        }
    }
}

/// A node with data expects the second state to be as large as its whole process, or as the
/// snapshot if that's larger. An empty node has nothing to lose, so it tries.
fn require_room<M: StateMachine>(
    node: &Node<M>,
    limit: Option<u64>,
    snapshot_bytes: u64,
) -> Result<(), Problem> {
    let (allowance, usage) = (find_allowance(node, limit)?, memory::measure_usage());
    if node.holds_state() && usage.saturating_add(usage.max(snapshot_bytes)) > allowance {
        return Err(no_room("this task has no memory for a second copy of the data"));
    }
    Ok(())
}

/// Returns how many bytes the process may use, or why it can't run a test now.
fn find_allowance<M: StateMachine>(node: &Node<M>, limit: Option<u64>) -> Result<u64, Problem> {
    let member = node.member();
    if member.leads() {
        return Err(refuse("this node is the leader"));
    }
    if node.is_restoring.load(SeqCst) || member.loading.try_lock().is_err() {
        return Err(refuse("this node is restoring a snapshot"));
    }
    match (limit, node.holds_state()) {
        (Some(limit), true) => Ok(limit / 100 * PERCENT_WITH_DATA),
        (None, true) => Err(no_room("this task has data, and ECS reports no memory limit")),
        (limit, false) => Ok(limit.unwrap_or(u64::MAX) / 100 * PERCENT_WHEN_EMPTY),
    }
}

fn describe_disk_error(error: &io::Error) -> Problem {
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge => {
            no_room("the snapshot doesn't fit on this task's disk")
        }
        _ => Problem(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
    }
}

fn no_room(reason: &str) -> Problem {
    Problem(StatusCode::PAYLOAD_TOO_LARGE, reason.to_owned())
}

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Self {
        Self::CannotRun(problem)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        match self {
            Self::CannotRun(problem) => problem.into_response(),
            Self::Release { stage, error } => {
                let error = format!("the state machine {error}. The task's log has the cause");
                let body = Json(json!({"error": error, "stage": stage}));
                (StatusCode::UNPROCESSABLE_ENTITY, body).into_response()
            }
        }
    }
}

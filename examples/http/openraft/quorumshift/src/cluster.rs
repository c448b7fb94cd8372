//! How your code reads and changes the replicated state.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::{fmt, time::Duration};

use axum::extract::FromRequestParts;
use axum::http::{StatusCode, request::Parts};
use axum::response::{IntoResponse, Response};
use openraft::ReadPolicy;
use openraft::errors::{ClientWriteError, RaftError};
use serde_json::value::to_raw_value;
use tokio::time::timeout;

use crate::StateMachine;
use crate::capacity::Shortage;
use crate::http::Problem;
use crate::machine::Condition;
use crate::node::Node;
use crate::status::Status;
use crate::types::Proposal;

/// How long a request waits for a leader or a quorum. It's long enough for an election.
pub const TIMEOUT: Duration = Duration::from_secs(8);

/// The replicated state. Take it as an argument of an axum handler, which then runs on the leader.
///
/// If leadership moves before the handler has written anything, return the error. The request is
/// then repeated on the new leader.
#[derive(Clone)]
pub struct Cluster<M: StateMachine> {
    node: Arc<Node<M>>,
    attempt: Arc<Attempt>,
}

/// What one run of a handler has done so far.
#[derive(Default)]
struct Attempt {
    was_refused: AtomicBool,
    /// The writes that have had an effect, or still may.
    writes: AtomicUsize,
}

#[derive(Debug)]
#[non_exhaustive]
pub enum Unavailable {
    /// This node isn't the leader. The call had no effect.
    NotLeader,
    /// The write may still be committed. Sending it again could apply it twice.
    UnknownOutcome,
    /// The command can't be converted to JSON and back. The call had no effect.
    InvalidCommand(serde_json::Error),
    /// The command's JSON has more than this many bytes. The call had no effect.
    TooLarge(usize),
    /// The leader has no room for more writes. The call had no effect.
    Full(Shortage),
    /// The state machine can't apply the command at this index. The call had no effect.
    Halted(u64),
}

impl<M: StateMachine> Cluster<M> {
    pub(crate) fn new(node: Arc<Node<M>>) -> Self {
        Self { node, attempt: Arc::default() }
    }

    /// Replicates the command, and returns what [`StateMachine::apply`] returned on this node.
    pub async fn write(&self, command: M::Command) -> Result<M::Output, Unavailable> {
        let json = to_raw_value(&command).map_err(Unavailable::InvalidCommand)?;
        let (capacity, bytes) = (&self.node.capacity, json.get().len());
        if bytes > capacity.max_command as usize {
            return Err(Unavailable::TooLarge(capacity.max_command as usize));
        }
        let room = timeout(TIMEOUT, capacity.commands.acquire_many(bytes as u32)).await;
        let _room = room.map_err(|_| self.refuse())?;
        // JSON turns NaN into null, for example. Such an entry would halt every member.
        serde_json::from_str::<M::Command>(json.get()).map_err(Unavailable::InvalidCommand)?;
        let member = self.node.member();
        let _gate = member.gate.read().await;
        if !member.leads() {
            return Err(self.refuse());
        }
        self.require_state(member.machine.condition())?;
        if capacity.shortage().is_none() && capacity.count_write(bytes as u64) {
            self.node.measure();
        }
        if let Some(shortage) = capacity.shortage() {
            return Err(Unavailable::Full(shortage));
        }
        self.attempt.writes.fetch_add(1, SeqCst);
        match timeout(TIMEOUT, member.raft.client_write(Proposal::Command(json.into()))).await {
            Ok(Ok(response)) => {
                let output = response.data.value.and_then(|output| output.downcast().ok());
                // The machine has halted, but a fixed release would apply the command.
                output.map(|output| *output).ok_or(Unavailable::UnknownOutcome)
            }
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_)))) => {
                self.attempt.writes.fetch_sub(1, SeqCst);
                Err(self.refuse())
            }
            _ => Err(Unavailable::UnknownOutcome),
        }
    }

    /// Runs `query` on a state that includes every acknowledged write. Writes wait until it returns.
    pub async fn read<T>(&self, query: impl FnOnce(&M) -> T) -> Result<T, Unavailable> {
        let member = self.node.member();
        let confirmed = timeout(TIMEOUT, member.raft.ensure_linearizable(ReadPolicy::ReadIndex));
        if !matches!(confirmed.await, Ok(Ok(_))) || member.is_paused() {
            return Err(self.refuse());
        }
        let contents = member.machine.contents.read().await;
        self.require_state(member.machine.condition())?;
        Ok(query(&contents.replica.as_ref().ok_or_else(|| self.refuse())?.state))
    }

    /// Runs `query` on this node's own copy, which may lack any number of acknowledged writes. It
    /// needs no leader, so it suits metrics. Returns `None` while the state is being loaded.
    pub async fn read_local<T>(&self, query: impl FnOnce(&M) -> T) -> Option<T> {
        let member = self.node.member();
        let contents = member.machine.contents.read().await;
        contents.replica.as_ref().map(|replica| query(&replica.state))
    }

    /// Returns this node's view of the members and the leader.
    pub fn status(&self) -> Status {
        let member = self.node.member();
        Status::of(&member, &member.metrics())
    }

    fn require_state(&self, condition: Condition) -> Result<(), Unavailable> {
        match condition.halted {
            Some(index) => Err(Unavailable::Halted(index)),
            None if condition.is_loaded && !condition.is_closed => Ok(()),
            None => Err(self.refuse()),
        }
    }

    fn refuse(&self) -> Unavailable {
        self.attempt.was_refused.store(true, SeqCst);
        Unavailable::NotLeader
    }

    /// Whether the handler found that this node isn't the leader, and changed nothing.
    pub(crate) fn is_repeatable(&self) -> bool {
        self.attempt.was_refused.load(SeqCst) && self.attempt.writes.load(SeqCst) == 0
    }
}

impl<M: StateMachine, S: Sync> FromRequestParts<S> for Cluster<M> {
    type Rejection = (StatusCode, &'static str);

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Self::Rejection> {
        let missing = "Pass this route to Server::serve, with the same state machine type";
        parts.extensions.get().cloned().ok_or((StatusCode::INTERNAL_SERVER_ERROR, missing))
    }
}

impl fmt::Display for Unavailable {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::NotLeader => formatter.write_str("no leader is available"),
            Self::UnknownOutcome => formatter.write_str("the write may or may not have been made"),
            Self::InvalidCommand(error) => write!(formatter, "the command is invalid: {error}"),
            Self::TooLarge(limit) => write!(formatter, "the command is larger than {limit} bytes"),
            Self::Full(shortage) => {
                write!(
                    formatter,
                    "the cluster is full, and refuses writes until it has more {shortage}"
                )
            }
            Self::Halted(index) => {
                write!(
                    formatter,
                    "the state machine has halted, because it can't apply entry {index}"
                )
            }
        }
    }
}

impl std::error::Error for Unavailable {}

impl IntoResponse for Unavailable {
    fn into_response(self) -> Response {
        let status = match self {
            Self::InvalidCommand(_) => StatusCode::INTERNAL_SERVER_ERROR,
            Self::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Problem(status, self.to_string()).into_response()
    }
}

//! Adapts a [`StateMachine`] to openraft.
//!
//! The state is copied on write, so a snapshot is only another reference to it. Nothing is stored:
//! a snapshot is serialized while it's being sent.

use std::collections::BTreeMap;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};

use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{SnapshotOf, StoredMembershipOf};
use openraft::{EntryPayload, RaftSnapshotBuilder, StoredMembership};
use serde::Serialize;
use tokio::sync::RwLock;

use crate::StateMachine;
use crate::checksums::fit_into_status;
use crate::types::{Entry, LogId, Output, Position, Proposal, Types};

pub type Snapshot<M> = SnapshotOf<Types, Arc<M>>;

#[derive(Clone, Default)]
pub struct Replica<M> {
    pub state: Arc<M>,
    pub position: Position,
    /// The index of the last snapshot that came from another member, or 0.
    pub since: u64,
}

#[derive(Clone, Serialize)]
pub struct Checksum {
    index: u64,
    value: String,
    format: &'static str,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    previous: BTreeMap<&'static str, String>,
    since: u64,
}

#[derive(Clone, Default)]
pub struct Machine<M> {
    pub replica: Arc<RwLock<Replica<M>>>,
    pub checksum: Arc<Mutex<Option<Checksum>>>,
}

impl<M: StateMachine> Replica<M> {
    /// An error stops the Raft member but not the process, whose memory may hold the last copy of
    /// the data. Skipping the entry instead would make this copy differ from the others.
    pub fn apply(&mut self, entry: Entry) -> io::Result<Output> {
        let mut output = Output::default();
        match entry.payload {
            EntryPayload::Blank | EntryPayload::Normal(Proposal::Checksum) => {}
            EntryPayload::Membership(members) => {
                self.position.last_membership = StoredMembership::new(Some(entry.log_id), members);
            }
            EntryPayload::Normal(Proposal::Command(json)) => {
                let index = entry.log_id.index;
                // serde's message can quote the command, which must stay out of logs and alerts.
                let command = serde_json::from_str(json.get()).map_err(|_| {
                    io::Error::other(format!("this version can't parse the command at {index}"))
                })?;
                let apply = AssertUnwindSafe(|| Arc::make_mut(&mut self.state).apply(command));
                let result = catch_unwind(apply).map_err(|_| {
                    io::Error::other(format!("the state machine panicked at entry {index}"))
                })?;
                output.value = Some(Box::new(result));
            }
        }
        self.position.last_log_id = Some(entry.log_id);
        Ok(output)
    }
}

impl<M: StateMachine> Machine<M> {
    pub fn new(replica: Replica<M>) -> Self {
        Self { replica: Arc::new(RwLock::new(replica)), checksum: Arc::default() }
    }

    pub async fn take_snapshot(&self) -> Snapshot<M> {
        let Replica { state, position, .. } = self.replica.read().await.clone();
        Snapshot { meta: position, snapshot: state }
    }

    /// Computes the checksum in the background, so that it doesn't delay later entries.
    fn start_checksum(&self, index: u64, Replica { state, since, .. }: Replica<M>) {
        let latest = self.checksum.clone();
        tokio::task::spawn_blocking(move || {
            let (format, value) = (M::CHECKSUM_FORMAT, fit_into_status(state.checksum()));
            let old = catch_unwind(AssertUnwindSafe(|| state.old_checksums())).unwrap_or_default();
            let old = old.into_iter().filter(|(name, _)| *name != format);
            let previous = old.map(|(name, value)| (name, fit_into_status(value))).collect();
            let mut latest = latest.lock().unwrap();
            if latest.as_ref().is_none_or(|latest| latest.index < index) {
                *latest = Some(Checksum { index, value, format, previous, since });
            }
        });
    }
}

impl<M: StateMachine> RaftSnapshotBuilder<Types> for Machine<M> {
    type SnapshotData = Arc<M>;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot<M>> {
        Ok(self.take_snapshot().await)
    }
}

impl<M: StateMachine> RaftStateMachine<Types> for Machine<M> {
    type SnapshotData = Arc<M>;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembershipOf<Types>)> {
        let position = self.replica.read().await.position.clone();
        Ok((position.last_log_id, position.last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let mut replica = self.replica.write().await;
            if matches!(entry.payload, EntryPayload::Normal(Proposal::Checksum)) {
                self.start_checksum(entry.log_id.index, replica.clone());
            }
            let output = replica.apply(entry)?;
            if let Some(responder) = responder {
                responder.send(output);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, position: &Position, state: Arc<M>) -> io::Result<()> {
        let since = position.last_log_id.map_or(0, |last| last.index);
        *self.replica.write().await = Replica { state, position: position.clone(), since };
        eprintln!("Installed a snapshot at index {since}");
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot<M>>> {
        let snapshot = self.take_snapshot().await;
        Ok(snapshot.meta.last_log_id.is_some().then_some(snapshot))
    }
}

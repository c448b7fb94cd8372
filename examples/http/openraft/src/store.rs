//! The Raft log and the state machine. Both are in memory, so replace them with your own storage.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::{fmt, io, ops::RangeBounds};

use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::type_config::alias::{
    EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf,
};
use openraft::{EntryPayload, LogState, RaftLogReader, RaftSnapshotBuilder, StoredMembership};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use crate::Types;

pub type Values = BTreeMap<String, String>;
pub type Snapshot = SnapshotOf<Types, Values>;
type Entry = EntryOf<Types>;
type LogId = LogIdOf<Types>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Put {
    pub key: String,
    pub value: String,
}

impl fmt::Display for Put {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        write!(formatter, "put {}", self.key)
    }
}

#[derive(Clone, Default)]
pub struct Log(Arc<Mutex<LogData>>);

#[derive(Default)]
struct LogData {
    vote: Option<VoteOf<Types>>,
    purged: Option<LogId>,
    entries: VecDeque<Entry>,
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        let log = self.0.lock().await;
        let is_wanted = |entry: &&Entry| range.contains(&entry.log_id.index);
        Ok(log.entries.iter().filter(is_wanted).cloned().collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(self.0.lock().await.vote.clone())
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let log = self.0.lock().await;
        let last = log.entries.back().map(|entry| &entry.log_id);
        Ok(LogState {
            last_log_id: last.or(log.purged.as_ref()).cloned(),
            last_purged_log_id: log.purged,
        })
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        self.0.lock().await.vote = Some(vote.clone());
        Ok(())
    }

    async fn append<I: IntoIterator<Item = Entry> + Send>(
        &mut self,
        entries: I,
        flushed: IOFlushed<Types>,
    ) -> io::Result<()> {
        self.0.lock().await.entries.extend(entries);
        flushed.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let end = last.map_or(0, |last| last.index + 1);
        let mut log = self.0.lock().await;
        log.entries.retain(|entry| entry.log_id.index < end);
        Ok(())
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        let mut log = self.0.lock().await;
        log.entries.retain(|entry| entry.log_id.index > last.index);
        log.purged = Some(last);
        Ok(())
    }
}

#[derive(Clone, Default)]
pub struct Store(Arc<Mutex<StoreData>>);

#[derive(Default)]
struct StoreData {
    values: Values,
    applied: SnapshotMetaOf<Types>,
    snapshot: Option<Snapshot>,
}

impl StoreData {
    fn save_snapshot(&mut self) -> &Snapshot {
        self.snapshot.insert(Snapshot { meta: self.applied.clone(), snapshot: self.values.clone() })
    }
}

impl Store {
    pub async fn get(&self, key: &str) -> Option<String> {
        self.0.lock().await.values.get(key).cloned()
    }
}

impl RaftSnapshotBuilder<Types> for Store {
    type SnapshotData = Values;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        Ok(self.0.lock().await.save_snapshot().clone())
    }
}

impl RaftStateMachine<Types> for Store {
    type SnapshotData = Values;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembershipOf<Types>)> {
        let applied = self.0.lock().await.applied.clone();
        Ok((applied.last_log_id, applied.last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let mut store = self.0.lock().await;
            store.applied.last_log_id = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(Put { key, value }) => _ = store.values.insert(key, value),
                EntryPayload::Membership(members) => {
                    store.applied.last_membership =
                        StoredMembership::new(Some(entry.log_id), members);
                }
            }
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<Types>,
        values: Values,
    ) -> io::Result<()> {
        let mut store = self.0.lock().await;
        store.values = values;
        store.applied = meta.clone();
        store.save_snapshot();
        eprintln!("Installed a snapshot with {} keys", store.values.len());
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.0.lock().await.snapshot.clone())
    }
}

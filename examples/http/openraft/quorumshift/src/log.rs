//! The Raft log. It's in memory, because a Fargate task's disk doesn't outlive the task either.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::{io, ops::RangeBounds};

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{EntryPayload, LogState, RaftLogReader};

use crate::types::{Entry, LogId, Proposal, Types, Vote};

/// How much of the log to keep. If a rollback comes within this many bytes of writes, the last old
/// member to leave catches up from the log, and doesn't need a snapshot from the faulty version.
const RETAINED_BYTES: usize = 64 << 20;
/// Keeps a batch of large entries from exceeding the transport's timeout.
const BATCH_BYTES: usize = 1 << 20;

#[derive(Clone, Default)]
pub struct Log(Arc<Mutex<Contents>>);

#[derive(Default)]
pub struct Contents {
    pub vote: Option<Vote>,
    pub entries: BTreeMap<u64, Entry>,
    purged: Option<LogId>,
    bytes: usize,
}

impl Log {
    /// Returns an empty log that continues after a snapshot.
    pub fn after(last: LogId, vote: Vote) -> Self {
        let contents = Contents { vote: Some(vote), purged: Some(last), ..Default::default() };
        Self(Arc::new(Mutex::new(contents)))
    }

    pub fn lock(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap()
    }

    /// Returns the last entry that should be purged.
    ///
    /// The first entry always goes, so that every new node joins from a snapshot. Each deployment
    /// then tests the code that the backups depend on, while the old members still have the data.
    pub fn find_surplus(&self) -> Option<LogId> {
        let log = self.lock();
        let mut remaining = log.bytes;
        let surplus = log.entries.iter().take_while(|(index, entry)| {
            let is_surplus = remaining > RETAINED_BYTES || **index == 0;
            remaining -= estimate_size(entry);
            is_surplus
        });
        surplus.last().map(|(_, entry)| entry.log_id)
    }
}

impl Contents {
    fn remove(&mut self, range: impl RangeBounds<u64>) {
        for (_, entry) in self.entries.extract_if(range, |_, _| true) {
            self.bytes -= estimate_size(&entry);
        }
    }
}

fn estimate_size(entry: &Entry) -> usize {
    2 * size_of::<Entry>() // a B-tree that grows at one end is half full
        + match &entry.payload {
            EntryPayload::Normal(Proposal::Command(json)) => json.get().len(),
            _ => 0,
        }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        Ok(self.lock().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for (_, entry) in self.lock().entries.range(start..end) {
            batch.push(entry.clone());
            bytes += estimate_size(entry);
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        Ok(batch)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.lock().vote.clone())
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let log = self.lock();
        let last = log.entries.last_key_value().map(|(_, entry)| entry.log_id);
        Ok(LogState { last_log_id: last.or(log.purged), last_purged_log_id: log.purged })
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.lock().vote = Some(vote.clone());
        Ok(())
    }

    async fn append<I: IntoIterator<Item = Entry> + Send>(
        &mut self,
        entries: I,
        flushed: IOFlushed<Types>,
    ) -> io::Result<()> {
        for entry in entries {
            let mut log = self.lock();
            log.bytes += estimate_size(&entry);
            log.entries.insert(entry.log_id.index, entry);
        }
        flushed.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.lock().remove(last.map_or(0, |last| last.index + 1)..);
        Ok(())
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        let mut log = self.lock();
        log.remove(..=last.index);
        log.purged = Some(last);
        Ok(())
    }
}

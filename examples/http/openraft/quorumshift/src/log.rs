//! The Raft log. Every change is in the `database` before it's visible or acknowledged.

use std::collections::VecDeque;
use std::ops::{Bound, ControlFlow, Range, RangeBounds};
use std::sync::{Arc, Mutex, RwLock};
use std::{fs, io, path::Path};

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{EntryPayload, LogIdOptionExt, LogState, RaftLogReader};

use crate::database::{Change, Database, Record};
use crate::types::{Entry, LogId, Proposal, Types, Vote};

/// Keeps a batch of large entries from exceeding the transport's timeout.
const BATCH_BYTES: u64 = 1 << 20;
const CACHE_BYTES: u64 = 4 << 20;

#[derive(Clone)]
pub struct Log(Arc<Shared>);

struct Shared {
    database: Database,
    /// Locked during every transaction.
    index: Mutex<Index>,
    record: RwLock<Arc<Record>>,
}

/// What the log keeps in memory about its entries.
#[derive(Default)]
struct Index {
    /// The log index of the first slot.
    first: u64,
    slots: VecDeque<Slot>,
    /// The last entries, which replication and the state machine are about to read.
    cache: VecDeque<Entry>,
}

#[derive(Clone, Copy)]
struct Slot {
    term: u64,
    /// A running total of the entries' sizes, before and after this one.
    start: u64,
    end: u64,
}

impl Index {
    fn end(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    fn get(&self, index: u64) -> Option<&Slot> {
        self.slots.get(index.checked_sub(self.first)? as usize)
    }

    fn count_bytes_from(&self, index: u64) -> u64 {
        let ends = self.get(index.max(self.first)).zip(self.slots.back());
        ends.map_or(0, |(first, last)| last.end - first.start)
    }

    fn first_cached(&self) -> u64 {
        self.end() - self.cache.len() as u64
    }

    fn push(&mut self, entry: Entry) {
        let start = self.slots.back().map_or(0, |last| last.end);
        let term = entry.log_id.leader_id.term;
        self.slots.push_back(Slot { term, start, end: start + estimate_size(&entry) });
        self.cache.push_back(entry);
        while self.count_bytes_from(self.first_cached()) > CACHE_BYTES {
            self.cache.pop_front();
        }
    }
}

fn estimate_size(entry: &Entry) -> u64 {
    let command = match &entry.payload {
        EntryPayload::Normal(Proposal::Command(json)) => json.get().len(),
        _ => 0,
    };
    (2 * size_of::<Entry>() + command) as u64
}

impl Log {
    pub fn create(path: &Path, record: &Record) -> io::Result<Self> {
        let database = Database::open(path)?;
        database.commit(&Change { record: Some(record), ..Change::default() })?;
        Self::load(database)
    }

    pub fn open(path: &Path) -> io::Result<Self> {
        Self::load(Database::open(path)?)
    }

    fn load(database: Database) -> io::Result<Self> {
        let record = database.read_record()?.ok_or(io::Error::other("the log has no record"))?;
        let index = Mutex::new(build_index(&database, &record)?);
        Ok(Self(Arc::new(Shared { database, index, record: RwLock::new(Arc::new(record)) })))
    }

    pub fn record(&self) -> Arc<Record> {
        self.0.record.read().unwrap().clone()
    }

    pub fn update(&self, change: impl FnOnce(&mut Record)) -> io::Result<()> {
        let _index = self.0.index.lock().unwrap();
        self.commit(Change::default(), change)
    }

    /// Replaces or adds `entries` and changes the record, all or nothing. Raft must have stopped.
    pub fn rewrite(&self, entries: &[Entry], change: impl FnOnce(&mut Record)) -> io::Result<()> {
        let mut index = self.0.index.lock().unwrap();
        self.commit(Change { insert: entries, ..Change::default() }, change)?;
        *index = build_index(&self.0.database, &self.record())?;
        Ok(())
    }

    /// The caller must have locked the index. Deletes the snapshots that the record no longer lists.
    fn commit(&self, entries: Change, change: impl FnOnce(&mut Record)) -> io::Result<()> {
        let old = self.record();
        let mut new = Record::clone(&old);
        change(&mut new);
        if new == *old && entries.insert.is_empty() && entries.delete.is_none() {
            return Ok(());
        }
        self.0.database.commit(&Change { record: Some(&new), ..entries })?;
        for file in old.list_snapshots().filter_map(|stored| stored.file.as_ref()) {
            if !new.has_file(file) {
                _ = fs::remove_file(file); // otherwise, it goes with the member's folder
            }
        }
        *self.0.record.write().unwrap() = Arc::new(new);
        Ok(())
    }

    pub fn add(&self, entries: Vec<Entry>) -> io::Result<()> {
        let mut index = self.0.index.lock().unwrap();
        if !entries.iter().zip(index.end()..).all(|(entry, next)| entry.log_id.index == next) {
            return Err(io::Error::other("the entries would leave a gap in the log"));
        }
        self.0.database.commit(&Change { insert: &entries, ..Change::default() })?;
        entries.into_iter().for_each(|entry| index.push(entry));
        Ok(())
    }

    pub fn delete_from(&self, start: u64) -> io::Result<()> {
        let mut index = self.0.index.lock().unwrap();
        self.0.database.commit(&Change { delete: Some(start..u64::MAX), ..Change::default() })?;
        let kept = start.saturating_sub(index.first);
        index.slots.truncate(kept as usize);
        index.cache.retain(|entry| entry.log_id.index < start);
        Ok(())
    }

    /// `last` is beyond the log's end when a snapshot from the leader replaces the whole log.
    pub fn delete_through(&self, last: LogId) -> io::Result<()> {
        let mut index = self.0.index.lock().unwrap();
        let first = last.index + 1;
        if first <= index.first {
            return Ok(());
        }
        let change = Change { delete: Some(0..first), ..Change::default() };
        self.commit(change, |record| record.purged = Some(last))?;
        let count = first.min(index.end()) - index.first;
        index.slots.drain(..count as usize);
        index.cache.retain(|entry| entry.log_id.index >= first);
        index.first = first;
        Ok(())
    }

    /// Returns the entries in `range` that exist, but stops once it has `max_bytes`.
    pub fn read(&self, range: Range<u64>, max_bytes: u64) -> io::Result<Vec<Entry>> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        let mut collect = |entry: Entry| {
            bytes += estimate_size(&entry);
            batch.push(entry);
            if bytes < max_bytes { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        let index = self.0.index.lock().unwrap();
        if let Some(offset) = range.start.checked_sub(index.first_cached()) {
            let count = range.end.saturating_sub(range.start) as usize;
            _ = index.cache.iter().skip(offset as usize).take(count).cloned().try_for_each(collect);
        } else if !range.is_empty() {
            drop(index);
            self.0.database.scan(range, &mut collect)?;
        }
        Ok(batch)
    }

    /// Visits every entry in `range`, with little of the log in memory at a time.
    pub fn visit<B>(
        &self,
        mut range: Range<u64>,
        mut visit: impl FnMut(&Entry) -> ControlFlow<B>,
    ) -> io::Result<ControlFlow<B>> {
        while !range.is_empty() {
            let batch = self.read(range.clone(), BATCH_BYTES)?;
            if batch.first().map(|entry| entry.log_id.index) != Some(range.start) {
                return Err(io::Error::other(format!("the log lacks entry {}", range.start)));
            }
            range.start += batch.len() as u64;
            if let ControlFlow::Break(reason) = batch.iter().try_for_each(&mut visit) {
                return Ok(ControlFlow::Break(reason));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    pub fn find_id(&self, index: u64) -> Option<LogId> {
        let term = self.0.index.lock().unwrap().get(index)?.term;
        Some(LogId::new_term_index(term, index))
    }

    pub fn last_id(&self) -> Option<LogId> {
        let index = self.0.index.lock().unwrap();
        let last = index.slots.back().map(|slot| LogId::new_term_index(slot.term, index.end() - 1));
        last.or(self.record().purged)
    }

    pub fn count_bytes_from(&self, index: u64) -> u64 {
        self.0.index.lock().unwrap().count_bytes_from(index)
    }

    /// Returns the index of the first entry among the last `bytes` of the log.
    pub fn find_start_of_last(&self, bytes: u64) -> u64 {
        let index = self.0.index.lock().unwrap();
        let end = index.slots.back().map_or(0, |last| last.end);
        index.first + index.slots.partition_point(|slot| end - slot.start > bytes) as u64
    }
}

fn build_index(database: &Database, record: &Record) -> io::Result<Index> {
    let mut index = Index { first: record.purged.next_index(), ..Index::default() };
    database.scan(0..u64::MAX, |entry| {
        index.push(entry);
        ControlFlow::Continue(())
    })?;
    Ok(index)
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(end) => end + 1,
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        self.read(start..end, u64::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start..end, BATCH_BYTES)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.record().vote.clone())
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        Ok(LogState { last_log_id: self.last_id(), last_purged_log_id: self.record().purged })
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.update(|record| record.vote = Some(vote.clone()))
    }

    async fn append<I: IntoIterator<Item = Entry> + Send>(
        &mut self,
        entries: I,
        flushed: IOFlushed<Types>,
    ) -> io::Result<()> {
        self.add(entries.into_iter().collect())?;
        flushed.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.delete_from(last.next_index())
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        self.delete_through(last)
    }
}

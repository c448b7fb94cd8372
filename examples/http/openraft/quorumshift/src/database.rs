//! The redb database that holds a member's log and its record, so that one transaction can change
//! both.
//!
//! Commits aren't synced to the disk. A completed `write` is in the kernel's cache, which SIGKILL
//! doesn't touch, and a task doesn't outlive its kernel. redb's own `Durability::None` wouldn't do,
//! because it keeps commits in the process's memory.

use std::fs::File;
use std::io;
use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};

use redb::backends::FileBackend;
use redb::{BackendError, ReadableDatabase, ReadableTable, StorageBackend, TableDefinition};
use serde::{Deserialize, Serialize};

use crate::checksums::Checksums;
use crate::types::{Entry, Hold, Incarnation, LogId, Position, Vote};

/// Each entry's payload as JSON, by its index and term.
const ENTRIES: TableDefinition<(u64, u64), &[u8]> = TableDefinition::new("entries");
const RECORD: TableDefinition<(), &[u8]> = TableDefinition::new("record");
const CACHE_BYTES: usize = 4 << 20;

/// Everything that a member must remember, apart from its entries.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Record {
    pub id: String,
    /// Set by a bootstrap request, or by the first Raft message for this member's ID.
    pub incarnation: Option<Incarnation>,
    pub is_founder: bool,
    /// Whether another member of this incarnation has restarted alone.
    pub is_replaced: bool,
    pub hold: Option<Hold>,
    /// The highest committed index at which the cluster is known not to list this member.
    pub unlisted_at: Option<u64>,
    pub vote: Option<Vote>,
    pub purged: Option<LogId>,
    /// The newest snapshot. The default one is the empty state.
    pub snapshot: Stored,
    /// The snapshot before it. The log reaches back to this one, in case the newest is faulty.
    pub fallback: Option<Stored>,
    pub deaths: Option<Deaths>,
}

/// A snapshot on the disk.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Stored {
    pub file: Option<PathBuf>,
    /// How much of the file `StateMachine::save` wrote.
    pub bytes: u64,
    pub position: Position,
    /// Of the state that was in memory, unless computing them panicked.
    pub checksums: Option<Checksums>,
    /// The index of the last snapshot that came from another member, or 0.
    pub since: u64,
}

/// How many servers in a row have died while they applied one entry.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Deaths {
    pub index: u64,
    pub count: u32,
}

impl Record {
    pub fn list_snapshots(&self) -> impl Iterator<Item = &Stored> {
        [&self.snapshot].into_iter().chain(&self.fallback)
    }

    pub fn has_file(&self, path: &Path) -> bool {
        self.list_snapshots().any(|stored| stored.file.as_deref() == Some(path))
    }
}

/// One transaction. The deletion comes first.
#[derive(Default)]
pub struct Change<'a> {
    pub delete: Option<Range<u64>>,
    pub insert: &'a [Entry],
    pub record: Option<&'a Record>,
}

pub struct Database(redb::Database);

impl Database {
    pub fn open(path: &Path) -> io::Result<Self> {
        let file =
            File::options().read(true).write(true).create(true).truncate(false).open(path)?;
        run(|| {
            let backend = Unsynced(FileBackend::new(file));
            let database =
                redb::Builder::new().set_cache_size(CACHE_BYTES).create_with_backend(backend)?;
            let transaction = database.begin_write()?;
            transaction.open_table(ENTRIES)?;
            transaction.open_table(RECORD)?;
            transaction.commit()?;
            Ok(Self(database))
        })
    }

    pub fn commit(&self, change: &Change) -> io::Result<()> {
        run(|| {
            let transaction = self.0.begin_write()?;
            if let Some(record) = change.record {
                transaction.open_table(RECORD)?.insert((), &*serde_json::to_vec(record)?)?;
            }
            let mut table = transaction.open_table(ENTRIES)?;
            if let Some(Range { start, end }) = change.delete {
                table.retain_in((start, 0)..(end, 0), |_, _| false)?;
            }
            for Entry { log_id, payload } in change.insert {
                let key = (log_id.index, log_id.leader_id.term);
                table.insert(key, &*serde_json::to_vec(payload)?)?;
            }
            drop(table);
            Ok(transaction.commit()?)
        })
    }

    pub fn read_record(&self) -> io::Result<Option<Record>> {
        run(|| {
            let table = self.0.begin_read()?.open_table(RECORD)?;
            Ok(table.get(())?.map(|json| serde_json::from_slice(json.value())).transpose()?)
        })
    }

    pub fn scan(
        &self,
        Range { start, end }: Range<u64>,
        mut visit: impl FnMut(Entry) -> ControlFlow<()>,
    ) -> io::Result<()> {
        run(|| {
            let table = self.0.begin_read()?.open_table(ENTRIES)?;
            for row in table.range((start, 0)..(end, 0))? {
                let (key, json) = row?;
                let (index, term) = key.value();
                let payload = serde_json::from_slice(json.value())?;
                if visit(Entry { log_id: LogId::new_term_index(term, index), payload }).is_break() {
                    break;
                }
            }
            Ok(())
        })
    }
}

fn run<T>(work: impl FnOnce() -> Result<T, crate::Error>) -> io::Result<T> {
    work().map_err(io::Error::other)
}

#[derive(Debug)]
struct Unsynced(FileBackend);

impl StorageBackend for Unsynced {
    fn len(&self) -> Result<u64, BackendError> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.0.write(offset, data)
    }
}

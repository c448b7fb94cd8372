//! Records how far the state machine has come, and which command it's applying.
//!
//! The file has three numbers, which are overwritten in place. That's much cheaper than a transaction,
//! and SIGKILL can't split a write within one page.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::{fs::File, io, os::unix::fs::FileExt, path::Path};

use crate::database::Deaths;

/// A server can be killed at any moment, so one death doesn't show that the command is at fault.
const FATAL_DEATHS: u32 = 2;
const COMMITTED: u64 = 0;
const APPLYING: u64 = 8;
const EXECUTED: u64 = 16;

/// The file, and a copy of its number at `EXECUTED`.
pub struct Progress(File, AtomicU64);

impl Progress {
    pub fn open(path: &Path) -> io::Result<Self> {
        let file =
            File::options().read(true).write(true).create(true).truncate(false).open(path)?;
        file.set_len(24)?;
        let progress = Self(file, AtomicU64::default());
        progress.1.store(progress.read(EXECUTED)?, SeqCst);
        Ok(progress)
    }

    /// Returns the last command that any server applied without failing.
    pub fn last_executed(&self) -> Option<u64> {
        self.1.load(SeqCst).checked_sub(1)
    }

    pub fn mark_executed(&self, index: u64) -> io::Result<()> {
        let is_new = self.1.fetch_max(index + 1, SeqCst) <= index;
        if is_new { self.0.write_all_at(&(index + 1).to_le_bytes(), EXECUTED) } else { Ok(()) }
    }

    /// Returns how many entries are known to be committed, counting from index 0.
    pub fn count_committed(&self) -> io::Result<u64> {
        self.read(COMMITTED)
    }

    pub fn mark_committed(&self, index: u64) -> io::Result<()> {
        self.0.write_all_at(&(index + 1).to_le_bytes(), COMMITTED)
    }

    /// Leaves the entry's index in the file if the process dies during `apply`.
    pub fn track<T>(&self, index: u64, apply: impl FnOnce() -> T) -> io::Result<T> {
        self.0.write_all_at(&(index + 1).to_le_bytes(), APPLYING)?;
        let output = apply();
        self.forget_death()?;
        Ok(output)
    }

    /// Adds the previous server's death to the `earlier` ones.
    pub fn count_deaths(&self, earlier: Option<Deaths>) -> io::Result<Option<Deaths>> {
        let Some(index) = self.read(APPLYING)?.checked_sub(1) else {
            return Ok(earlier.filter(Deaths::is_fatal));
        };
        let earlier = earlier.filter(|deaths| deaths.index == index);
        Ok(Some(Deaths { index, count: earlier.map_or(1, |deaths| deaths.count + 1) }))
    }

    pub fn forget_death(&self) -> io::Result<()> {
        self.0.write_all_at(&[0; 8], APPLYING)
    }

    fn read(&self, offset: u64) -> io::Result<u64> {
        let mut bytes = [0; 8];
        self.0.read_exact_at(&mut bytes, offset)?;
        Ok(u64::from_le_bytes(bytes))
    }
}

impl Deaths {
    pub fn is_fatal(&self) -> bool {
        self.count >= FATAL_DEATHS
    }
}

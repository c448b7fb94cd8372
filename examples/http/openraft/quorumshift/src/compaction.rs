//! Saves snapshots to the disk, and purges the entries that they make unnecessary.

use std::time::{Duration, Instant};
use std::{fs, io, ops::ControlFlow};

use openraft::LogIdOptionExt;

use crate::checksums::Checksums;
use crate::database::Stored;
use crate::machine::{Machine, advance};
use crate::member::Member;
use crate::{Error, StateMachine, snapshots};

/// These limit how much a restart has to replay.
const SNAPSHOT_BYTES: u64 = 32 << 20;
const SNAPSHOT_ENTRIES: u64 = 30_000;
/// How much of the log to keep. If a rollback comes within this many bytes of writes, the last old
/// member to leave catches up from the log, and doesn't need a snapshot from the faulty version.
const RETAINED_BYTES: u64 = 64 << 20;
/// Purging less isn't worth a transaction.
const PURGE_BYTES: u64 = 1 << 20;
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// What the state has applied since its last snapshot.
pub struct Backlog {
    pub bytes: u64,
    pub entries: u64,
}

impl Backlog {
    /// A large state is saved only when the log has outgrown it, or when the node has `rested`.
    pub fn needs_snapshot(&self, snapshot_bytes: u64, has_rested: bool) -> bool {
        (self.bytes >= SNAPSHOT_BYTES || self.entries >= SNAPSHOT_ENTRIES)
            && (self.bytes >= snapshot_bytes || has_rested)
    }
}

/// Decides when to save a snapshot.
#[derive(Default)]
pub struct Schedule {
    rests_until: Option<Instant>,
    retries_at: Option<Instant>,
}

impl Schedule {
    pub async fn save_if_due<M: StateMachine>(&mut self, machine: &Machine<M>) {
        let (start, newest) = (Instant::now(), machine.log.record().snapshot.clone());
        let first = newest.position.last_log_id.next_index();
        let contents = machine.contents.read().await;
        let Some(replica) = &contents.replica else { return };
        let end = replica.position.last_log_id.next_index();
        drop(contents);
        let unapplied = machine.log.count_bytes_from(end);
        let bytes = machine.log.count_bytes_from(first).saturating_sub(unapplied);
        let backlog = Backlog { bytes, entries: end.saturating_sub(first) };
        let has_rested = self.rests_until <= Some(start);
        if self.retries_at > Some(start) || !backlog.needs_snapshot(newest.bytes, has_rested) {
            return;
        }
        if let Err(error) = save(machine).await {
            eprintln!("Cannot save a snapshot, so the log will keep growing: {error}");
            self.retries_at = Some(Instant::now() + RETRY_DELAY);
        }
        self.rests_until = Some(Instant::now() + 10 * start.elapsed());
    }
}

pub async fn save<M: StateMachine>(machine: &Machine<M>) -> io::Result<()> {
    let Some(replica) = machine.replica().await else { return Ok(()) };
    let (path, position) = (machine.folder.name_snapshot(), replica.position);
    let outcome = async {
        let checksums = Checksums::compute(&replica.state).await.ok();
        let bytes = snapshots::save(replica.state, &path).await?;
        let file = Some(path.clone());
        let new = Stored { file, bytes, position, checksums, since: replica.since };
        // A reload may be reading the files, and the leader may have sent a later snapshot.
        let _contents = machine.contents.read().await;
        let condition = machine.condition();
        machine.log.update(|record| {
            let is_newer = new.position.last_log_id > record.snapshot.position.last_log_id;
            if is_newer && condition.is_loaded && !condition.is_closed {
                record.fallback = Some(std::mem::replace(&mut record.snapshot, new));
            }
        })
    };
    let outcome = outcome.await;
    if !machine.log.record().has_file(&path) {
        _ = fs::remove_file(&path); // it may not have been created
    }
    outcome
}

/// Purges what neither a restart nor a rollback needs.
///
/// The first entry always goes, so that every new node joins from a snapshot. Each deployment then
/// tests the code that the backups depend on, while the old members still have the data.
pub async fn purge<M: StateMachine>(member: &Member<M>) -> Result<(), Error> {
    let log = &member.log;
    if member.metrics().last_applied.is_none() || !member.machine.condition().is_loaded {
        return Ok(());
    }
    if log.record().purged.is_none() {
        cover_first_entry(&member.machine)?;
    }
    let record = log.record();
    let oldest = record.fallback.as_ref().unwrap_or(&record.snapshot);
    let covered = oldest.position.last_log_id.next_index();
    let first_kept = log.find_start_of_last(RETAINED_BYTES).min(covered).max(1);
    let surplus = log.count_bytes_from(0).saturating_sub(log.count_bytes_from(first_kept));
    let is_due = record.purged.is_none() || surplus >= PURGE_BYTES;
    let Some(last) = log.find_id(first_kept - 1).filter(|_| is_due) else { return Ok(()) };
    // openraft purges only the entries that it has seen a snapshot for.
    member.raft.trigger().snapshot().await?;
    let wait = member.raft.wait(Some(Duration::from_millis(200)));
    wait.metrics(|metrics| metrics.snapshot >= Some(last), "a snapshot").await?;
    Ok(member.raft.trigger().purge_log(last.index).await?)
}

/// The first entry is only a member list, so the empty state is a snapshot of it.
fn cover_first_entry<M: StateMachine>(machine: &Machine<M>) -> io::Result<()> {
    let mut empty = Stored::default();
    _ = machine.log.visit(0..1, |entry| {
        advance(&mut empty.position, entry);
        ControlFlow::<()>::Continue(())
    })?;
    machine.log.update(|record| {
        let oldest = record.fallback.as_mut().unwrap_or(&mut record.snapshot);
        if oldest.position.last_log_id.is_none() {
            *oldest = empty;
        }
    })
}

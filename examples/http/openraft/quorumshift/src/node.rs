//! The state of the server, which outlives its Raft members.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, RwLock};
use std::time::{Duration, Instant};
use std::{fs, io};

use openraft::LogIdOptionExt;
use tokio::time::sleep;

use crate::capacity::{self, Capacity, Reading};
use crate::checksums::Checksums;
use crate::discovery::Directory;
use crate::folder::Folder;
use crate::http::{Problem, retry_later};
use crate::link::Link;
use crate::member::Member;
use crate::settings::Settings;
use crate::types::{Stuck, generate_id};
use crate::{Error, StateMachine, memory};

/// How much the memory must have changed before another attempt to release some is worthwhile.
const TRIM_BYTES: u64 = 1 << 20;

pub struct Node<M: StateMachine> {
    pub link: &'static Link,
    pub settings: &'static Settings,
    pub folder: Folder,
    /// Identifies the task. It's also the ID of the first member.
    pub id: String,
    pub directory: Directory,
    pub capacity: Capacity,
    /// Locked by every request that may initialize or replace the member.
    pub lifecycle: tokio::sync::Mutex<()>,
    pub is_restoring: AtomicBool,
    /// Locked during a restore test.
    pub testing: tokio::sync::Mutex<()>,
    /// The clients' requests, streams and WebSockets that are in progress.
    pub connections: AtomicUsize,
    /// Whether some nodes may not know that this one has restarted alone.
    pub has_stale_peers: AtomicBool,
    memory_after_trim: AtomicU64,
    member: RwLock<Arc<Member<M>>>,
}

impl<M: StateMachine> Node<M> {
    /// After a crash, the member starts without its state, so that the node can respond meanwhile.
    pub async fn start(link: &'static Link) -> Result<Self, Error> {
        let (settings, folder) = (&link.briefing.settings, Folder::open(&link.briefing.folder)?);
        folder.sweep()?;
        let identity = folder.identity();
        let member = match identity.member {
            Some(files) => Member::reopen(settings, files).await?,
            None => Member::start_empty(settings, &folder, identity.id.clone()).await?,
        };
        folder.update(|identity| identity.member = Some(member.machine.folder.clone()))?;
        member.set_stuck(link.briefing.crashes.is_loop().then_some(Stuck::CrashLoop));
        Ok(Self {
            link,
            settings,
            folder,
            id: identity.id,
            directory: Directory::default(),
            capacity: Capacity::new(settings.memory_limit),
            lifecycle: tokio::sync::Mutex::default(),
            is_restoring: AtomicBool::default(),
            testing: tokio::sync::Mutex::default(),
            connections: AtomicUsize::default(),
            has_stale_peers: AtomicBool::default(),
            memory_after_trim: AtomicU64::default(),
            member: RwLock::new(Arc::new(member)),
        })
    }

    pub fn member(&self) -> Arc<Member<M>> {
        self.member.read().unwrap().clone()
    }

    /// One rename decides which member the next server finds. The caller must hold `lifecycle`.
    pub async fn replace_member(
        &self,
        member: Member<M>,
        restored: Option<Checksums>,
    ) -> io::Result<()> {
        let files = member.machine.folder.clone();
        self.folder.update(|identity| {
            identity.member = Some(files.clone());
            identity.restored = restored.or(identity.restored.take());
        })?;
        let old = std::mem::replace(&mut *self.member.write().unwrap(), Arc::new(member));
        old.close().await;
        if old.machine.folder != files {
            _ = fs::remove_dir_all(&old.machine.folder.0); // otherwise, the next server does
        }
        Ok(())
    }

    /// Replaces the member with an empty one, and frees its memory for the state that comes next.
    /// The caller must hold `lifecycle`.
    pub async fn discard_data(&self) -> io::Result<()> {
        let old = self.member();
        let empty = Member::start_empty(self.settings, &self.folder, generate_id()).await?;
        self.replace_member(empty, None).await?;
        let Some(state) = old.machine.unload().await else { return Ok(()) };
        // A checksum releases the state soon, but a download can take long.
        let deadline = Instant::now() + Duration::from_secs(2);
        while Arc::strong_count(&state) > 1 && Instant::now() < deadline {
            sleep(Duration::from_millis(10)).await;
        }
        memory::free(state).await;
        Ok(())
    }

    pub fn has_data(&self) -> bool {
        self.is_restoring.load(SeqCst) || self.member().has_data()
    }

    /// Unlike `has_data`, this includes the state that a removed member keeps for a rollback.
    pub fn holds_state(&self) -> bool {
        self.has_data() || self.member().metrics().last_applied.is_some()
    }

    /// Whether this task has never seen a cluster.
    pub fn is_fresh(&self) -> bool {
        let member = self.member();
        member.id == self.id && member.incarnation().is_none() && !self.has_data()
    }

    /// Finds out whether the node has room for more writes.
    pub fn measure(&self) {
        let mut memory = memory::measure_usage();
        if self.capacity.is_near_limit(memory)
            && memory.abs_diff(self.memory_after_trim.load(SeqCst)) > TRIM_BYTES
        {
            memory::trim();
            memory = memory::measure_usage();
            self.memory_after_trim.store(memory, SeqCst);
        }
        let member = self.member();
        let snapshot = &member.log.record().snapshot;
        let backlog = member.log.count_bytes_from(snapshot.position.last_log_id.next_index());
        self.capacity.update(Reading {
            memory,
            has_copy: member.machine.has_old_states()
                || member.is_installing.load(SeqCst)
                || self.testing.try_lock().is_err(),
            free_disk: capacity::measure_free_disk(&self.folder.path),
            next_snapshot: snapshot.bytes + backlog,
        });
    }
}

/// axum drops a handler when its client disconnects. This lets the work finish regardless.
pub async fn run_to_completion<T: Send + 'static>(
    work: impl Future<Output = Result<T, Problem>> + Send + 'static,
) -> Result<T, Problem> {
    tokio::spawn(work).await.map_err(retry_later)?
}

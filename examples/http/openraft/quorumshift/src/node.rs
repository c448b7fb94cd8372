//! The state of the process, which outlives its Raft members.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, RwLock};
use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::checksums::Checksums;
use crate::discovery::Directory;
use crate::http::{Problem, retry_later};
use crate::member::Member;
use crate::settings::Settings;
use crate::{StateMachine, memory};

pub struct Node<M: StateMachine> {
    pub settings: Settings,
    /// Identifies the process. It's also the ID of the first member.
    pub id: String,
    pub directory: Directory,
    /// Locked by every request that may initialize or replace the member.
    pub lifecycle: tokio::sync::Mutex<()>,
    pub is_restoring: AtomicBool,
    /// The checksums of the state that the last `/restore` loaded.
    pub restored: Mutex<Option<Checksums>>,
    /// Locked during a restore test.
    pub testing: tokio::sync::Mutex<()>,
    member: RwLock<Arc<Member<M>>>,
}

impl<M: StateMachine> Node<M> {
    pub async fn start(settings: Settings) -> Result<Self, Problem> {
        let member = Member::start_empty(&settings).await?;
        Ok(Self {
            settings,
            id: member.id.clone(),
            directory: Directory::default(),
            lifecycle: tokio::sync::Mutex::default(),
            is_restoring: AtomicBool::default(),
            restored: Mutex::default(),
            testing: tokio::sync::Mutex::default(),
            member: RwLock::new(Arc::new(member)),
        })
    }

    pub fn member(&self) -> Arc<Member<M>> {
        self.member.read().unwrap().clone()
    }

    /// The caller must hold `lifecycle`.
    pub async fn replace_member(&self, member: Member<M>) {
        let old = std::mem::replace(&mut *self.member.write().unwrap(), Arc::new(member));
        old.stop().await;
    }

    /// Replaces the member with an empty one, and frees its memory for the state that comes next.
    /// The caller must hold `lifecycle`.
    pub async fn discard_data(&self) -> Result<(), Problem> {
        let state = self.member().machine.take_snapshot().await.snapshot;
        self.replace_member(Member::start_empty(&self.settings).await?).await;
        // openraft's tasks release the state soon after the shutdown, but a download can take long.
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

    /// Whether this process has never seen a cluster.
    pub fn is_fresh(&self) -> bool {
        let member = self.member();
        member.id == self.id && member.incarnation.get().is_none() && !self.has_data()
    }
}

/// axum drops a handler when its client disconnects. This lets the work finish regardless.
pub async fn run_to_completion<T: Send + 'static>(
    work: impl Future<Output = Result<T, Problem>> + Send + 'static,
) -> Result<T, Problem> {
    tokio::spawn(work).await.map_err(retry_later)?
}

//! Adapts a [`StateMachine`] to openraft.
//!
//! Raft's position and the state are separate. The state stays behind while it's *halted* before a
//! command that it can't apply, and is missing until `reload` has built it from the disk. Raft
//! carries on in both cases, so that a deployment can still replace the member.
//!
//! The state is copied on write, so a snapshot for another node is only another reference to it,
//! and is serialized while it's being sent.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, Weak};

use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{SnapshotOf, StoredMembershipOf};
use openraft::{EntryPayload, LogIdOptionExt, RaftSnapshotBuilder, StoredMembership};
use serde::Serialize;
use tokio::sync::RwLock;

use crate::StateMachine;
use crate::checksums::{Checksums, fit_into_status};
use crate::database::{Deaths, Stored};
use crate::folder::MemberFolder;
use crate::log::Log;
use crate::progress::Progress;
use crate::snapshots::Spooled;
use crate::types::{Entry, LogId, Output, Position, Proposal, Types};

pub type Snapshot<M> = SnapshotOf<Types, Image<M>>;

pub enum Image<M> {
    Live(Arc<M>),
    /// The state isn't in memory, so this snapshot can't be sent.
    Unloaded,
    /// The leader's snapshot, with the checksums of the state that it loaded as.
    Received(Arc<M>, Spooled, Option<Checksums>),
}

#[derive(Clone, Default)]
pub struct Replica<M> {
    pub state: Arc<M>,
    pub position: Position,
    /// The index of the last snapshot that came from another member, or 0.
    pub since: u64,
}

pub enum Failure {
    Unparsable,
    /// The state may be half changed.
    Panicked,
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

pub struct Contents<M> {
    /// The last entry that Raft has passed to the machine.
    pub position: Position,
    pub replica: Option<Replica<M>>,
}

/// Changes only while `contents` is locked for writing, but can be read without waiting for that.
#[derive(Clone, Copy, Default)]
pub struct Condition {
    pub is_loaded: bool,
    /// The index of the command that the state can't get past.
    pub halted: Option<u64>,
    /// The index of the last member list that added or removed a voter.
    pub voters_changed: Option<u64>,
    /// The member is being replaced, so the machine must not touch its files any more.
    pub is_closed: bool,
    /// Whether this server has applied a new command, apart from replaying the log.
    pub has_progressed: bool,
}

pub struct Machine<M> {
    pub log: Log,
    pub folder: MemberFolder,
    pub progress: Progress,
    pub contents: RwLock<Contents<M>>,
    pub condition: Mutex<Condition>,
    pub checksum: Mutex<Option<Checksum>>,
    /// The earlier versions of the state that a snapshot or a checksum may still be reading.
    old_states: Mutex<Vec<Weak<M>>>,
}

pub fn advance(position: &mut Position, entry: &Entry) {
    position.last_log_id = Some(entry.log_id);
    if let EntryPayload::Membership(members) = &entry.payload {
        position.last_membership = StoredMembership::new(Some(entry.log_id), members.clone());
    }
}

fn changes_voters(position: &Position, entry: &Entry) -> bool {
    matches!(&entry.payload, EntryPayload::Membership(members)
        if !members.voter_ids().eq(position.last_membership.voter_ids()))
}

impl<M: StateMachine> Replica<M> {
    /// Skipping a command that fails would make this copy differ from the others.
    pub fn apply(
        &mut self,
        entry: &Entry,
        progress: &Progress,
    ) -> io::Result<Result<Output, Failure>> {
        let mut output = Output::default();
        if let EntryPayload::Normal(Proposal::Command(json)) = &entry.payload {
            let apply = AssertUnwindSafe(|| {
                // serde's message can quote the command, which must stay out of logs and alerts.
                let command = serde_json::from_str(json.get()).map_err(|_| Failure::Unparsable)?;
                Ok(Arc::make_mut(&mut self.state).apply(command))
            });
            let outcome = progress.track(entry.log_id.index, || catch_unwind(apply))?;
            match outcome.unwrap_or(Err(Failure::Panicked)) {
                Ok(value) => output.value = Some(Box::new(value)),
                Err(failure) => return Ok(Err(failure)),
            }
            progress.mark_executed(entry.log_id.index)?;
        }
        advance(&mut self.position, entry);
        Ok(Ok(output))
    }
}

impl<M: StateMachine> Machine<M> {
    /// Returns a machine at the last entry that's known to be committed, without its state.
    pub fn open(log: Log, folder: MemberFolder) -> io::Result<Self> {
        let progress = Progress::open(&folder.0.join("progress"))?;
        let deaths = progress.count_deaths(log.record().deaths)?;
        progress.forget_death()?;
        log.update(|record| record.deaths = deaths)?;
        let halted = deaths.filter(Deaths::is_fatal).map(|deaths| deaths.index);
        if let Some(index) = halted {
            report_halt(index, "the server died twice while it applied that command");
        }
        let (mut position, mut voters_changed) = (log.record().snapshot.position.clone(), None);
        _ = log.visit(position.last_log_id.next_index()..progress.count_committed()?, |entry| {
            if changes_voters(&position, entry) {
                voters_changed = Some(entry.log_id.index);
            }
            advance(&mut position, entry);
            ControlFlow::<()>::Continue(())
        })?;
        Ok(Self {
            log,
            folder,
            progress,
            contents: RwLock::new(Contents { position, replica: None }),
            condition: Mutex::new(Condition { halted, voters_changed, ..Condition::default() }),
            checksum: Mutex::default(),
            old_states: Mutex::default(),
        })
    }

    pub fn condition(&self) -> Condition {
        *self.condition.lock().unwrap()
    }

    /// Whether this member has never applied the halting entry, and knows of no voter that has come
    /// or gone since. One that has left may have run another release, and acknowledged the command.
    pub fn is_halt_unacknowledged(&self) -> bool {
        let condition = self.condition();
        self.progress.last_executed().max(condition.voters_changed) < condition.halted
    }

    pub async fn replica(&self) -> Option<Replica<M>> {
        self.contents.read().await.replica.clone()
    }

    /// Replaces the state in memory, and returns the previous one.
    pub fn swap(&self, contents: &mut Contents<M>, replica: Option<Replica<M>>) -> Option<Arc<M>> {
        self.condition.lock().unwrap().is_loaded = replica.is_some();
        std::mem::replace(&mut contents.replica, replica).map(|old| old.state)
    }

    pub async fn unload(&self) -> Option<Arc<M>> {
        self.swap(&mut *self.contents.write().await, None)
    }

    /// openraft's worker can outlive a shutdown. This makes sure that it changes nothing.
    pub async fn close(&self) {
        let _contents = self.contents.write().await;
        self.condition.lock().unwrap().is_closed = true;
    }

    pub fn halt(&self, index: u64, failure: &Failure) {
        self.condition.lock().unwrap().halted = Some(index);
        match failure {
            Failure::Unparsable => report_halt(index, "this release can't parse that command"),
            Failure::Panicked => report_halt(index, "that command panicked"),
        }
    }

    pub fn has_old_states(&self) -> bool {
        let mut old_states = self.old_states.lock().unwrap();
        old_states.retain(|state| state.strong_count() > 0);
        !old_states.is_empty()
    }

    fn require_open(&self) -> io::Result<Condition> {
        let condition = self.condition();
        if condition.is_closed { Err(io::Error::other("it was replaced")) } else { Ok(condition) }
    }

    /// The output of a command has no value if the command wasn't applied.
    pub async fn accept(self: &Arc<Self>, entry: &Entry) -> io::Result<Output> {
        let contents = &mut *self.contents.write().await;
        let (condition, index) = (self.require_open()?, entry.log_id.index);
        self.progress.mark_committed(index)?;
        if changes_voters(&contents.position, entry) {
            self.condition.lock().unwrap().voters_changed = Some(index);
        }
        advance(&mut contents.position, entry);
        let Some(replica) = contents.replica.as_mut().filter(|_| condition.halted.is_none()) else {
            return Ok(Output::default());
        };
        match entry.payload {
            EntryPayload::Normal(Proposal::Checksum) => self.start_checksum(index, replica.clone()),
            EntryPayload::Normal(_) if Arc::strong_count(&replica.state) > 1 => {
                self.old_states.lock().unwrap().push(Arc::downgrade(&replica.state));
            }
            _ => {}
        }
        let output = replica.apply(entry, &self.progress)?.unwrap_or_else(|failure| {
            self.halt(index, &failure);
            if matches!(failure, Failure::Panicked) {
                let damaged = self.swap(contents, None);
                tokio::task::spawn_blocking(|| drop(damaged));
            }
            Output::default()
        });
        self.condition.lock().unwrap().has_progressed |= output.value.is_some();
        Ok(output)
    }

    /// Computes the checksum in the background, so that it doesn't delay later entries.
    fn start_checksum(self: &Arc<Self>, index: u64, Replica { state, since, .. }: Replica<M>) {
        let machine = self.clone();
        tokio::task::spawn_blocking(move || {
            let (format, value) = (M::CHECKSUM_FORMAT, fit_into_status(state.checksum()));
            let old = catch_unwind(AssertUnwindSafe(|| state.old_checksums())).unwrap_or_default();
            let old = old.into_iter().filter(|(name, _)| *name != format);
            let previous = old.map(|(name, value)| (name, fit_into_status(value))).collect();
            let mut latest = machine.checksum.lock().unwrap();
            if latest.as_ref().is_none_or(|latest| latest.index < index) {
                *latest = Some(Checksum { index, value, format, previous, since });
            }
        });
    }

    async fn take_snapshot(&self) -> Snapshot<M> {
        match self.replica().await {
            Some(replica) => {
                Snapshot { meta: replica.position, snapshot: Image::Live(replica.state) }
            }
            None => {
                let meta = self.log.record().snapshot.position.clone();
                Snapshot { meta, snapshot: Image::Unloaded }
            }
        }
    }
}

fn report_halt(index: u64, reason: &str) {
    eprintln!(
        "The state machine has halted before entry {index}, because {reason}. Deploy a release \
         that can apply it, or run `quorumshift recover` to leave it out."
    );
}

/// What openraft holds of a machine.
pub struct Handle<M>(pub Arc<Machine<M>>);

/// A snapshot's position. openraft never uses the data of a snapshot that it has had built.
pub struct Builder<M>(Position, std::marker::PhantomData<M>);

impl<M: StateMachine> RaftSnapshotBuilder<Types> for Builder<M> {
    type SnapshotData = Image<M>;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot<M>> {
        Ok(Snapshot { meta: self.0.clone(), snapshot: Image::Unloaded })
    }
}

impl<M: StateMachine> RaftStateMachine<Types> for Handle<M> {
    type SnapshotData = Image<M>;
    type SnapshotBuilder = Builder<M>;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembershipOf<Types>)> {
        let position = self.0.contents.read().await.position.clone();
        Ok((position.last_log_id, position.last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let output = self.0.accept(&entry).await?;
            if let Some(responder) = responder {
                responder.send(output);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder<M> {
        Builder(self.0.take_snapshot().await.meta, std::marker::PhantomData)
    }

    /// openraft purges the log only afterwards, and repeats that if the server dies in between.
    async fn install_snapshot(&mut self, position: &Position, image: Image<M>) -> io::Result<()> {
        let Image::Received(state, file, checksums) = image else {
            return Err(io::Error::other("only a snapshot from the leader can be installed"));
        };
        let machine = &self.0;
        let contents = &mut *machine.contents.write().await;
        machine.require_open()?;
        let since = position.last_log_id.map_or(0, |last| last.index);
        let file = file.keep(&machine.folder)?;
        machine.log.update(|record| {
            record.snapshot = Stored { position: position.clone(), checksums, since, ..file };
            (record.fallback, record.deaths) = (None, None);
        })?;
        contents.position = position.clone();
        let old =
            machine.swap(contents, Some(Replica { state, position: position.clone(), since }));
        machine.condition.lock().unwrap().halted = None;
        if let Some(old) = old {
            machine.old_states.lock().unwrap().push(Arc::downgrade(&old));
            tokio::task::spawn_blocking(|| drop(old));
        }
        eprintln!("Installed a snapshot at index {since}");
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot<M>>> {
        let snapshot = self.0.take_snapshot().await;
        Ok(snapshot.meta.last_log_id.is_some().then_some(snapshot))
    }
}

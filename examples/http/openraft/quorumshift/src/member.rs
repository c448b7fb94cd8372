//! One Raft member: its ID, log and state, and what it knows about its cluster.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::{io, net::IpAddr, time::Duration};

use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::{Config, Instant, Raft, SnapshotPolicy};

use crate::StateMachine;
use crate::database::Record;
use crate::folder::{Folder, MemberFolder};
use crate::install::Admission;
use crate::log::Log;
use crate::machine::{Handle, Machine};
use crate::peers::Standing;
use crate::reload::reload;
use crate::settings::Settings;
use crate::transport::Network;
use crate::types::{Incarnation, Metrics, Stuck, Types};

const ELECTION_TIMEOUT_MS: u64 = 2000;
const LOG: &str = "log.redb";

pub struct Member<M: StateMachine> {
    pub id: String,
    pub raft: Raft<Types, Handle<M>>,
    pub log: Log,
    pub machine: Arc<Machine<M>>,
    /// Every write and membership change holds this for reading, so that a pause can wait for them.
    pub gate: tokio::sync::RwLock<()>,
    /// Locked while a state is being built, from the leader's snapshot or from the disk.
    pub loading: tokio::sync::Mutex<()>,
    /// Whether a snapshot from the leader is arriving.
    pub is_installing: AtomicBool,
    pub admission: Mutex<Arc<Admission>>,
    /// Until this is set, the member neither sends nor accepts Raft messages. See `resume`.
    has_resumed: AtomicBool,
    is_retired: AtomicBool,
    stuck: Mutex<Option<Stuck>>,
    /// The term in which this member was handed the leadership, and the voters at that time.
    handed_leadership: Mutex<(u64, BTreeSet<String>)>,
}

impl<M: StateMachine> Member<M> {
    /// Starts a member that waits to be bootstrapped or admitted. It has no log and has forgotten
    /// any vote, so its ID must be new.
    pub async fn start_empty(settings: &Settings, folder: &Folder, id: String) -> io::Result<Self> {
        let record = Record { id, ..Record::default() };
        let member = Self::create(settings, folder.create_member()?, &record).await?;
        reload(&member.machine, None).await?;
        member.resume().await;
        Ok(member)
    }

    pub async fn create(
        settings: &Settings,
        files: MemberFolder,
        record: &Record,
    ) -> io::Result<Self> {
        Self::start(settings, Log::create(&files.0.join(LOG), record)?, files).await
    }

    /// Starts the member that an earlier server left behind.
    pub async fn reopen(settings: &Settings, files: MemberFolder) -> io::Result<Self> {
        let log = Log::open(&files.0.join(LOG))?;
        files.sweep(|path| log.record().has_file(path))?;
        Self::start(settings, log, files).await
    }

    /// The member has no state yet, and is silent until it's resumed.
    pub async fn start(settings: &Settings, log: Log, files: MemberFolder) -> io::Result<Self> {
        let config = Config {
            heartbeat_interval: 250,
            election_timeout_min: ELECTION_TIMEOUT_MS / 2,
            election_timeout_max: ELECTION_TIMEOUT_MS,
            // openraft limits the log by its number of entries. `compaction` also counts bytes.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            // Without pre-vote, a removed voter would keep raising its term, and depose the leader
            // when a rollback admits it again.
            enable_pre_vote: Some(true),
            enable_elect: false,
            enable_leader_restore: Some(false),
            ..Default::default()
        };
        let (id, machine) = (log.record().id.clone(), Arc::new(Machine::open(log.clone(), files)?));
        let network = Network::new(settings.peer_port, log.clone());
        let handle = Handle(machine.clone());
        let raft = Raft::new(id.clone(), Arc::new(config), network, log.clone(), handle);
        let raft = raft.await.map_err(io::Error::other)?;
        // The metrics are blank until openraft's task has run, as if the member had no data.
        let last = log.last_id().map(|last| last.index);
        let wait = raft.wait(None);
        wait.metrics(|now| now.last_log_index >= last, "its log")
            .await
            .map_err(io::Error::other)?;
        eprintln!("Started member {id} on {}", settings.address);
        Ok(Self {
            id,
            raft,
            log,
            machine,
            gate: tokio::sync::RwLock::default(),
            loading: tokio::sync::Mutex::default(),
            is_installing: AtomicBool::default(),
            admission: Mutex::default(),
            has_resumed: AtomicBool::default(),
            is_retired: AtomicBool::default(),
            stuck: Mutex::default(),
            handed_leadership: Mutex::default(),
        })
    }

    /// Builds the state from the disk, unless it's in memory. The caller must hold `loading`.
    pub async fn load(&self) -> io::Result<()> {
        if self.machine.condition().is_loaded {
            return Ok(());
        }
        reload(&self.machine, None).await.inspect_err(|error| {
            eprintln!("Cannot load this node's own snapshot: {error}");
            self.set_stuck(Some(Stuck::BadSnapshot));
        })
    }

    /// Starts to take part in Raft.
    pub async fn resume(&self) {
        if self.machine.folder.is_retired() {
            _ = self.retire().await; // the supervisor did that while this server was starting
            return;
        }
        self.has_resumed.store(true, SeqCst);
        self.raft.runtime_config().elect(true);
        if self.is_only_voter(&self.metrics()) {
            _ = self.raft.trigger().elect(false).await; // it fails if Raft has stopped
        }
    }

    /// Stops replicating. The log and the state stay readable.
    pub async fn stop(&self) {
        _ = self.raft.shutdown().await; // it never fails
    }

    /// Stops replicating, and leaves the files to another member.
    pub async fn close(&self) {
        self.stop().await;
        self.machine.close().await;
    }

    pub async fn retire(&self) -> io::Result<()> {
        self.machine.folder.mark_retired()?;
        self.is_retired.store(true, SeqCst);
        self.close().await;
        eprintln!("Member {} has retired from its cluster", self.id);
        Ok(())
    }

    pub fn incarnation(&self) -> Option<Incarnation> {
        self.log.record().incarnation.clone()
    }

    /// Joins `incarnation`, unless the member has one. Returns whether it's now the member's.
    pub fn adopt(&self, incarnation: &Incarnation) -> io::Result<bool> {
        if self.log.record().incarnation.is_none() {
            self.machine.folder.mark_joined()?;
            self.log.update(|record| _ = record.incarnation.get_or_insert(incarnation.clone()))?;
        }
        Ok(self.log.record().incarnation.as_ref() == Some(incarnation))
    }

    pub fn standing(&self) -> Standing {
        if self.log.record().is_replaced {
            Standing::Replaced
        } else if self.is_paused() || self.is_retired() {
            Standing::Withdrawn
        } else if self.has_resumed.load(SeqCst) {
            Standing::Running
        } else {
            Standing::Waiting
        }
    }

    pub fn is_retired(&self) -> bool {
        self.is_retired.load(SeqCst)
    }

    pub fn stuck(&self) -> Option<Stuck> {
        self.stuck.lock().unwrap().filter(|_| !self.is_retired())
    }

    pub fn set_stuck(&self, reason: Option<Stuck>) {
        *self.stuck.lock().unwrap() = reason;
    }

    /// Whether the member is still loading its state after a crash.
    pub fn is_starting(&self) -> bool {
        !self.has_resumed.load(SeqCst) && !self.machine.condition().is_loaded
    }

    pub fn note_handed_leadership(&self) {
        let metrics = self.metrics();
        *self.handed_leadership.lock().unwrap() = (metrics.current_term + 1, list_voters(&metrics));
    }

    /// Whether this member was handed its leadership although that voter was there. A rollback
    /// does that even to a halted member, which then must not hand it back.
    pub fn was_preferred_to(&self, voter: &String) -> bool {
        let (term, voters) = &*self.handed_leadership.lock().unwrap();
        *term == self.metrics().current_term && voters.contains(voter)
    }

    pub fn list_other_voters(&self) -> Vec<(String, IpAddr)> {
        let members = self.metrics().membership_config;
        let others = members.voter_ids().filter(|id| *id != self.id);
        others.filter_map(|id| Some((id.clone(), members.get_node(&id)?.address))).collect()
    }

    /// Returns the address of the live leader. Every request asks, so this copies no metrics.
    pub fn locate_leader(&self) -> Option<IpAddr> {
        let receiver = self.raft.metrics();
        let metrics = receiver.borrow_watched();
        Some(metrics.membership_config.get_node(self.find_live_leader(&metrics)?)?.address)
    }

    pub fn leads(&self) -> bool {
        self.is_leader(&self.raft.metrics().borrow_watched())
    }

    pub fn metrics(&self) -> Metrics {
        self.raft.metrics().borrow_watched().clone()
    }

    pub fn admission(&self) -> Arc<Admission> {
        self.admission.lock().unwrap().clone()
    }

    /// Returns the term of the entry at `last_log_index`, unless the log has just changed.
    pub fn find_last_term(&self, metrics: &Metrics) -> Option<u64> {
        let index = metrics.last_log_index?;
        let stored = self.log.find_id(index);
        let known = [stored, metrics.last_applied, metrics.snapshot, metrics.purged];
        let last = known.into_iter().flatten().find(|entry| entry.index == index)?;
        Some(last.leader_id.term)
    }

    pub fn is_paused(&self) -> bool {
        self.log.record().hold.as_ref().is_some_and(|hold| hold.paused)
    }

    /// A removed member keeps its log and state, in case a rollback admits it again. It stops
    /// counting as removed when it receives a later member list that includes it.
    pub fn is_removed(&self, metrics: &Metrics) -> bool {
        let lists = [&metrics.membership_config, &metrics.committed_membership_config];
        let is_listed = lists.iter().any(|list| list.get_node(&self.id).is_some());
        let index = metrics.membership_config.log_id().map(|entry| entry.index);
        let unlisted_at = self.log.record().unlisted_at;
        let was_told = unlisted_at.is_some() && index <= unlisted_at;
        was_told || self.is_retired() || (index.is_some() && !is_listed)
    }

    /// Whether this member has a member list, and hasn't been removed from it.
    pub fn has_joined(&self, metrics: &Metrics) -> bool {
        metrics.membership_config.log_id().is_some() && !self.is_removed(metrics)
    }

    /// Whether this member has joined, and is taking part in Raft.
    pub fn is_active(&self, metrics: &Metrics) -> bool {
        self.standing() == Standing::Running
            && self.has_joined(metrics)
            && metrics.running_state.is_ok()
    }

    pub fn has_data(&self) -> bool {
        let metrics = self.metrics();
        let is_joining = self.log.record().is_founder && !self.is_removed(&metrics);
        self.has_joined(&metrics) || is_joining || self.is_installing.load(SeqCst)
    }

    /// `current_leader` alone isn't enough: it keeps its value after the quorum or leader is lost.
    pub fn find_live_leader<'a>(&self, metrics: &'a Metrics) -> Option<&'a String> {
        let leader = metrics.current_leader.as_ref().filter(|_| self.is_active(metrics))?;
        let contact = match metrics.state.is_leader() {
            true if self.is_only_voter(metrics) => return Some(leader),
            true => metrics.last_quorum_acked?,
            false => metrics.last_leader_contact?,
        };
        (contact.elapsed() < Duration::from_millis(ELECTION_TIMEOUT_MS)).then_some(leader)
    }

    pub fn is_leader(&self, metrics: &Metrics) -> bool {
        self.find_live_leader(metrics) == Some(&self.id)
    }

    pub fn is_only_voter(&self, metrics: &Metrics) -> bool {
        metrics.membership_config.voter_ids().eq([self.id.clone()])
    }
}

pub fn list_voters(metrics: &Metrics) -> BTreeSet<String> {
    metrics.membership_config.voter_ids().collect()
}

/// This crate changes one voter at a time, which openraft does without a joint configuration.
pub fn is_committed(metrics: &Metrics) -> bool {
    let config = &metrics.membership_config;
    *config.log_id() <= metrics.last_applied && config.get_joint_config().len() == 1
}

/// Returns the error that stopped the member, unless it was stopped deliberately.
pub fn describe_failure(metrics: &Metrics) -> Option<String> {
    let error = metrics.running_state.as_ref().err().filter(|error| **error != Fatal::Stopped)?;
    Some(format!(
        "Raft has stopped on this node: {error}. Its data is still in memory, so take a snapshot \
         before you stop the task, unless another node is healthy."
    ))
}

//! One Raft member: its ID, log and state, and what it knows about its cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::{Config, Instant, Membership, Raft, SnapshotPolicy, StoredMembership};
use serde::{Deserialize, Serialize};

use crate::http::{Problem, retry_later};
use crate::install::Admission;
use crate::log::Log;
use crate::machine::{Machine, Replica};
use crate::settings::Settings;
use crate::transport::Network;
use crate::types::{Incarnation, Location, LogId, Metrics, Types, Vote, generate_id};
use crate::{Error, StateMachine};

const ELECTION_TIMEOUT_MS: u64 = 2000;

#[derive(Clone, Serialize, Deserialize)]
pub struct Hold {
    pub note: String,
    pub paused: bool,
}

pub struct Member<M: StateMachine> {
    pub id: String,
    pub raft: Raft<Types, Machine<M>>,
    pub log: Log,
    pub machine: Machine<M>,
    /// Set by a bootstrap request, or by the first Raft message for this member's ID.
    pub incarnation: Arc<OnceLock<Incarnation>>,
    pub is_founder: AtomicBool,
    pub hold: Mutex<Option<Hold>>,
    /// The highest committed index at which the cluster is known not to list this member.
    pub unlisted_at: Mutex<Option<u64>>,
    /// Every write and membership change holds this for reading, so that a pause can wait for them.
    pub gate: tokio::sync::RwLock<()>,
    /// Locked while a snapshot from the leader is arriving.
    pub installing: tokio::sync::Mutex<()>,
    pub admission: Mutex<Arc<Admission>>,
}

impl<M: StateMachine> Member<M> {
    /// Starts a member that waits to be bootstrapped or admitted. It has no log and has forgotten
    /// any vote, so it needs a new ID.
    pub async fn start_empty(settings: &Settings) -> Result<Self, Problem> {
        Self::start(settings, generate_id(), OnceLock::new(), Log::default(), Replica::default())
            .await
    }

    /// Starts the only member of an incarnation, in a term after `last_term`.
    pub async fn start_alone(
        settings: &Settings,
        id: String,
        incarnation: Incarnation,
        mut replica: Replica<M>,
        last_term: u64,
    ) -> Result<Self, Problem> {
        // openraft can't force a new member list. Instead, this makes up the storage of a leader
        // that has applied one and purged its log.
        let index = replica.position.last_log_id.map_or(0, |last| last.index) + 1;
        let last = LogId::new_term_index(last_term + 1, index);
        let nodes = [(id.clone(), Location { address: settings.address })];
        let members = Membership::new(vec![[id.clone()].into()], BTreeMap::from(nodes));
        let members = members.map_err(retry_later)?;
        replica.position.last_log_id = Some(last);
        replica.position.last_membership = StoredMembership::new(Some(last), members);
        let log = Log::after(last, Vote::new_committed(last_term + 1, id.clone()));
        Self::start(settings, id, incarnation.into(), log, replica).await
    }

    async fn start(
        settings: &Settings,
        id: String,
        incarnation: OnceLock<Incarnation>,
        log: Log,
        replica: Replica<M>,
    ) -> Result<Self, Problem> {
        let config = Config {
            heartbeat_interval: 250,
            election_timeout_min: ELECTION_TIMEOUT_MS / 2,
            election_timeout_max: ELECTION_TIMEOUT_MS,
            // openraft limits the log by its number of entries. `upkeep` limits it by size instead.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            // Without pre-vote, a removed voter would keep raising its term, and depose the leader
            // when a rollback admits it again.
            enable_pre_vote: Some(true),
            ..Default::default()
        };
        let (incarnation, machine) = (Arc::new(incarnation), Machine::new(replica));
        let network = Network::new(settings.peer_port, incarnation.clone());
        let raft = Raft::new(id.clone(), Arc::new(config), network, log.clone(), machine.clone());
        let raft = raft.await.map_err(retry_later)?;
        eprintln!("Started member {id} on {}", settings.address);
        Ok(Self {
            id,
            raft,
            log,
            machine,
            incarnation,
            is_founder: AtomicBool::default(),
            hold: Mutex::default(),
            unlisted_at: Mutex::default(),
            gate: tokio::sync::RwLock::default(),
            installing: tokio::sync::Mutex::default(),
            admission: Mutex::default(),
        })
    }

    /// Stops replicating. The log and the state stay readable.
    pub async fn stop(&self) {
        _ = self.raft.shutdown().await; // it never fails
    }

    /// openraft purges only the entries that its last snapshot covers, so this takes one first.
    pub async fn compact_log(&self) -> Result<(), Error> {
        let Some(surplus) = self.log.find_surplus() else { return Ok(()) };
        self.raft.trigger().snapshot().await?;
        let wait = self.raft.wait(Some(Duration::from_millis(200)));
        wait.metrics(|metrics| metrics.snapshot >= Some(surplus), "a snapshot").await?;
        Ok(self.raft.trigger().purge_log(surplus.index).await?)
    }

    pub fn metrics(&self) -> Metrics {
        self.raft.metrics().borrow_watched().clone()
    }

    pub fn admission(&self) -> Arc<Admission> {
        self.admission.lock().unwrap().clone()
    }

    pub fn is_installing(&self) -> bool {
        self.installing.try_lock().is_err()
    }

    /// Returns the term of the entry at `last_log_index`, unless the log has just changed.
    pub fn find_last_term(&self, metrics: &Metrics) -> Option<u64> {
        let index = metrics.last_log_index?;
        let stored = self.log.lock().entries.get(&index).map(|entry| entry.log_id);
        let known = [stored, metrics.last_applied, metrics.snapshot, metrics.purged];
        let last = known.into_iter().flatten().find(|entry| entry.index == index)?;
        Some(last.leader_id.term)
    }

    pub fn is_paused(&self) -> bool {
        self.hold.lock().unwrap().as_ref().is_some_and(|hold| hold.paused)
    }

    /// A removed member keeps its log and state, in case a rollback admits it again. It stops
    /// counting as removed when it receives a later member list that includes it.
    pub fn is_removed(&self, metrics: &Metrics) -> bool {
        let lists = [&metrics.membership_config, &metrics.committed_membership_config];
        let is_listed = lists.iter().any(|list| list.get_node(&self.id).is_some());
        let index = metrics.membership_config.log_id().map(|entry| entry.index);
        let unlisted_at = *self.unlisted_at.lock().unwrap();
        let was_told = unlisted_at.is_some() && index <= unlisted_at;
        was_told || (index.is_some() && !is_listed)
    }

    /// Whether this member has a member list, and hasn't been removed from it.
    pub fn has_joined(&self, metrics: &Metrics) -> bool {
        metrics.membership_config.log_id().is_some() && !self.is_removed(metrics)
    }

    /// Whether this member has joined, and is neither paused nor stopped by an error.
    pub fn is_active(&self, metrics: &Metrics) -> bool {
        self.has_joined(metrics) && metrics.running_state.is_ok() && !self.is_paused()
    }

    pub fn has_data(&self) -> bool {
        let metrics = self.metrics();
        let is_joining = self.is_founder.load(SeqCst) && !self.is_removed(&metrics);
        self.has_joined(&metrics) || is_joining || self.is_installing()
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

//! The types that openraft is generic over. Commands are kept as JSON, so that these types don't
//! depend on the state machine.

use std::{any::Any, fmt, net::IpAddr, sync::Arc};

use openraft::type_config::alias;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

openraft::declare_raft_types!(
    pub Types:
        D = Proposal,
        R = Output,
        NodeId = String,
        Node = Location,
        // With the default type, each bootstrapped node's first log entry has a different ID. The
        // followers would discard theirs, and have no member list until the leader's arrived.
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, String>,
);

pub type Entry = alias::EntryOf<Types>;
pub type LogId = alias::LogIdOf<Types>;
pub type Metrics = openraft::RaftMetrics<Types>;
/// The last entry that a state includes, and the member list at that entry.
pub type Position = alias::SnapshotMetaOf<Types>;
pub type Vote = alias::VoteOf<Types>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Proposal {
    Command(Arc<RawValue>),
    Checksum,
}

impl fmt::Display for Proposal {
    /// openraft logs this, so it leaves out the command's data.
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str(match self {
            Self::Command(_) => "command",
            Self::Checksum => "checksum",
        })
    }
}

/// The result of a command. openraft requires it to be serializable, but it never leaves the leader.
#[derive(Default, Serialize, Deserialize)]
pub struct Output {
    #[serde(skip)]
    pub value: Option<Box<dyn Any + Send + Sync>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Location {
    pub address: IpAddr,
}

/// Identifies one history of a cluster. Members exchange Raft messages only within an incarnation.
///
/// `/restart-alone` keeps the cluster's ID, but its log may then conflict with those of the other
/// survivors, so it starts a new incarnation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incarnation {
    pub cluster: String,
    /// The random ID of each `/restart-alone` so far. A count wouldn't distinguish two survivors
    /// that were both restarted.
    pub restarts: Vec<String>,
}

impl Incarnation {
    pub fn first(cluster: String) -> Self {
        Self { cluster, restarts: Vec::new() }
    }

    pub fn next(mut self) -> Self {
        self.restarts.push(generate_id());
        self
    }

    pub fn supersedes(&self, other: &Self) -> bool {
        self != other && self.cluster == other.cluster && self.restarts.starts_with(&other.restarts)
    }
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Hold {
    pub note: String,
    pub paused: bool,
}

/// Why a node can't use the data on its disk.
#[derive(Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Stuck {
    CrashLoop,
    BadSnapshot,
}

pub fn generate_id() -> String {
    uuid::Uuid::new_v4().simple().to_string()
}

//! Runs your state machine on openraft, as a service that quorumshift can deploy, back up and
//! recover. Copy this crate unchanged, implement [`StateMachine`], take a [`Cluster`] in your axum
//! handlers, and pass them to [`Server::serve`].
//!
//! A task is a *node*. Its first process is the *supervisor*, which restarts the *server* after a
//! crash. The server keeps its log in the node's `folder`. It runs one Raft *member* at a time, and
//! replaces that member when it restarts alone, restores a snapshot or joins another cluster.
//!
//! | Port | Who calls it | Modules |
//! | --- | --- | --- |
//! | Service | The load balancer | `forward`, `body`, and your handlers |
//! | Raft | quorumshift | `status`, `membership`, `data`, `restore_test` |
//! | Bootstrap | quorumshift | `bootstrap`, `recovery` |
//! | Peer | The other nodes | `transport`, `install`, `peers`, `forward` |
//!
//! | Subject | Modules |
//! | --- | --- |
//! | Restarting a server | `supervisor`, `link`, `standby`, `resume` |
//! | The disk | `folder`, `database`, `log`, `progress`, `compaction`, `reload` |
//! | Applying commands, and refusing them | `machine`, `cluster`, `capacity` |
//!
//! No port has authentication or TLS. The service's security groups decide who can reach them.

mod body;
mod bootstrap;
mod capacity;
mod checksums;
mod cluster;
mod compaction;
mod data;
mod database;
mod discovery;
mod folder;
mod forward;
mod http;
mod install;
mod link;
mod listeners;
mod log;
mod machine;
mod member;
mod membership;
mod memory;
mod node;
mod peers;
mod progress;
mod recovery;
mod reload;
mod restore_test;
mod resume;
mod server;
mod settings;
mod snapshots;
mod standby;
mod status;
mod supervisor;
mod transport;
mod types;
mod upkeep;

use std::io::{self, Read, Write};

use serde::{Serialize, de::DeserializeOwned};

pub use capacity::Shortage;
pub use cluster::{Cluster, Unavailable};
pub use server::Server;
pub use status::{Peer, Role, Status};
pub use supervisor::supervise;

pub type Error = Box<dyn std::error::Error + Send + Sync>;

/// The data that every member replicates. `Default` is the state of a new cluster.
///
/// A write clones the state if a snapshot or a checksum is still reading it. The clone must not see
/// later changes, so don't use interior mutability. Keep a large state in persistent collections,
/// whose clones share memory.
pub trait StateMachine: Clone + Default + Send + Sync + 'static {
    /// A change to the state. It's replicated as JSON, and two versions of your service apply it
    /// during a deployment. A member that can't parse a command halts, and applies nothing after it.
    type Command: Serialize + DeserializeOwned + Send;
    /// What [`Cluster::write`] returns.
    type Output: Send + Sync + 'static;

    /// Change this when a release computes [`checksum`](Self::checksum) differently, and keep the
    /// previous computation in [`old_checksums`](Self::old_checksums).
    const CHECKSUM_FORMAT: &str = "1";

    /// Must have the same result on every member, so don't use clocks or random numbers. A
    /// restart applies commands again, so change nothing but the state. A panic halts the member.
    fn apply(&mut self, command: Self::Command) -> Self::Output;

    /// Writes a snapshot, on a background thread.
    fn save(&self, writer: &mut impl Write) -> io::Result<()>;

    /// Reads what `save` wrote, in this release or any other whose backups you keep.
    fn load(reader: &mut impl Read) -> io::Result<Self>;

    /// Returns a text that's equal for equal states. It runs with every snapshot, on a background
    /// thread. Don't share code with `save`, or it can't reveal a snapshot that leaves something out.
    fn checksum(&self) -> String;

    /// Returns earlier values of `CHECKSUM_FORMAT`, each with the checksum in that format. Without
    /// a format in common, nothing can show that this release has kept the previous one's data.
    fn old_checksums(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }
}

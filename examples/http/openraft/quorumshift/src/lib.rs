//! Runs your state machine on openraft, as a service that quorumshift can deploy, back up and
//! recover. Copy this crate unchanged, implement [`StateMachine`], take a [`Cluster`] in your axum
//! handlers, and pass them to [`Server::serve`].
//!
//! A process is a *node*. It runs one Raft *member* at a time, and replaces that member when it
//! restarts alone, restores a snapshot or joins another cluster.
//!
//! | Port | Who calls it | Modules |
//! | --- | --- | --- |
//! | Service | The load balancer | `forward`, and your handlers |
//! | Raft | quorumshift | `membership`, `data`, `restore_test` |
//! | Bootstrap | quorumshift | `bootstrap`, `recovery` |
//! | Peer | The other nodes | `transport`, `install`, `peers`, `forward` |
//!
//! No port has authentication or TLS. The service's security groups decide who can reach them.

mod bootstrap;
mod checksums;
mod cluster;
mod data;
mod discovery;
mod forward;
mod http;
mod install;
mod log;
mod machine;
mod member;
mod membership;
mod memory;
mod node;
mod peers;
mod recovery;
mod restore_test;
mod server;
mod settings;
mod snapshots;
mod transport;
mod types;
mod upkeep;

use std::io::{self, Read, Write};

use serde::{Serialize, de::DeserializeOwned};

pub use cluster::{Cluster, Unavailable};
pub use server::Server;

pub type Error = Box<dyn std::error::Error + Send + Sync>;

/// The data that every member replicates. `Default` is the state of a new cluster.
///
/// A write clones the state if a snapshot or a checksum is still reading it. The clone must not see
/// later changes, so don't use interior mutability. Keep a large state in persistent collections,
/// whose clones share memory.
pub trait StateMachine: Clone + Default + Send + Sync + 'static {
    /// A change to the state. It's replicated as JSON, and two versions of your service apply it
    /// during a deployment. A member that can't parse a command stops replicating.
    type Command: Serialize + DeserializeOwned + Send;
    /// What [`Cluster::write`] returns.
    type Output: Send + Sync + 'static;

    /// Change this when a release computes [`checksum`](Self::checksum) differently, and keep the
    /// previous computation in [`old_checksums`](Self::old_checksums).
    const CHECKSUM_FORMAT: &str = "1";

    /// Must have the same result on every member, so don't use clocks or random numbers.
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

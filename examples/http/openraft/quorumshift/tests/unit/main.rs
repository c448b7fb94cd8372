//! Unit tests of the crate's private modules. They're outside `src`, so that a team's copy of the
//! crate doesn't include them.

#![allow(dead_code, reason = "the tests compile the modules without the server that uses them")]

mod decisions;
mod halting;
mod limits;
mod storage;
mod support;

use quorumshift::{Error, StateMachine};

/// Each module is compiled at the path that it has in the crate.
#[path = "../../src"]
mod source {
    pub mod body;
    pub mod bootstrap;
    pub mod capacity;
    pub mod checksums;
    pub mod cluster;
    pub mod compaction;
    pub mod database;
    pub mod discovery;
    pub mod folder;
    pub mod http;
    pub mod install;
    pub mod link;
    pub mod listeners;
    pub mod log;
    pub mod machine;
    pub mod member;
    pub mod memory;
    pub mod node;
    pub mod peers;
    pub mod progress;
    pub mod recovery;
    pub mod reload;
    pub mod resume;
    pub mod settings;
    pub mod snapshots;
    pub mod standby;
    pub mod status;
    pub mod transport;
    pub mod types;
}
use source::*;

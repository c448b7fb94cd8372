//! Keeps requests and data from exhausting the task's memory or disk.

use std::sync::{Arc, Mutex};
use std::{fmt, path::Path};

use serde::Serialize;
use tokio::sync::Semaphore;

/// Two states must fit, because a write during a snapshot may clone the state, and a member loads
/// the leader's snapshot beside its own.
const FULL_PERCENT: u64 = 45;
/// A node that's full stays so until it's below this, so that its status doesn't flicker.
const RELIEVED_PERCENT: u64 = 40;
/// The limit including such temporary copies.
pub const PEAK_PERCENT: u64 = 85;
/// A command is copied several times on its way from the request to the state.
const COMMANDS_PER_MEMORY: u64 = 32;
const MAX_COMMAND_BYTES: u64 = 64 << 20;
/// How much a node may write before it measures again.
const UNMEASURED_BYTES: u64 = 1 << 20;

/// What a node has run out of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Shortage {
    Memory,
    Disk,
}

impl fmt::Display for Shortage {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str(match self {
            Self::Memory => "memory",
            Self::Disk => "disk space",
        })
    }
}

#[derive(Clone, Copy)]
pub struct Reading {
    pub memory: u64,
    /// Whether `memory` includes a second state that will soon be gone.
    pub has_copy: bool,
    pub free_disk: u64,
    /// The most that the next snapshot can take: the last one, and the log since then.
    pub next_snapshot: u64,
}

pub struct Capacity {
    memory_limit: u64,
    pub max_command: u32,
    /// Larger than a command, as JSON and Base64 make it.
    pub max_body: u64,
    /// The bytes of the commands that are being replicated.
    pub commands: Semaphore,
    /// The bytes of the request bodies that the node and its handlers may be holding.
    pub bodies: Arc<Semaphore>,
    gauge: Mutex<Gauge>,
}

#[derive(Default)]
struct Gauge {
    /// The memory at the last reading without a copy, and what has been written since.
    estimate: u64,
    unmeasured: u64,
    shortage: Option<Shortage>,
}

impl Capacity {
    pub fn new(memory_limit: Option<u64>) -> Self {
        let memory_limit = memory_limit.unwrap_or(u64::MAX);
        let max_command = MAX_COMMAND_BYTES.min(memory_limit / COMMANDS_PER_MEMORY) as u32;
        Self {
            memory_limit,
            max_command,
            max_body: 2 * u64::from(max_command),
            commands: Semaphore::new(max_command as usize),
            bodies: Arc::new(Semaphore::new(2 * max_command as usize)),
            gauge: Mutex::default(),
        }
    }

    pub fn shortage(&self) -> Option<Shortage> {
        self.gauge.lock().unwrap().shortage
    }

    pub fn exceeds(&self, percent: u64, bytes: u64) -> bool {
        bytes > self.memory_limit / 100 * percent
    }

    pub fn is_near_limit(&self, bytes: u64) -> bool {
        self.exceeds(RELIEVED_PERCENT, bytes)
    }

    /// Returns whether it's time for another reading.
    pub fn count_write(&self, bytes: u64) -> bool {
        let mut gauge = self.gauge.lock().unwrap();
        gauge.estimate += bytes;
        gauge.unmeasured += bytes;
        gauge.unmeasured >= UNMEASURED_BYTES
    }

    pub fn update(&self, reading: Reading) {
        let mut gauge = self.gauge.lock().unwrap();
        gauge.unmeasured = 0;
        gauge.estimate =
            if reading.has_copy { gauge.estimate.min(reading.memory) } else { reading.memory };
        let was_full = gauge.shortage == Some(Shortage::Memory);
        let percent = if was_full { RELIEVED_PERCENT } else { FULL_PERCENT };
        // The log needs room for the commands in flight, which redb rounds up to a power of two.
        let needed_disk = reading.next_snapshot + 4 * u64::from(self.max_command);
        let shortage = if self.exceeds(percent, gauge.estimate)
            || self.exceeds(PEAK_PERCENT, reading.memory)
        {
            Some(Shortage::Memory)
        } else {
            (reading.free_disk < needed_disk).then_some(Shortage::Disk)
        };
        match shortage {
            _ if shortage == gauge.shortage => {}
            Some(kind) => {
                eprintln!("This node is short of {kind}, and refuses writes as the leader")
            }
            None => eprintln!("This node has room for writes again"),
        }
        gauge.shortage = shortage;
    }
}

/// A disk that can't be measured counts as full.
pub fn measure_free_disk(folder: &Path) -> u64 {
    rustix::fs::statvfs(folder).map_or(0, |disk| disk.f_bavail.saturating_mul(disk.f_frsize))
}

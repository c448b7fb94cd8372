//! The server's connection to its supervisor.

use std::io::{self, Write};
use std::os::fd::{FromRawFd, OwnedFd, RawFd};
use std::os::unix::{net::UnixStream, process::parent_id};
use std::sync::LazyLock;
use std::{env, path::PathBuf, process, thread, time::Duration};

use rustix::io::{FdFlags, fcntl_setfd};
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::listeners::{Listeners, Port};
use crate::settings::Settings;

/// Holds a `Briefing` as JSON, and so tells the program that it's the server.
pub const VARIABLE: &str = "QUORUMSHIFT_SUPERVISOR";
const CRASHES_IN_A_LOOP: u32 = 3;
const MAX_DELAY: Duration = Duration::from_secs(30);

#[derive(Serialize, Deserialize)]
pub struct Briefing {
    pub settings: Settings,
    pub folder: PathBuf,
    pub crashes: Crashes,
    pub supervisor: u32,
    pub socket: RawFd,
    pub listeners: Vec<(Port, RawFd)>,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Crashes {
    pub total: u32,
    /// Since a server last ran stably.
    pub in_a_row: u32,
}

impl Crashes {
    pub fn is_loop(self) -> bool {
        self.in_a_row >= CRASHES_IN_A_LOOP
    }

    /// How long the server waits before it loads the data, so that `recover` can reach it.
    pub fn delay(self) -> Duration {
        let Some(beyond) = self.in_a_row.checked_sub(CRASHES_IN_A_LOOP) else {
            return Duration::ZERO;
        };
        MAX_DELAY.min(Duration::from_secs(2 << beyond.min(4)))
    }
}

/// What a server tells its supervisor, as a line of JSON.
#[derive(Serialize, Deserialize)]
pub enum Notice {
    Serving {
        health_path: String,
    },
    Stable,
    /// The exit that follows is deliberate, and ends the task.
    Leaving,
}

pub struct Link {
    pub briefing: Briefing,
    pub listeners: Listeners,
    socket: UnixStream,
}

impl Link {
    /// Returns `None` in the program's first process.
    pub fn connect() -> Option<&'static Self> {
        static LINK: LazyLock<Option<Link>> = LazyLock::new(|| {
            Some(Link::open(&env::var(VARIABLE).ok()?).unwrap_or_else(|error| {
                eprintln!("Cannot use {VARIABLE}, which only the supervisor may set: {error}");
                process::exit(1)
            }))
        });
        LINK.as_ref()
    }

    fn open(json: &str) -> Result<Self, Error> {
        let briefing: Briefing = serde_json::from_str(json)?;
        if briefing.supervisor != parent_id() {
            return Err("this process isn't the supervisor's child".into());
        }
        let adopt = |fd| {
            // SAFETY: the supervisor passed each descriptor to this process, and this runs once.
            let fd = unsafe { OwnedFd::from_raw_fd(fd) };
            fcntl_setfd(&fd, FdFlags::CLOEXEC).map(|()| fd)
        };
        let socket = UnixStream::from(adopt(briefing.socket)?);
        socket.set_nonblocking(false)?;
        let mut listeners = Listeners::default();
        for (port, fd) in &briefing.listeners {
            listeners.0.push((*port, adopt(*fd)?.into()));
        }
        // Only Linux can kill a process when its parent dies.
        let mut watched = socket.try_clone()?;
        thread::spawn(move || {
            _ = io::copy(&mut watched, &mut io::sink());
            process::exit(1)
        });
        Ok(Self { briefing, listeners, socket })
    }

    pub fn send(&self, notice: &Notice) {
        let line = format!("{}\n", serde_json::json!(notice));
        _ = (&self.socket).write_all(line.as_bytes()); // without a supervisor, this process ends
    }
}

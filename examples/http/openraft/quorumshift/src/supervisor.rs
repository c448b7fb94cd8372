//! Restarts a server that crashes, so that the task and its disk stay.
//!
//! The program's first process becomes the supervisor, and runs the program again as the server.
//! It owns the node's folder and every listener but the peer port's, so connections wait during a
//! restart instead of being refused. Only the server listens on the peer port, so the other nodes
//! notice a crash at once.

use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{self, ExitStatus};
use std::{env, fs, io, thread, time::Duration};

use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, sleep_until, timeout};

use crate::Error;
use crate::folder::Folder;
use crate::link::{Briefing, Crashes, Link, Notice, VARIABLE};
use crate::listeners::Listeners;
use crate::settings::Settings;
use crate::standby::Standby;

/// Keeps a program that fails before it serves from using all the CPU.
const MIN_RESTART_INTERVAL: Duration = Duration::from_secs(1);

/// Runs the rest of the program in a child process, which is restarted if it crashes with data.
///
/// [`Server::start`](crate::Server::start) calls this. Any code before that call runs in both
/// processes, so call it first in `main` if that code opens a port, locks a file or starts a job.
pub fn supervise() {
    if Link::connect().is_some() {
        return;
    }
    // The caller may be inside a runtime. The server is killed when this thread ends.
    let supervisor = thread::spawn(|| {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(run())
    });
    let outcome = supervisor.join().unwrap_or_else(|_| Err("The supervisor panicked".into()));
    process::exit(outcome.inspect_err(|error| eprintln!("{error}")).unwrap_or(1))
}

/// Returns the task's exit code.
async fn run() -> Result<i32, Error> {
    let sigterm = unix::signal(SignalKind::terminate())?;
    let mut sigint = unix::signal(SignalKind::interrupt())?;
    let settings = Settings::read().await?;
    let (program, listeners) = (env::current_exe()?, Listeners::bind(&settings)?);
    let parent = env::temp_dir();
    let folder = Folder::create(&parent).map_err(|error| {
        format!("Cannot write to {}: {error}. Set TMPDIR to a writable folder", parent.display())
    })?;
    let mut supervisor = Supervisor {
        standby: Standby::new(&settings, &folder.path),
        program,
        settings,
        listeners,
        folder: folder.path.clone(),
        crashes: Crashes::default(),
        sigterm,
        is_stopping: false,
    };
    let outcome = tokio::select! {
        outcome = supervisor.keep_running() => outcome,
        _ = sigint.recv() => Ok(130),
    };
    _ = fs::remove_dir_all(&folder.path); // no other supervisor would use it
    outcome
}

struct Supervisor {
    program: PathBuf,
    settings: Settings,
    listeners: Listeners,
    folder: PathBuf,
    standby: Standby,
    crashes: Crashes,
    sigterm: unix::Signal,
    is_stopping: bool,
}

/// What the supervisor has heard from one server.
#[derive(Default)]
struct Life {
    has_served: bool,
    is_leaving: bool,
}

impl Supervisor {
    async fn keep_running(&mut self) -> Result<i32, Error> {
        loop {
            let (start, mut life) = (Instant::now(), Life::default());
            let (code, cause) = match self.run_server(&mut life).await {
                Ok(status) => {
                    let signal = status.signal().map(|number| 128 + number);
                    (status.code().or(signal).unwrap_or(1), status.to_string())
                }
                Err(error) => (1, error.to_string()),
            };
            if life.is_leaving {
                return Ok(code);
            }
            if !self.has_data() {
                eprintln!("The server ended without any data ({cause}), so the task ends too");
                return Ok(if self.is_stopping { 0 } else { code.max(1) });
            }
            self.crashes.total += 1;
            self.crashes.in_a_row += 1;
            eprintln!("The server crashed ({cause}). Restarting it with the data on its disk");
            self.standby.start(&self.listeners, self.crashes)?;
            if !life.has_served {
                sleep_until(start + MIN_RESTART_INTERVAL).await;
            }
        }
    }

    /// A failure to find out counts as yes.
    fn has_data(&self) -> bool {
        Folder::open(&self.folder).map_or(true, |folder| {
            folder.identity().member.is_some_and(|member| member.is_worth_restarting())
        })
    }

    async fn run_server(&mut self, life: &mut Life) -> io::Result<ExitStatus> {
        let (ours, theirs) = UnixStream::pair()?;
        let mut server = self.spawn(theirs.as_raw_fd())?;
        drop(theirs);
        let mut notices = BufReader::new(ours).lines();
        loop {
            tokio::select! {
                Ok(Some(notice)) = notices.next_line() => self.handle(&notice, life, &server),
                _ = self.sigterm.recv() => {
                    self.is_stopping = true;
                    // A server that isn't serving yet may have no handler for the signal.
                    if life.has_served || !self.has_data() {
                        terminate(&server);
                    }
                }
                status = server.wait() => {
                    // A process that the server started may be keeping the socket open.
                    let limit = Duration::from_millis(100);
                    while let Ok(Ok(Some(notice))) = timeout(limit, notices.next_line()).await {
                        self.handle(&notice, life, &server);
                    }
                    return status;
                }
            }
        }
    }

    fn handle(&mut self, notice: &str, life: &mut Life, server: &Child) {
        match serde_json::from_str(notice) {
            Ok(Notice::Serving { health_path }) => {
                life.has_served = true;
                self.standby.stop(&self.settings, health_path);
                if self.is_stopping {
                    terminate(server);
                }
            }
            Ok(Notice::Stable) => self.crashes.in_a_row = 0,
            Ok(Notice::Leaving) => life.is_leaving = true,
            Err(_) => {} // the server died in the middle of it
        }
    }

    fn spawn(&self, socket: RawFd) -> io::Result<Child> {
        let briefing = Briefing {
            settings: self.settings.clone(),
            folder: self.folder.clone(),
            crashes: self.crashes,
            supervisor: process::id(),
            socket,
            listeners: self.listeners.describe(),
        };
        let inherited: Vec<_> = briefing.listeners.iter().map(|(_, fd)| *fd).collect();
        let mut command = Command::new(&self.program);
        command.args(env::args_os().skip(1)).env(VARIABLE, serde_json::to_string(&briefing)?);
        // SAFETY: the closure only makes system calls, on descriptors that outlive the spawn.
        unsafe {
            command.pre_exec(move || {
                for fd in inherited.iter().chain([&socket]) {
                    fcntl_setfd(BorrowedFd::borrow_raw(*fd), FdFlags::empty())?;
                }
                #[cfg(target_os = "linux")]
                rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
                Ok(())
            });
        }
        command.kill_on_drop(true).spawn()
    }
}

fn terminate(server: &Child) {
    if let Some(pid) = server.id().and_then(|id| Pid::from_raw(id as i32)) {
        _ = kill_process(pid, Signal::TERM); // it may have just exited
    }
}

//! The node's files, which outlive a server but not its supervisor.
//!
//! ```text
//! node.json          the node's identity, and the name of its current member's folder
//! spool-ID           a snapshot that isn't complete yet
//! member-ID/
//!     log.redb       see `log`
//!     progress       see `progress`
//!     snapshot-ID    the snapshots that the log's record lists
//!     joined         exists once the member belongs to a cluster
//!     retired        exists once it has given up that cluster
//! ```
//!
//! A file is complete before anything refers to it, and each reference changes in one step. A
//! server that's killed therefore leaves only unreferenced files, which the next one deletes.

use std::collections::VecDeque;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::{io, net::IpAddr, sync::Mutex};

use serde::{Deserialize, Serialize};

use crate::checksums::Checksums;
use crate::types::generate_id;

const IDENTITY: &str = "node.json";

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Identity {
    /// Identifies the task. It's also the ID of the first member.
    pub id: String,
    pub member: Option<MemberFolder>,
    /// The checksums of the state that the last `/restore` loaded.
    pub restored: Option<Checksums>,
    /// The addresses of recent members. Cloud Map's list can be outdated or incomplete, and a paused
    /// node's own member list has nobody else.
    pub peers: VecDeque<IpAddr>,
}

pub struct Folder {
    pub path: PathBuf,
    identity: Mutex<Identity>,
}

impl Folder {
    /// The folder is always new. Nothing is synced to the disk, so a log from before a reboot could
    /// lack entries that the node has acknowledged.
    pub fn create(parent: &Path) -> io::Result<Self> {
        let id = generate_id();
        let path = std::path::absolute(parent)?.join(format!("quorumshift-{id}"));
        DirBuilder::new().mode(0o700).create(&path)?;
        let folder = Self { path, identity: Mutex::default() };
        folder.update(|identity| identity.id = id)?;
        Ok(folder)
    }

    pub fn open(path: &Path) -> io::Result<Self> {
        let identity = serde_json::from_slice(&fs::read(path.join(IDENTITY))?)?;
        Ok(Self { path: path.to_owned(), identity: Mutex::new(identity) })
    }

    pub fn identity(&self) -> Identity {
        self.identity.lock().unwrap().clone()
    }

    pub fn update(&self, change: impl FnOnce(&mut Identity)) -> io::Result<()> {
        let mut current = self.identity.lock().unwrap();
        let mut next = current.clone();
        change(&mut next);
        if next != *current {
            let draft = self.path.join("node.draft");
            fs::write(&draft, serde_json::to_vec(&next)?)?;
            fs::rename(draft, self.path.join(IDENTITY))?;
            *current = next;
        }
        Ok(())
    }

    pub fn create_member(&self) -> io::Result<MemberFolder> {
        let path = self.path.join(format!("member-{}", generate_id()));
        fs::create_dir(&path)?;
        Ok(MemberFolder(path))
    }

    /// Deletes what an earlier server left unfinished.
    pub fn sweep(&self) -> io::Result<()> {
        let current = self.identity().member;
        for entry in fs::read_dir(&self.path)? {
            let path = entry?.path();
            if path.is_file() && !path.ends_with(IDENTITY) {
                fs::remove_file(path)?;
            } else if path.is_dir() && current.as_ref().is_none_or(|member| member.0 != path) {
                fs::remove_dir_all(path)?;
            }
        }
        Ok(())
    }
}

/// The two marks are files, so that the supervisor can use them without opening the log.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct MemberFolder(pub PathBuf);

impl MemberFolder {
    pub fn mark_joined(&self) -> io::Result<()> {
        fs::write(self.0.join("joined"), "")
    }

    pub fn mark_retired(&self) -> io::Result<()> {
        fs::write(self.0.join("retired"), "")
    }

    pub fn is_retired(&self) -> bool {
        self.0.join("retired").exists()
    }

    /// Whether a crashed server must be restarted. A failure to find out counts as yes.
    pub fn is_worth_restarting(&self) -> bool {
        self.0.join("joined").try_exists().unwrap_or(true) && !self.is_retired()
    }

    pub fn name_snapshot(&self) -> PathBuf {
        self.0.join(format!("snapshot-{}", generate_id()))
    }

    /// Call this only before the member starts, because it would delete a snapshot in progress.
    pub fn sweep(&self, is_needed: impl Fn(&Path) -> bool) -> io::Result<()> {
        for entry in fs::read_dir(&self.0)? {
            let entry = entry?;
            if entry.file_name().as_encoded_bytes().starts_with(b"snapshot-")
                && !is_needed(&entry.path())
            {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }
}

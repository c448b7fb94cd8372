//! A small state machine, and a member's files without Raft.

use std::io::{self, Read, Write};
use std::sync::Arc;
use std::{env, fs};

use openraft::EntryPayload;
use serde_json::value::to_raw_value;

use crate::StateMachine;
use crate::database::Record;
use crate::folder::{Folder, MemberFolder};
use crate::log::Log;
use crate::machine::Machine;
use crate::reload::reload;
use crate::types::{Entry, Incarnation, LogId, Proposal};

/// The commands so far. `poison` panics after it has been added, and `save` leaves out `lost`.
#[derive(Clone, Default)]
pub struct Words(pub Vec<String>);

impl StateMachine for Words {
    type Command = String;
    type Output = ();

    fn apply(&mut self, word: String) {
        self.0.push(word.clone());
        assert_ne!(word, "poison");
    }

    fn save(&self, writer: &mut impl Write) -> io::Result<()> {
        let kept: Vec<_> = self.0.iter().filter(|word| *word != "lost").collect();
        Ok(serde_json::to_writer(writer, &kept)?)
    }

    fn load(reader: &mut impl Read) -> io::Result<Self> {
        Ok(Self(serde_json::from_reader(reader)?))
    }

    fn checksum(&self) -> String {
        self.0.join(" ")
    }
}

pub fn command(term: u64, index: u64, word: &str) -> Entry {
    let payload = EntryPayload::Normal(Proposal::Command(to_raw_value(word).unwrap().into()));
    Entry { log_id: LogId::new_term_index(term, index), payload }
}

pub struct Disk {
    pub folder: Folder,
    pub files: MemberFolder,
}

impl Disk {
    pub fn new() -> Self {
        let folder = Folder::create(&env::temp_dir()).unwrap();
        let files = folder.create_member().unwrap();
        let incarnation = Some(Incarnation::first("cluster".into()));
        let record = Record { id: "a".into(), incarnation, ..Record::default() };
        Log::create(&files.0.join("log"), &record).unwrap();
        Self { folder, files }
    }

    pub fn open_log(&self) -> Log {
        Log::open(&self.files.0.join("log")).unwrap()
    }

    /// Opens the log as the next server would. No destructor runs, as after SIGKILL.
    pub fn crash(&self, log: Log) -> Log {
        std::mem::forget(log);
        self.open_log()
    }

    pub fn open_machine(&self, log: Log) -> Arc<Machine<Words>> {
        Arc::new(Machine::open(log, self.files.clone()).unwrap())
    }

    /// Returns a loaded machine whose log has only the first entry.
    pub async fn start_machine(&self) -> Arc<Machine<Words>> {
        let machine = self.open_machine(self.open_log());
        reload(&machine, None).await.unwrap();
        let first = Entry { log_id: LogId::new_term_index(0, 0), payload: EntryPayload::Blank };
        machine.log.add(vec![first.clone()]).unwrap();
        machine.accept(&first).await.unwrap();
        machine
    }

    /// Returns the next server's machine, which isn't loaded yet.
    pub fn restart(&self, machine: &Machine<Words>) -> Arc<Machine<Words>> {
        self.open_machine(self.crash(machine.log.clone()))
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.folder.path).unwrap();
    }
}

/// Commits each word, and returns whether the machine acknowledged it.
pub async fn commit(machine: &Arc<Machine<Words>>, words: &[&str]) -> Vec<bool> {
    let mut acknowledged = Vec::new();
    for word in words {
        let entry = command(1, machine.log.last_id().unwrap().index + 1, word);
        machine.log.add(vec![entry.clone()]).unwrap();
        acknowledged.push(machine.accept(&entry).await.unwrap().value.is_some());
    }
    acknowledged
}

pub async fn load_words(machine: &Arc<Machine<Words>>) -> io::Result<String> {
    reload(machine, None).await?;
    Ok(machine.replica().await.unwrap().state.checksum())
}

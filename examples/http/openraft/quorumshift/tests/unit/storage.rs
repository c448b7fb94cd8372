//! What the next server finds on the disk.

use std::fs;

use crate::compaction::save;
use crate::folder::Folder;
use crate::log::Log;
use crate::reload::accept_data_loss;
use crate::support::{Disk, command, commit, load_words};
use crate::types::{LogId, Vote};

fn list_ids(log: &Log) -> Vec<(u64, u64)> {
    let first = log.record().purged.map_or(0, |last| last.index + 1);
    let entries = log.read(first..u64::MAX, u64::MAX).unwrap();
    entries.iter().map(|entry| (entry.log_id.leader_id.term, entry.log_id.index)).collect()
}

#[test]
fn every_change_to_the_log_survives_a_crash() {
    let disk = Disk::new();
    let (log, vote) = (disk.open_log(), Vote::new(2, "b".into()));
    log.add((0..5).map(|index| command(1, index, "old")).collect()).unwrap();
    log.delete_from(3).unwrap();
    log.add(vec![command(2, 3, "new")]).unwrap();
    log.delete_through(LogId::new_term_index(1, 1)).unwrap();
    log.update(|record| record.vote = Some(vote.clone())).unwrap();
    assert_eq!(list_ids(&log), [(1, 2), (2, 3)]);

    let log = disk.crash(log);
    assert_eq!(list_ids(&log), [(1, 2), (2, 3)]);
    assert_eq!(log.record().vote, Some(vote));
}

#[test]
fn log_continues_after_a_snapshot_beyond_its_end_but_never_after_a_gap() {
    let disk = Disk::new();
    let (log, snapshot) = (disk.open_log(), LogId::new_term_index(3, 1 << 50));
    log.add(vec![command(1, 0, "old")]).unwrap();
    assert!(log.add(vec![command(3, snapshot.index + 1, "new")]).is_err());
    log.delete_through(snapshot).unwrap();

    let log = disk.crash(log);
    assert_eq!(log.last_id(), Some(snapshot));
    log.add(vec![command(3, snapshot.index + 1, "new")]).unwrap();
    assert_eq!(list_ids(&log), [(3, snapshot.index + 1)]);
}

#[test]
fn entries_that_have_left_the_cache_are_read_in_limited_batches() {
    let disk = Disk::new();
    let (log, large) = (disk.open_log(), "x".repeat(1 << 20));
    log.add((0..6).map(|index| command(1, index, &large)).collect()).unwrap();
    for start in [0, 4] {
        assert_eq!(log.read(start..6, 1 << 20).unwrap()[0].log_id.index, start);
        assert_eq!(log.read(start..6, 1 << 20).unwrap().len(), 1);
    }
    assert_eq!(log.read(1..5, u64::MAX).unwrap().len(), 4);
    assert_eq!(log.find_start_of_last(5 << 19), 4);
}

#[test]
fn next_server_deletes_only_what_the_identity_does_not_name() {
    let disk = Disk::new();
    disk.folder.update(|identity| identity.member = Some(disk.files.clone())).unwrap();
    let (unfinished, spool) =
        (disk.folder.create_member().unwrap(), disk.folder.path.join("spool"));
    fs::write(&spool, "half a snapshot").unwrap();

    let next = Folder::open(&disk.folder.path).unwrap();
    next.sweep().unwrap();
    assert_eq!(next.identity().id, disk.folder.identity().id);
    assert_eq!(
        [&disk.files.0, &unfinished.0, &spool].map(|path| path.exists()),
        [true, false, false]
    );
}

#[tokio::test]
async fn restart_replays_the_committed_entries_after_the_snapshot() {
    let disk = Disk::new();
    let machine = disk.start_machine().await;
    commit(&machine, &["a"]).await;
    save(&machine).await.unwrap();
    commit(&machine, &["b"]).await;
    machine.log.add(vec![command(1, 3, "uncommitted")]).unwrap();
    assert_eq!(load_words(&disk.restart(&machine)).await.unwrap(), "a b");
}

#[tokio::test]
async fn restart_falls_back_on_the_snapshot_before_a_lossy_one() {
    let disk = Disk::new();
    let machine = disk.start_machine().await;
    for word in ["a", "lost"] {
        commit(&machine, &[word]).await;
        save(&machine).await.unwrap();
    }
    assert_eq!(load_words(&disk.restart(&machine)).await.unwrap(), "a lost");
}

#[tokio::test]
async fn two_lossy_snapshots_load_only_if_the_loss_is_accepted() {
    let disk = Disk::new();
    let machine = disk.start_machine().await;
    for word in ["lost", "a"] {
        commit(&machine, &[word]).await;
        save(&machine).await.unwrap();
    }
    let machine = disk.restart(&machine);
    assert!(load_words(&machine).await.is_err());
    accept_data_loss(&machine).await.unwrap();
    assert_eq!(load_words(&disk.restart(&machine)).await.unwrap(), "a");
}

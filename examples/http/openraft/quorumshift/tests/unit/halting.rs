//! A command that can't be applied, and leaving it out.

use std::net::Ipv4Addr;
use std::panic::catch_unwind;

use crate::compaction::save;
use crate::recovery::start_incarnation;
use crate::support::{Disk, command, commit, load_words};

#[tokio::test]
async fn panic_halts_the_machine_and_its_half_changed_state_is_rebuilt() {
    let disk = Disk::new();
    let machine = disk.start_machine().await;
    assert_eq!(commit(&machine, &["a", "poison", "b"]).await, [true, false, false]);
    assert!(machine.replica().await.is_none());
    assert_eq!(load_words(&machine).await.unwrap(), "a");
    assert_eq!(commit(&machine, &["c"]).await, [false]);
    save(&machine).await.unwrap();
    assert_eq!(machine.log.record().snapshot.position.last_log_id.unwrap().index, 1);

    let machine = disk.restart(&machine);
    assert_eq!(load_words(&machine).await.unwrap(), "a");
    assert_eq!(machine.condition().halted, Some(2));
}

#[tokio::test]
async fn only_two_deaths_in_a_row_at_one_entry_halt_the_machine() {
    let disk = Disk::new();
    let mut machine = disk.start_machine().await;
    commit(&machine, &["a", "b"]).await;
    let lives = [(Some(2), None), (None, None), (Some(2), None), (Some(1), None), (Some(2), None)];
    for (death, halted) in lives.into_iter().chain([(Some(2), Some(2)), (None, Some(2))]) {
        if let Some(index) = death {
            let progress = &machine.progress;
            assert!(catch_unwind(|| progress.track(index, || panic!("the server dies"))).is_err());
        }
        machine = disk.restart(&machine);
        assert_eq!(machine.condition().halted, halted);
    }
    assert_eq!(load_words(&machine).await.unwrap(), "a");
}

#[tokio::test]
async fn skip_leaves_out_the_command_and_its_retries_but_keeps_the_rest() {
    let disk = Disk::new();
    let machine = disk.start_machine().await;
    commit(&machine, &["a", "poison", "b", "poison"]).await;
    machine.log.add(vec![command(1, 5, "uncommitted")]).unwrap();
    let old = machine.log.record().incarnation.clone().unwrap();

    let last = start_incarnation(&machine.log, Ipv4Addr::LOCALHOST.into(), None, Some(2)).unwrap();
    machine.progress.mark_committed(last).unwrap();

    let machine = disk.restart(&machine);
    assert_eq!(load_words(&machine).await.unwrap(), "a b uncommitted");
    assert!(machine.log.record().incarnation.as_ref().unwrap().supersedes(&old));
}

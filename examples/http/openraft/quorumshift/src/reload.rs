//! Builds the state from a snapshot on the disk and the log after it: when a member starts, and
//! after a command has panicked halfway. It needs no quorum.

use std::{io, ops::ControlFlow, sync::Arc};

use openraft::LogIdOptionExt;
use tokio::task::spawn_blocking;

use crate::checksums::Checksums;
use crate::database::Stored;
use crate::machine::{Failure, Machine, Replica};
use crate::{StateMachine, memory, snapshots};

/// Starts from `base` if there is one. Nothing may install a snapshot in the meantime.
pub async fn reload<M: StateMachine>(
    machine: &Arc<Machine<M>>,
    mut base: Option<Replica<M>>,
) -> io::Result<()> {
    loop {
        let replica = match base.take() {
            Some(replica) => replica,
            None => load_snapshot(machine).await?,
        };
        let mut contents = machine.contents.write().await;
        let condition = machine.condition();
        if condition.is_closed {
            return Ok(());
        }
        let passed = contents.position.last_log_id.next_index();
        let end = condition.halted.unwrap_or(passed);
        if replica.position.last_log_id.next_index() >= end {
            machine.swap(&mut contents, Some(replica));
            return Ok(());
        }
        drop(contents); // Raft may pass more entries during the replay, so check again afterwards
        let machine = machine.clone();
        base = spawn_blocking(move || replay(&machine, replica, end)).await??;
    }
}

/// Applies the entries before `end`. Returns `None` if a panic has damaged the state.
fn replay<M: StateMachine>(
    machine: &Machine<M>,
    mut replica: Replica<M>,
    end: u64,
) -> io::Result<Option<Replica<M>>> {
    let start = replica.position.last_log_id.next_index();
    let outcome =
        machine.log.visit(start..end, |entry| match replica.apply(entry, &machine.progress) {
            Ok(Ok(_)) => ControlFlow::Continue(()),
            Ok(Err(failure)) => ControlFlow::Break(Ok((entry.log_id.index, failure))),
            Err(error) => ControlFlow::Break(Err(error)),
        })?;
    let Some((index, failure)) = outcome.break_value().transpose()? else {
        return Ok(Some(replica));
    };
    machine.halt(index, &failure);
    Ok(matches!(failure, Failure::Unparsable).then_some(replica))
}

async fn load_snapshot<M: StateMachine>(machine: &Machine<M>) -> io::Result<Replica<M>> {
    let record = machine.log.record();
    let error = match load_and_verify(&record.snapshot).await {
        Ok(replica) => return Ok(replica),
        Err(error) => error,
    };
    let Some(fallback) = &record.fallback else { return Err(error) };
    eprintln!("Trying this node's older snapshot, because the newest is unusable: {error}");
    let replica = load_and_verify(fallback).await?;
    // Otherwise, the next snapshot would push out the good one.
    machine.log.update(|record| (record.snapshot, record.fallback) = (fallback.clone(), None))?;
    Ok(replica)
}

async fn load_and_verify<M: StateMachine>(stored: &Stored) -> io::Result<Replica<M>> {
    let replica = load_unverified(stored).await?;
    if let Some(expected) = &stored.checksums
        && !Checksums::compute(&replica.state).await.is_ok_and(|found| !found.contradicts(expected))
    {
        memory::free(replica.state).await;
        return Err(io::Error::other(
            "it loads with a different checksum than the data had, so `save` or `load` loses \
             something",
        ));
    }
    Ok(replica)
}

async fn load_unverified<M: StateMachine>(stored: &Stored) -> io::Result<Replica<M>> {
    let state = match &stored.file {
        Some(path) => snapshots::load(path, stored.bytes).await?,
        None => Arc::default(),
    };
    Ok(Replica { state, position: stored.position.clone(), since: stored.since })
}

/// Makes whatever the newest snapshot loads as the member's data.
pub async fn accept_data_loss<M: StateMachine>(machine: &Arc<Machine<M>>) -> io::Result<()> {
    let replica = load_unverified::<M>(&machine.log.record().snapshot).await?;
    let checksums = Checksums::compute(&replica.state).await.ok();
    machine
        .log
        .update(|record| (record.snapshot.checksums, record.fallback) = (checksums, None))?;
    reload(machine, Some(replica)).await
}

//! Starts a new cluster after a disaster, from this node's data or from a snapshot.

use std::collections::BTreeMap;
use std::sync::{Arc, atomic::Ordering::SeqCst};
use std::time::{Duration, UNIX_EPOCH};
use std::{fmt::Display, io, net::IpAddr, ops::ControlFlow};

use axum::{Json, Router, body::Body, extract::State, http::StatusCode, routing::post};
use openraft::{EntryPayload, LogIdOptionExt, Membership};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::checksums::Checksums;
use crate::database::{Record, Stored};
use crate::http::{Problem, refuse, retry_later};
use crate::log::Log;
use crate::machine::{Replica, advance};
use crate::member::Member;
use crate::node::{Node, run_to_completion};
use crate::peers::{self, View, has_quorum};
use crate::standby::Retirement;
use crate::types::{Entry, Incarnation, Location, LogId, Proposal, Stuck, Vote, generate_id};
use crate::{StateMachine, discovery, memory, reload, snapshots};

type Outcome = Result<(StatusCode, Json<Value>), Problem>;

pub fn routes<M: StateMachine>() -> Router<Arc<Node<M>>> {
    Router::new()
        .route("/restart-alone", post(restart_alone))
        .route("/restore", post(restore))
        .route("/retire", post(retire))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Restart {
    raft_id: String,
    skip: Option<u64>,
    #[serde(default)]
    accept_data_loss: bool,
}

async fn restart_alone<M: StateMachine>(
    State(node): State<Arc<Node<M>>>,
    Json(Restart { raft_id, skip, accept_data_loss }): Json<Restart>,
) -> Outcome {
    run_to_completion(async move {
        let _lifecycle = node.lifecycle.lock().await;
        let old = node.member();
        if old.id != raft_id {
            return Err(refuse(format!("this node isn't the member {raft_id}")));
        }
        if !old.has_joined(&old.metrics()) {
            return Err(refuse("this node has been removed, or has no data yet"));
        }
        if skip.is_none() && has_quorum(node.settings, &old).await {
            return Err(refuse("the cluster still has a quorum"));
        }
        let _loading = old.loading.lock().await;
        require_state(&old, accept_data_loss).await?;
        if let Some(index) = skip {
            let census = discovery::take_census(&node).await;
            let own = View::of(&old);
            require_skippable(index, &own, node.settings.address, &census.views)?;
            if !accept_data_loss {
                require_unacknowledged(&own, &census.views)?;
            }
        }
        old.close().await;
        let base = old.machine.replica().await;
        let position = old.machine.contents.read().await.position.last_log_id;
        let last = start_incarnation(&old.log, node.settings.address, position, skip)?;
        // The last entries may have been acknowledged, although this node never heard that they were.
        old.machine.progress.mark_committed(last)?;
        old.machine.unload().await;
        let (log, files) = (old.log.clone(), old.machine.folder.clone());
        let member = Member::start(node.settings, log, files).await?;
        reload::reload(&member.machine, base).await?;
        node.replace_member(member, None).await?;
        let outcome = take_over(&node.member()).await;
        peers::announce(&node).await;
        outcome
    })
    .await
}

async fn require_state<M: StateMachine>(
    member: &Member<M>,
    accept_data_loss: bool,
) -> Result<(), Problem> {
    match member.load().await {
        Err(_) if accept_data_loss && member.stuck() == Some(Stuck::BadSnapshot) => {
            reload::accept_data_loss(&member.machine).await.map_err(|error| {
                eprintln!("Cannot load this node's snapshot: {error}");
                refuse("this node's snapshot can't be loaded at all. Its log has the cause")
            })
        }
        outcome => outcome.map_err(|_| {
            refuse("this node's snapshot doesn't load with all its data. Its log has the cause")
        }),
    }
}

/// Refuses if another member has the entry at `index` in its state, or has later writes.
pub fn require_skippable(
    index: u64,
    own: &View,
    address: IpAddr,
    views: &BTreeMap<IpAddr, View>,
) -> Result<(), Problem> {
    if own.halted != Some(index) {
        return Err(refuse(format!("this node isn't halted at entry {index}")));
    }
    if views.values().any(|view| view.supersedes(own)) {
        return Err(refuse("another node has already restarted alone"));
    }
    let ours = || views.values().filter(|view| view.incarnation == own.incarnation);
    if let Some(view) = ours().find(|view| view.may_have_applied(index)) {
        return Err(refuse(format!("{} has applied entry {index}, or may have", view.id)));
    }
    let leaders = ours().chain([own]).filter_map(|view| view.leader);
    for leader in leaders.filter(|leader| *leader != address) {
        let last = views.get(&leader).and_then(|view| view.last);
        if last.is_none() || last > own.last {
            return Err(refuse(format!(
                "the leader on {leader} may have writes that this node lacks"
            )));
        }
    }
    Ok(())
}

fn require_unacknowledged(own: &View, views: &BTreeMap<IpAddr, View>) -> Result<(), Problem> {
    let is_halted = |view: &&View| view.incarnation == own.incarnation && view.halted == own.halted;
    match views.values().chain([own]).filter(is_halted).find(|view| !view.is_halt_unacknowledged) {
        Some(View { id, .. }) => Err(refuse(format!(
            "{id} can't rule out that the command was acknowledged. Deploy a fix instead"
        ))),
        None => Ok(()),
    }
}

/// openraft can't force a new member list, so this appends one in a new term. One transaction also
/// changes the incarnation. The state stays as it is, without passing through `save` and `load`.
///
/// Returns the new entry's index.
pub fn start_incarnation(
    log: &Log,
    address: IpAddr,
    applied: Option<LogId>,
    skip: Option<u64>,
) -> io::Result<u64> {
    if let Some(applied) = applied.filter(|applied| applied.index >= log.last_id().next_index()) {
        log.delete_through(applied)?; // Raft stopped halfway through installing a snapshot
    }
    let (old, index) = (log.record(), log.last_id().next_index());
    let mut entries = skip.map_or(Ok(Vec::new()), |first| blank_copies(log, first, index))?;
    let term = old.vote.as_ref().map_or(0, |vote| vote.leader_id().term) + 1;
    entries.push(list_only_member(&old.id, address, LogId::new_term_index(term, index))?);
    log.rewrite(&entries, |record| {
        record.incarnation = record.incarnation.take().map(Incarnation::next);
        record.vote = Some(Vote::new_committed(term, record.id.clone()));
        (record.is_replaced, record.hold, record.unlisted_at) = (false, None, None);
        record.deaths = record.deaths.filter(|_| skip.is_none());
    })?;
    Ok(index)
}

/// Returns blank entries to replace the command at `first`, and a client's retries of it.
fn blank_copies(log: &Log, first: u64, end: u64) -> io::Result<Vec<Entry>> {
    let (mut skipped, mut blanks) = (None, Vec::new());
    _ = log.visit(first..end, |entry| {
        if let EntryPayload::Normal(Proposal::Command(json)) = &entry.payload
            && skipped.get_or_insert_with(|| json.clone()).get() == json.get()
        {
            blanks.push(Entry { log_id: entry.log_id, payload: EntryPayload::Blank });
        }
        ControlFlow::<()>::Continue(())
    })?;
    Ok(blanks)
}

fn list_only_member(id: &str, address: IpAddr, log_id: LogId) -> io::Result<Entry> {
    let nodes = BTreeMap::from([(id.to_owned(), Location { address })]);
    let members = Membership::new(vec![[id.to_owned()].into()], nodes).map_err(io::Error::other)?;
    Ok(Entry { log_id, payload: EntryPayload::Membership(members) })
}

async fn restore<M: StateMachine>(State(node): State<Arc<Node<M>>>, body: Body) -> Outcome {
    run_to_completion(async move {
        let has_data = || refuse("this task already has data");
        if node.has_data() {
            return Err(has_data());
        }
        let _lifecycle = node.lifecycle.try_lock().map_err(|_| has_data())?;
        node.is_restoring.store(true, SeqCst);
        let outcome = restore_from(&node, body).await;
        node.is_restoring.store(false, SeqCst);
        outcome.inspect_err(|problem| eprintln!("{}", problem.1))
    })
    .await
}

async fn restore_from<M: StateMachine>(node: &Node<M>, body: Body) -> Outcome {
    let upload = snapshots::receive(&node.folder.path, &mut body.into_data_stream()).await;
    let upload = upload.map_err(unusable)?;
    if node.member().has_data() {
        return Err(refuse("a cluster admitted this task during the upload"));
    }
    if node.member().incarnation().is_some() {
        // Free a removed member's state first, because the task may not have memory for both.
        node.discard_data().await?;
    }
    let state = upload.load::<M>().await.map_err(unusable)?;
    let checksums = Checksums::compute(&state).await.ok();
    // The old cluster may have gone on long after the snapshot, but it never wrote an entry per
    // microsecond. So the time is above every index that it used.
    let now = UNIX_EPOCH.elapsed().map_err(unusable)?.as_micros();
    let (id, first) = (generate_id(), LogId::new_term_index(1, now as u64));
    let files = node.folder.create_member()?;
    let mut snapshot = Stored { checksums: checksums.clone(), ..upload.keep(&files)? };
    advance(&mut snapshot.position, &list_only_member(&id, node.settings.address, first)?);
    let replica = Replica { state, position: snapshot.position.clone(), since: 0 };
    let record = Record {
        vote: Some(Vote::new_committed(1, id.clone())),
        id,
        incarnation: Some(Incarnation::first(generate_id())),
        purged: Some(first),
        snapshot,
        ..Record::default()
    };
    files.mark_joined()?;
    let member = Member::create(node.settings, files, &record).await?;
    reload::reload(&member.machine, Some(replica)).await?;
    node.replace_member(member, checksums).await?;
    take_over(&node.member()).await
}

fn unusable(error: impl Display) -> Problem {
    refuse(format!("Cannot restore the snapshot: {error}"))
}

/// Waits for the new member to elect itself, so that the next status response shows it as leader.
async fn take_over<M: StateMachine>(member: &Member<M>) -> Outcome {
    member.resume().await;
    let wait = member.raft.wait(Some(Duration::from_secs(10)));
    let elected = wait.metrics(|metrics| member.is_leader(metrics), "its election").await;
    elected.map_err(retry_later)?;
    Ok((StatusCode::ACCEPTED, Json(json!({}))))
}

async fn retire<M: StateMachine>(
    State(node): State<Arc<Node<M>>>,
    Json(Retirement { node: id }): Json<Retirement>,
) -> Outcome {
    run_to_completion(async move {
        let _lifecycle = node.lifecycle.lock().await;
        let member = node.member();
        if id != node.id || member.stuck().is_none() && !member.is_retired() {
            return Err(refuse(format!("this node isn't {id}, or isn't stuck")));
        }
        member.retire().await?;
        if let Some(state) = member.machine.unload().await {
            memory::free(state).await;
        }
        Ok((StatusCode::ACCEPTED, Json(json!({}))))
    })
    .await
}

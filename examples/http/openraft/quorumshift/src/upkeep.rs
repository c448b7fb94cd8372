//! The node's background work. Each job has its own loop, because some can take minutes.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::{process, time::Duration};

use tokio::time::{Instant, sleep};

use crate::compaction::{self, Schedule};
use crate::link::Notice;
use crate::member::{Member, describe_failure};
use crate::node::Node;
use crate::peers::{self, Standing, View};
use crate::resume::{self, Census};
use crate::types::Stuck;
use crate::{StateMachine, discovery};

const INTERVAL: Duration = Duration::from_millis(250);
/// How long a server must run with its data before its earlier crashes stop counting as a loop,
/// unless it applies a new command sooner.
const STABLE_TIME: Duration = Duration::from_secs(5);

pub fn start<M: StateMachine>(node: &Arc<Node<M>>) {
    tokio::spawn(keep_state_loaded(node.clone()));
    tokio::spawn(report_stability(node.clone()));
    tokio::spawn(save_snapshots(node.clone()));
    tokio::spawn(maintain_member(node.clone()));
    tokio::spawn(watch_peers(node.clone()));
    tokio::spawn(announce_restart(node.clone()));
}

async fn keep_state_loaded<M: StateMachine>(node: Arc<Node<M>>) {
    let delay = node.link.briefing.crashes.delay();
    if !delay.is_zero() {
        eprintln!("The server keeps crashing, so it waits {delay:?} before it loads the data");
        sleep(delay).await;
    }
    loop {
        let member = node.member();
        if !member.machine.condition().is_loaded && member.stuck() != Some(Stuck::BadSnapshot) {
            let _loading = member.loading.lock().await;
            tokio::select! {
                biased;
                () = wait_until(|| member.machine.condition().is_closed) => {}
                _ = member.load() => {} // a failure makes the member stuck
            }
        }
        sleep(INTERVAL).await;
    }
}

async fn report_stability<M: StateMachine>(node: Arc<Node<M>>) {
    let condition = || node.member().machine.condition();
    wait_until(|| condition().is_loaded).await;
    let deadline = Instant::now() + STABLE_TIME;
    wait_until(|| condition().has_progressed || Instant::now() >= deadline).await;
    node.link.send(&Notice::Stable);
    let member = node.member();
    if member.stuck() == Some(Stuck::CrashLoop) {
        member.set_stuck(None);
    }
}

pub async fn wait_until(is_done: impl Fn() -> bool) {
    while !is_done() {
        sleep(Duration::from_millis(20)).await;
    }
}

async fn save_snapshots<M: StateMachine>(node: Arc<Node<M>>) {
    let mut schedule = Schedule::default();
    loop {
        sleep(INTERVAL).await;
        schedule.save_if_due(&node.member().machine).await;
    }
}

/// Limits the log's size, measures the free space, and logs what has changed.
async fn maintain_member<M: StateMachine>(node: Arc<Node<M>>) {
    let mut logged = [None, None];
    loop {
        node.measure();
        let member = node.member();
        _ = compaction::purge(&member).await; // a stopped member has nothing to purge
        let metrics = member.metrics();
        let election = member.find_live_leader(&metrics).and_then(|id| {
            let address = metrics.membership_config.get_node(id)?.address;
            Some(format!("The leader in term {} is {id} on {address}", metrics.current_term))
        });
        for (last, message) in logged.iter_mut().zip([election, describe_failure(&metrics)]) {
            if let Some(text) = message.as_ref().filter(|_| message != *last) {
                eprintln!("{text}");
                *last = message;
            }
        }
        sleep(INTERVAL).await;
    }
}

/// A member hears of its removal or its cluster's replacement only once. One that has no leader,
/// or can't serve, asks the other nodes what has happened.
async fn watch_peers<M: StateMachine>(node: Arc<Node<M>>) {
    loop {
        let member = node.member();
        let own = View::of(&member);
        discovery::remember(&node, &own.addresses);
        let is_waiting = own.standing == Standing::Waiting;
        if is_waiting || (own.leader.is_none() || own.is_impaired) && node.has_data() {
            let census = discovery::take_census(&node).await;
            for view in census.views.values() {
                discovery::remember(&node, &view.addresses);
                _ = peers::learn_from(view, &member).await; // a failed write is tried again
            }
            act_on(&node, &member, &census).await;
        }
        sleep(if is_waiting { INTERVAL / 2 } else { INTERVAL }).await;
    }
}

async fn act_on<M: StateMachine>(node: &Node<M>, member: &Member<M>, census: &Census) {
    // A recovery may be working with this member.
    let Ok(_lifecycle) = node.lifecycle.try_lock() else { return };
    let (own, voters) = (View::of(member), member.list_other_voters());
    let condition = member.machine.condition();
    if condition.is_closed {
        return;
    }
    if member.stuck().is_some()
        && !condition.is_loaded
        && resume::is_dispensable(&own, &voters, census)
    {
        eprintln!("Ending the task, because this node is stuck and the other voters have a quorum");
        node.link.send(&Notice::Leaving);
        process::exit(1);
    }
    if own.standing == Standing::Waiting
        && condition.is_loaded
        && resume::may_resume(&own, node.settings.address, &voters, census)
    {
        eprintln!("Member {} is rejoining its cluster", member.id);
        member.resume().await;
    }
    if own.is_impaired && own.leader == Some(node.settings.address) {
        let is_able = |view: &View| {
            let is_past = condition.halted.is_none_or(|index| view.applied >= Some(index));
            view.incarnation == own.incarnation && view.is_active && !view.is_impaired && is_past
        };
        let successor = voters.into_iter().find(|(id, address)| {
            !member.was_preferred_to(id)
                && census.views.get(address).is_some_and(|view| view.id == *id && is_able(view))
        });
        if let Some((id, _)) = successor {
            _ = member.raft.trigger().transfer_leader(id).await; // it fails if Raft has stopped
        }
    }
}

async fn announce_restart<M: StateMachine>(node: Arc<Node<M>>) {
    loop {
        sleep(INTERVAL).await;
        if node.has_stale_peers.swap(false, SeqCst) {
            peers::announce(&node).await;
        }
    }
}

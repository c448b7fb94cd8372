//! What the nodes ask each other outside Raft: who they are, whether one can join, and whether one
//! has been removed or replaced. An earlier release's nodes take part too, so only add to this.

use std::collections::BTreeSet;
use std::{io, net::IpAddr, sync::Arc, time::Duration};

use axum::{Json, Router, extract::State, routing::post};
use futures_util::{StreamExt, future::join_all, stream::FuturesUnordered};
use serde::{Deserialize, Serialize};

use crate::http::{self, Problem, refuse, retry_later};
use crate::install::Admission;
use crate::member::{Member, list_voters};
use crate::node::{Node, run_to_completion};
use crate::settings::Settings;
use crate::types::{Incarnation, LogId, Metrics};
use crate::{StateMachine, discovery};

/// How long a node must be silent before another one acts as if it had failed.
pub const FAILURE_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether a member takes part in its incarnation's Raft.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub enum Standing {
    #[default]
    Running,
    /// Its server has crashed, and it doesn't know yet whether it may resume.
    Waiting,
    /// A recovery has paused or retired it.
    Withdrawn,
    /// Another member has restarted alone.
    Replaced,
}

/// What a member reports about itself to the others.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct View {
    pub id: String,
    pub incarnation: Option<Incarnation>,
    pub is_active: bool,
    pub leader: Option<IpAddr>,
    pub voters: usize,
    pub addresses: Vec<IpAddr>,
    /// Any ID that's missing from `members` wasn't a member at this committed index.
    pub committed_index: Option<u64>,
    pub members: BTreeSet<String>,
    #[serde(default)]
    pub standing: Standing,
    /// Whether it's stuck, halted or without its state, and so can't serve clients.
    #[serde(default)]
    pub is_impaired: bool,
    pub halted: Option<u64>,
    /// The last entry that Raft has passed to the state machine, even if that's halted.
    pub applied: Option<u64>,
    #[serde(default)]
    pub is_halt_unacknowledged: bool,
    pub last: Option<LogId>,
}

impl View {
    pub fn of<M: StateMachine>(member: &Member<M>) -> Self {
        let (metrics, condition) = (member.metrics(), member.machine.condition());
        let (latest, committed) =
            (&metrics.membership_config, &metrics.committed_membership_config);
        let leader = member.find_live_leader(&metrics).and_then(|id| latest.get_node(id));
        Self {
            id: member.id.clone(),
            incarnation: member.incarnation(),
            is_active: member.is_active(&metrics),
            leader: leader.map(|location| location.address),
            addresses: latest.nodes().map(|(_, location)| location.address).collect(),
            voters: latest.voter_ids().count(),
            committed_index: metrics.local_committed.max(*committed.log_id()).map(|id| id.index),
            members: latest.nodes().chain(committed.nodes()).map(|(id, _)| id.clone()).collect(),
            standing: member.standing(),
            is_impaired: member.stuck().is_some()
                || condition.halted.is_some()
                || !condition.is_loaded,
            halted: condition.halted,
            applied: metrics.last_applied.map(|id| id.index),
            is_halt_unacknowledged: member.machine.is_halt_unacknowledged(),
            last: member.log.last_id(),
        }
    }

    pub async fn fetch(settings: &Settings, address: IpAddr, timeout: Duration) -> Option<Self> {
        http::call(settings.peer(address), "/view", &(), timeout).await.ok()
    }

    pub fn supersedes(&self, other: &Self) -> bool {
        let both = self.incarnation.as_ref().zip(other.incarnation.as_ref());
        both.is_some_and(|(ours, theirs)| ours.supersedes(theirs))
    }

    /// A member that has the entry and isn't halted can apply it, even if it hasn't yet. An earlier
    /// release reports no log, and becomes inactive at an entry that it can't apply.
    pub fn may_have_applied(&self, index: u64) -> bool {
        match self.halted {
            _ if self.standing == Standing::Withdrawn => false,
            Some(halted) => halted > index,
            None if self.last.is_some() => self.applied.max(self.committed_index) >= Some(index),
            None => self.is_active && self.committed_index >= Some(index),
        }
    }
}

/// Records the removal of `member` or the end of its incarnation, if another node's view proves it.
pub async fn learn_from<M: StateMachine>(view: &View, member: &Member<M>) -> io::Result<()> {
    let Some((theirs, ours)) = view.incarnation.as_ref().zip(member.incarnation()) else {
        return Ok(());
    };
    let is_replaced =
        theirs.supersedes(&ours) || *theirs == ours && view.standing == Standing::Replaced;
    let is_unlisted = *theirs == ours && !view.members.contains(&member.id);
    let was_replaced = member.log.record().is_replaced;
    member.log.update(|record| {
        // This node may be restarting alone at this very moment.
        if record.incarnation.as_ref() == Some(&ours) {
            record.is_replaced |= is_replaced;
            record.unlisted_at =
                record.unlisted_at.max(view.committed_index.filter(|_| is_unlisted));
        }
    })?;
    if is_replaced && !was_replaced {
        eprintln!("Another node has restarted alone, so this one waits to be admitted again");
        member.stop().await;
    }
    Ok(())
}

/// Sends this node's view to every node that it knows.
pub async fn announce<M: StateMachine>(node: &Node<M>) {
    let view = View::of(&node.member());
    let tell =
        |address| http::call::<()>(node.settings.peer(address), "/removed", &view, FAILURE_TIMEOUT);
    join_all(discovery::list_addresses(node).await.0.into_iter().map(tell)).await;
}

pub fn routes<M: StateMachine>() -> Router<Arc<Node<M>>> {
    Router::new()
        .route("/view", post(report_view))
        .route("/removed", post(accept_view))
        .route("/join", post(join))
}

async fn report_view<M: StateMachine>(State(node): State<Arc<Node<M>>>) -> Json<View> {
    Json(View::of(&node.member()))
}

async fn accept_view<M: StateMachine>(
    State(node): State<Arc<Node<M>>>,
    Json(view): Json<View>,
) -> Result<Json<()>, Problem> {
    run_to_completion(async move { Ok(Json(learn_from(&view, &node.member()).await?)) }).await
}

#[derive(Serialize, Deserialize)]
pub struct Invitation {
    #[serde(flatten)]
    pub incarnation: Incarnation,
    /// Lets the node take a snapshot with the wrong checksum, until it becomes a voter.
    #[serde(default)]
    pub accept_data_loss: bool,
}

/// Returns the ID under which a leader can admit this node.
async fn join<M: StateMachine>(
    State(node): State<Arc<Node<M>>>,
    Json(Invitation { incarnation: theirs, accept_data_loss }): Json<Invitation>,
) -> Result<Json<String>, Problem> {
    run_to_completion(async move {
        let _lifecycle = node.lifecycle.try_lock().map_err(|_| retry_later("the node is busy"))?;
        let accept = |member: &Member<M>| {
            *member.admission.lock().unwrap() = Admission::new(accept_data_loss);
            Ok(Json(member.id.clone()))
        };
        let member = node.member();
        let Some(ours) = member.incarnation().filter(|ours| *ours != theirs || member.is_retired())
        else {
            let standing = member.standing();
            if member.metrics().running_state.is_err()
                || !matches!(standing, Standing::Running | Standing::Waiting)
            {
                return Err(refuse("Raft has stopped on this node, so replace its task"));
            }
            if member.is_starting() {
                return Err(retry_later("the node hasn't loaded its data"));
            }
            if standing == Standing::Waiting {
                member.resume().await; // a leader shows that the cluster has a quorum
            }
            return accept(&member);
        };
        if ours.supersedes(&theirs) {
            return Err(refuse("this node has data from a later restart of the same cluster"));
        }
        if !theirs.supersedes(&ours) && has_quorum(node.settings, &member).await {
            return Err(refuse("this node is a member of another working cluster"));
        }
        eprintln!("Discarding the data of member {}, to join {}", member.id, theirs.cluster);
        node.discard_data().await?;
        accept(&node.member())
    })
    .await
}

/// Whether the member's cluster has a leader, or has enough voters left to elect one. That can be
/// so while the member itself is still waiting after a crash.
pub async fn has_quorum<M: StateMachine>(settings: &Settings, member: &Member<M>) -> bool {
    let metrics = member.metrics();
    let voters = list_voters(&metrics);
    member.has_joined(&metrics)
        && member.standing() != Standing::Replaced
        && (member.find_live_leader(&metrics).is_some()
            || is_majority_active(settings, member, &metrics, &voters, FAILURE_TIMEOUT).await)
}

pub async fn is_majority_active<M: StateMachine>(
    settings: &Settings,
    member: &Member<M>,
    metrics: &Metrics,
    ids: &BTreeSet<String>,
    timeout: Duration,
) -> bool {
    let is_active = async |id: &String| {
        let location = metrics.membership_config.get_node(id)?;
        let view = View::fetch(settings, location.address, timeout).await?;
        let is_same = view.id == *id && view.incarnation == member.incarnation();
        Some(is_same && view.is_active)
    };
    let mut probes: FuturesUnordered<_> = ids.iter().map(is_active).collect();
    let mut active = 0;
    while active <= ids.len() / 2 {
        match probes.next().await {
            Some(Some(true)) => active += 1,
            Some(_) => {}
            None => return false,
        }
    }
    true
}

//! Decides whether a member takes the leader's snapshot.
//!
//! A snapshot that loads with another checksum than the leader's state had has lost something. The
//! member refuses it and keeps what it has, so it never catches up, and never gets a vote.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::body::Body;
use tokio::time::sleep;

use crate::capacity::PEAK_PERCENT;
use crate::checksums::Checksums;
use crate::http::{Problem, retry_later};
use crate::machine::{Image, Snapshot};
use crate::member::{Member, list_voters};
use crate::node::Node;
use crate::snapshots::{self, Spooled};
use crate::types::{Metrics, Position, Vote};
use crate::{StateMachine, memory};

/// How long a member waits before it tries another snapshot from the same leader.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// What has happened since a leader last admitted the member.
#[derive(Default)]
pub struct Admission {
    accepts_data_loss: bool,
    refusal: Mutex<Option<Refusal>>,
}

struct Refusal {
    leader: Vote,
    index: Option<u64>,
    time: Instant,
}

impl Admission {
    pub fn new(accepts_data_loss: bool) -> Arc<Self> {
        Arc::new(Self { accepts_data_loss, refusal: Mutex::default() })
    }

    /// A refusal stops counting if another leader's log brings the member past that snapshot.
    pub fn has_refused_snapshot(&self, metrics: &Metrics) -> bool {
        let applied = metrics.last_applied.map(|entry| entry.index);
        self.refusal.lock().unwrap().as_ref().is_some_and(|refusal| refusal.index > applied)
    }

    fn is_waiting(&self, leader: &Vote) -> bool {
        let refusal = self.refusal.lock().unwrap();
        refusal
            .as_ref()
            .is_some_and(|one| one.leader == *leader && one.time.elapsed() < RETRY_DELAY)
    }
}

/// openraft sends a refused snapshot again at once, and each attempt costs both nodes a pass over
/// the data. Leaving the request unanswered slows down a leader of any version.
pub async fn delay_retry<M: StateMachine>(
    member: &Member<M>,
    leader: &Vote,
) -> Result<(), Problem> {
    if !member.admission().is_waiting(leader) {
        return Ok(());
    }
    eprintln!("Delaying the leader's next snapshot, because this node refused the previous one");
    while member.admission().is_waiting(leader) {
        sleep(Duration::from_millis(100)).await;
    }
    Err(retry_later("this node refused the previous snapshot, and is ready for a new one"))
}

/// Builds a new state beside the member's own, which stays in case the snapshot is unusable. If
/// both don't fit into memory, it stays only on the disk.
pub async fn load<M: StateMachine>(
    node: &Node<M>,
    member: &Member<M>,
    leader: &Vote,
    meta: Position,
    expected: Option<Checksums>,
    body: Body,
) -> Result<Snapshot<M>, Problem> {
    let (admission, metrics) = (member.admission(), member.metrics());
    let is_voter = member.has_joined(&metrics) && list_voters(&metrics).contains(&member.id);
    let expected = expected.filter(|_| is_voter || !admission.accepts_data_loss);
    let file = snapshots::receive(&node.folder.path, &mut body.into_data_stream()).await;
    let file = file
        .inspect_err(|error| eprintln!("Cannot receive the leader's snapshot: {error}"))
        .map_err(retry_later)?;
    let usage = memory::measure_usage();
    if node.capacity.exceeds(PEAK_PERCENT, usage + usage.max(file.state_bytes))
        && let Some(state) = member.machine.unload().await
    {
        memory::free(state).await;
    }
    let loaded = load_and_compare(file, expected).await;
    *admission.refusal.lock().unwrap() = loaded.is_err().then(|| Refusal {
        leader: leader.clone(),
        index: meta.last_log_id.map(|last| last.index),
        time: Instant::now(),
    });
    let snapshot = loaded
        .inspect_err(|reason| eprintln!("Refused the leader's snapshot: {reason}"))
        .map_err(retry_later)?;
    Ok(Snapshot { meta, snapshot })
}

async fn load_and_compare<M: StateMachine>(
    file: Spooled,
    expected: Option<Checksums>,
) -> Result<Image<M>, String> {
    let state = file.load().await.map_err(|error| format!("it can't be loaded: {error}"))?;
    let found = Checksums::compute(&state).await.ok();
    let reason = match (&found, expected) {
        (_, None) => return Ok(Image::Received(state, file, found)),
        (Some(ours), Some(theirs)) if !ours.contradicts(&theirs) => {
            return Ok(Image::Received(state, file, found));
        }
        (Some(_), _) => {
            "it loads with a different checksum than the leader's data has. Either the leader's \
             `save` or this release's `load` loses something"
        }
        (None, _) => "the checksum of the loaded state panicked",
    };
    memory::free(state).await;
    Err(reason.to_owned())
}

//! The node's background work.

use std::time::Duration;

use futures_util::StreamExt;
use tokio::time::sleep;

use crate::member::describe_failure;
use crate::node::Node;
use crate::peers::View;
use crate::{StateMachine, discovery};

const INTERVAL: Duration = Duration::from_millis(250);

/// Limits the log's size, and logs the error that stops a member.
pub async fn maintain_member<M: StateMachine>(node: &Node<M>) {
    let mut last_failure = None;
    loop {
        sleep(INTERVAL).await;
        let member = node.member();
        _ = member.compact_log().await; // a stopped member has nothing to compact
        let failure = describe_failure(&member.metrics());
        if let Some(message) = &failure
            && failure != last_failure
        {
            eprintln!("{message}");
        }
        last_failure = failure;
    }
}

/// The leader tells a member about its removal only once. A member that has lost its leader asks
/// the other nodes whether it missed that.
pub async fn watch_for_removal<M: StateMachine>(node: &Node<M>) {
    loop {
        sleep(INTERVAL).await;
        let own = View::of(&node.member());
        node.directory.remember(&own);
        if own.leader.is_none() && node.has_data() {
            let mut views = discovery::survey(node).await;
            while let Some(view) = views.next().await {
                view.check_removal(&node.member());
            }
        }
    }
}

//! Forms the first cluster.

use std::collections::BTreeMap;
use std::sync::{Arc, atomic::Ordering::SeqCst};
use std::{net::IpAddr, time::Duration};

use axum::{Json, Router, extract::State, http::StatusCode, routing::post};
use futures_util::future::join_all;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::folder::Identity;
use crate::http::{Problem, refuse, retry_later};
use crate::node::Node;
use crate::peers::{FAILURE_TIMEOUT, Standing, View};
use crate::status::insert;
use crate::types::{Incarnation, Location, Stuck};
use crate::{StateMachine, discovery};

#[derive(Deserialize)]
struct Bootstrap {
    cluster: String,
    nodes: Vec<Task>,
}

#[derive(Deserialize)]
struct Task {
    address: IpAddr,
    node: String,
}

pub fn routes<M: StateMachine>() -> Router<Arc<Node<M>>> {
    Router::new().route("/member", post(describe_node)).route("/bootstrap", post(bootstrap))
}

async fn describe_node<M: StateMachine>(State(node): State<Arc<Node<M>>>) -> Json<Value> {
    let (restarts, stuck) = (node.link.briefing.crashes.total, node.member().stuck());
    Json(describe(node.folder.identity(), node.has_data(), node.is_fresh(), restarts, stuck))
}

/// The response to `/member`, from the server or the supervisor.
pub fn describe(
    identity: Identity,
    data: bool,
    fresh: bool,
    restarts: u32,
    stuck: Option<Stuck>,
) -> Value {
    let mut reply =
        json!({"node": identity.id, "data": data, "fresh": fresh, "restarts": restarts});
    insert(&mut reply, "restored", identity.restored);
    insert(&mut reply, "stuck", stuck);
    reply
}

async fn bootstrap<M: StateMachine>(
    State(node): State<Arc<Node<M>>>,
    Json(request): Json<Bootstrap>,
) -> Result<(StatusCode, Json<Value>), Problem> {
    start_cluster(&node, request).await?;
    Ok((StatusCode::ACCEPTED, Json(json!({}))))
}

async fn start_cluster<M: StateMachine>(
    node: &Node<M>,
    Bootstrap { cluster, nodes }: Bootstrap,
) -> Result<(), Problem> {
    if !nodes.iter().any(|task| task.address == node.settings.address && task.node == node.id) {
        return Err(refuse("this task isn't one of the bootstrap nodes"));
    }
    if node.is_restoring.load(SeqCst) {
        return Err(refuse("this task is restoring a snapshot"));
    }
    let _lifecycle = node.lifecycle.lock().await;
    let member = node.member();
    if member.id != node.id || !member.adopt(&Incarnation::first(cluster))? {
        return Err(refuse("this task has already been in another cluster"));
    }
    member.log.update(|record| record.is_founder = true)?;
    if member.standing() != Standing::Running {
        return Err(retry_later("this node's server has just restarted"));
    }
    discovery::remember(node, &Vec::from_iter(nodes.iter().map(|task| task.address)));
    let voters = nodes.into_iter().map(|Task { address, node }| (node, Location { address }));
    // openraft refuses if the request is a repeat, or if a peer got it first and has asked for
    // this node's vote. In both cases the cluster has already started.
    if let Err(error) = member.raft.initialize(voters.collect::<BTreeMap<_, _>>()).await
        && !member.raft.is_initialized().await.map_err(retry_later)?
    {
        return Err(retry_later(error));
    }
    Ok(())
}

/// Forms a cluster of the founders on the command line, once all of them are running and none has
/// seen a cluster. The first to start it brings in the others.
pub async fn found_local_cluster<M: StateMachine>(node: Arc<Node<M>>) {
    let settings = node.settings;
    while !settings.founders.is_empty() && node.is_fresh() {
        let tasks = join_all(settings.founders.iter().map(|&address| async move {
            let view = View::fetch(settings, address, FAILURE_TIMEOUT).await?;
            view.incarnation.is_none().then_some(Task { address, node: view.id })
        }));
        if let Some(nodes) = tasks.await.into_iter().collect::<Option<Vec<_>>>()
            && let Some(cluster) = nodes.iter().map(|task| task.node.clone()).min()
            && let Err(problem) = start_cluster(&node, Bootstrap { cluster, nodes }).await
        {
            eprintln!("Cannot start the cluster: {}", problem.1);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

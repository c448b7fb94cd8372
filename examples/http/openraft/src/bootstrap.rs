//! The two endpoints on `raft.bootstrap_port`, through which quorumshift starts a new cluster.

use std::{collections::BTreeMap, net::IpAddr};

use axum::{Json, Router, extract::State, http::StatusCode, routing::post};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::Raft;
use crate::members::{Node, Problem, find_cluster, read_metrics, refuse, retry_later};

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

pub fn routes(raft: Raft, address: IpAddr) -> Router {
    Router::new()
        .route("/member", post(describe_node))
        .route("/bootstrap", post(start_cluster))
        .with_state((raft, address))
}

async fn describe_node(State((raft, _)): State<(Raft, IpAddr)>) -> Result<Json<Value>, Problem> {
    let has_data = raft.is_initialized().await.map_err(retry_later)?;
    Ok(Json(json!({"node": raft.node_id(), "data": has_data})))
}

async fn start_cluster(
    State((raft, own_address)): State<(Raft, IpAddr)>,
    Json(Bootstrap { cluster, nodes }): Json<Bootstrap>,
) -> Result<(StatusCode, Json<Value>), Problem> {
    if !nodes.iter().any(|task| task.address == own_address && task.node == *raft.node_id()) {
        return Err(refuse("this task isn't one of the bootstrap nodes"));
    }
    if find_cluster(&read_metrics(&raft)).is_ok_and(|own| own != cluster) {
        return Err(refuse("this task belongs to another cluster"));
    }
    let mut voters = BTreeMap::new();
    for Task { address, node } in nodes {
        voters.insert(node, Node { address, cluster: cluster.clone() });
    }
    // openraft refuses if the request is a repeat, or if a peer got it first and has asked for
    // this node's vote. In both cases the cluster has already started.
    if let Err(error) = raft.initialize(voters).await
        && !raft.is_initialized().await.map_err(retry_later)?
    {
        return Err(retry_later(error));
    }
    Ok((StatusCode::ACCEPTED, Json(json!({}))))
}

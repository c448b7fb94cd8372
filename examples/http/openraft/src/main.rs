//! An in-memory key-value store on openraft, without authentication or TLS.
//!
//! On ECS, a node gets its address from the task metadata endpoint. Elsewhere, pass the address as
//! the only argument. Every node starts outside the cluster, and waits to be bootstrapped or admitted.

mod api;
mod bootstrap;
mod members;
mod peers;
mod store;

use std::{env, error::Error, net::IpAddr, sync::Arc, time::Duration};

use axum::{Router, serve::ListenerExt};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

// These ports must match quorumshift.toml.
const SERVICE_PORT: u16 = 8080;
const RAFT_PORT: u16 = 8081;
const PEER_PORT: u16 = 7000;
const BOOTSTRAP_PORT: u16 = 2381;

openraft::declare_raft_types!(
    pub Types:
        D = store::Put,
        R = (),
        NodeId = String,
        Node = members::Node,
        // With the default type, each bootstrapped node's first log entry has a different ID. The
        // followers would discard theirs, and have no member list until the leader's arrived.
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, String>,
);
type Raft = openraft::Raft<Types, store::Store>;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // Ignore SIGTERM, so that quorumshift can remove this node before ECS kills it.
    let _sigterm = signal(SignalKind::terminate())?;

    let http = reqwest::Client::builder()
        .no_proxy()
        .connect_timeout(Duration::from_millis(500))
        .timeout(Duration::from_secs(5))
        .build()?;
    let address = find_own_address(&http).await?;

    // A restart loses the log and the vote, so each process needs a new ID. If you keep the log on
    // disk, store the ID with it.
    let id = uuid::Uuid::new_v4().simple().to_string();
    eprintln!("Starting node {id} on {address}");

    let config = openraft::Config {
        heartbeat_interval: 250,
        election_timeout_min: 1000,
        election_timeout_max: 2000,
        install_snapshot_timeout: 30_000,
        snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(500),
        max_in_snapshot_log_to_keep: 100,
        // A removed voter may never learn of its removal. Without pre-vote, it would keep raising
        // its term, and depose the leader when a rollback admits it again.
        enable_pre_vote: Some(true),
        ..Default::default()
    };
    let store = store::Store::default();
    let network = peers::Network(http.clone());
    let log = store::Log::default();
    let raft = Raft::new(id, Arc::new(config), network, log, store.clone()).await?;

    let api = api::Api { raft: raft.clone(), store, http: http.clone() };
    let peer_routes = peers::routes(raft.clone()).merge(api::peer_routes(api.clone()));
    let wait = raft.wait(None);
    let stopped = wait.metrics(|metrics| metrics.running_state.is_err(), "a fatal error");
    tokio::select! {
        result = serve(address, SERVICE_PORT, api::routes(api)) => result,
        result = serve(address, RAFT_PORT, members::routes(raft.clone(), http)) => result,
        result = serve(address, PEER_PORT, peer_routes) => result,
        result = serve(address, BOOTSTRAP_PORT, bootstrap::routes(raft.clone(), address)) => result,
        state = stopped => Err(format!("Raft has stopped: {:?}", state?.running_state).into()),
    }
}

async fn serve(address: IpAddr, port: u16, routes: Router) -> Result<(), Box<dyn Error>> {
    let listener = TcpListener::bind((address, port))
        .await
        .map_err(|error| format!("Cannot listen on {address}:{port}: {error}"))?
        .tap_io(|connection| _ = connection.set_nodelay(true));
    Ok(axum::serve(listener, routes).await?)
}

async fn find_own_address(http: &reqwest::Client) -> Result<IpAddr, Box<dyn Error>> {
    if let Some(argument) = env::args().nth(1) {
        return Ok(argument.parse().map_err(|_| format!("{argument} isn't an IP address"))?);
    }
    let url = env::var("ECS_CONTAINER_METADATA_URI_V4")
        .map_err(|_| "Outside ECS, pass this node's IP address, as in `kv 127.0.0.1`")?;
    let container: serde_json::Value = http.get(url).send().await?.json().await?;
    let address = container["Networks"][0]["IPv4Addresses"][0].as_str();
    Ok(address.ok_or("The task's metadata has no IPv4 address")?.parse()?)
}

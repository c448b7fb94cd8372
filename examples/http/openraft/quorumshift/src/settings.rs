//! Reads the node's address and ports from the arguments, the environment and ECS.

use std::net::{IpAddr, SocketAddr};
use std::{env, str::FromStr, time::Duration};

use axum::{body::Body, http::Request};
use serde_json::Value;

use crate::{Error, http};

const METADATA_VARIABLE: &str = "ECS_CONTAINER_METADATA_URI_V4";

pub struct Settings {
    pub address: IpAddr,
    /// The voters of a new local cluster. On ECS, quorumshift chooses them.
    pub founders: Vec<IpAddr>,
    /// The DNS name that lists the service's tasks.
    pub peers: Option<String>,
    pub service_port: u16,
    pub raft_port: u16,
    pub peer_port: u16,
    pub bootstrap_port: u16,
    /// The time between SIGTERM and SIGKILL.
    pub stop_timeout: Duration,
}

impl Settings {
    /// The arguments are `[ADDRESS [FOUNDER...]]`.
    pub async fn read() -> Result<Self, Error> {
        let parse = |text: String| text.parse().map_err(|_| format!("{text} isn't an IP address"));
        let arguments: Vec<IpAddr> = env::args().skip(1).map(parse).collect::<Result<_, _>>()?;
        let (address, founders) = match arguments.split_first() {
            Some((address, founders)) => (*address, founders.to_vec()),
            None => (fetch_task_address().await?, Vec::new()),
        };
        if !founders.is_empty() && !founders.contains(&address) {
            return Err(format!("List {address} among the founders, or pass no founders").into());
        }
        Ok(Self {
            address,
            founders,
            peers: env::var("QUORUMSHIFT_PEERS").ok(),
            service_port: read_number("QUORUMSHIFT_SERVICE_PORT", 8080)?,
            raft_port: read_number("QUORUMSHIFT_RAFT_PORT", 8081)?,
            peer_port: read_number("QUORUMSHIFT_PEER_PORT", 7000)?,
            bootstrap_port: read_number("QUORUMSHIFT_BOOTSTRAP_PORT", 2381)?,
            stop_timeout: Duration::from_secs(read_number("QUORUMSHIFT_STOP_SECONDS", 30)?),
        })
    }

    pub fn peer(&self, address: IpAddr) -> SocketAddr {
        (address, self.peer_port).into()
    }
}

fn read_number<T: FromStr>(name: &str, default: T) -> Result<T, String> {
    let Ok(text) = env::var(name) else { return Ok(default) };
    text.parse().map_err(|_| format!("{name} must be a number from 0 to 65535, but is `{text}`"))
}

pub fn is_on_ecs() -> bool {
    env::var_os(METADATA_VARIABLE).is_some()
}

/// `path` is empty for the container's metadata, and `/task` for the task's.
pub async fn fetch_metadata(path: &str) -> Result<Value, Error> {
    let url = env::var(METADATA_VARIABLE)? + path;
    let reply = http::send::<Value>(Request::get(url).body(Body::empty())?);
    Ok(tokio::time::timeout(Duration::from_secs(10), reply)
        .await
        .map_err(|_| "ECS's task metadata endpoint didn't respond")?
        .map_err(|problem| format!("Cannot read the task's metadata: {}", problem.1))?)
}

async fn fetch_task_address() -> Result<IpAddr, Error> {
    if !is_on_ecs() {
        return Err("Outside ECS, pass this node's IP address as the first argument".into());
    }
    let container = fetch_metadata("").await?;
    let address = container["Networks"][0]["IPv4Addresses"][0].as_str();
    Ok(address.ok_or("The task's metadata has no IPv4 address")?.parse()?)
}

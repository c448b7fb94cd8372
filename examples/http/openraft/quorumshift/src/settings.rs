//! Reads the node's address, ports and memory limit from the arguments, the environment and ECS.

use std::net::{IpAddr, SocketAddr};
use std::{env, str::FromStr, time::Duration};

use axum::{body::Body, http::Request};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Error, http};

const METADATA_VARIABLE: &str = "ECS_CONTAINER_METADATA_URI_V4";

/// The supervisor reads these once, so a restart depends on nothing outside the task.
#[derive(Clone, Serialize, Deserialize)]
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
    pub health_port: Option<u16>,
    pub health_path: Option<String>,
    /// Only a task does, because local nodes share their host.
    pub serves_localhost: bool,
    /// In bytes. It's `None` if ECS doesn't report one.
    pub memory_limit: Option<u64>,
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
            peers: read_text("QUORUMSHIFT_PEERS"),
            service_port: read_number("QUORUMSHIFT_SERVICE_PORT", 8080)?,
            raft_port: read_number("QUORUMSHIFT_RAFT_PORT", 8081)?,
            peer_port: read_number("QUORUMSHIFT_PEER_PORT", 7000)?,
            bootstrap_port: read_number("QUORUMSHIFT_BOOTSTRAP_PORT", 2381)?,
            health_port: Some(read_number("QUORUMSHIFT_HEALTH_PORT", 0)?).filter(|port| *port > 0),
            health_path: read_text("QUORUMSHIFT_HEALTH_PATH"),
            serves_localhost: arguments.is_empty(),
            memory_limit: fetch_memory_limit().await?,
            stop_timeout: Duration::from_secs(read_number("QUORUMSHIFT_STOP_SECONDS", 30)?),
        })
    }

    /// The node answers the health check on all its other ports anyway.
    pub fn find_separate_health_port(&self) -> Option<u16> {
        let others = [self.service_port, self.raft_port, self.peer_port, self.bootstrap_port];
        self.health_port.filter(|port| !others.contains(port))
    }

    pub fn peer(&self, address: IpAddr) -> SocketAddr {
        (address, self.peer_port).into()
    }
}

fn read_text(name: &str) -> Option<String> {
    env::var(name).ok().filter(|text| !text.is_empty())
}

fn read_number<T: FromStr>(name: &str, default: T) -> Result<T, String> {
    let Some(text) = read_text(name) else { return Ok(default) };
    text.parse()
        .map_err(|_| format!("{name} must be a number, and a port at most 65535, but is `{text}`"))
}

fn is_on_ecs() -> bool {
    env::var_os(METADATA_VARIABLE).is_some()
}

/// `path` is empty for the container's metadata, and `/task` for the task's.
async fn fetch_metadata(path: &str) -> Result<Value, Error> {
    let url = env::var(METADATA_VARIABLE)? + path;
    let reply = http::send::<Value>(Request::get(url).body(Body::empty())?);
    Ok(tokio::time::timeout(Duration::from_secs(10), reply)
        .await
        .map_err(|_| "ECS's task metadata endpoint didn't respond")?
        .map_err(|problem| format!("Cannot read the task's metadata: {}", problem.1))?)
}

/// Returns the task's or the container's limit, whichever is lower. Outside ECS, there's none unless
/// the variable sets it.
async fn fetch_memory_limit() -> Result<Option<u64>, Error> {
    let default = if is_on_ecs() { 0 } else { u64::MAX };
    let configured =
        Some(read_number("QUORUMSHIFT_MEMORY_MIB", default)?).filter(|limit| *limit > 0);
    let (task, container) = tokio::join!(fetch_metadata("/task"), fetch_metadata(""));
    let read = |metadata: Value| metadata["Limits"]["Memory"].as_u64().filter(|limit| *limit > 0);
    let reported = [task, container].into_iter().flatten().filter_map(read).min();
    Ok(reported.or(configured).map(|mebibytes| mebibytes.saturating_mul(1 << 20)))
}

async fn fetch_task_address() -> Result<IpAddr, Error> {
    if !is_on_ecs() {
        return Err("Outside ECS, pass this node's IP address as the first argument".into());
    }
    let container = fetch_metadata("").await?;
    let address = container["Networks"][0]["IPv4Addresses"][0].as_str();
    Ok(address.ok_or("The task's metadata has no IPv4 address")?.parse()?)
}

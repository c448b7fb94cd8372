//! Serves your routes on every node, by running them on the leader.
//!
//! The load balancer sends a task traffic before it has joined the cluster, and after it has been
//! removed. A forwarded request always goes to the same path on the peer port, and carries its own
//! path in a header, so that users can't reach the other endpoints on that port.

use std::{sync::Arc, time::Duration};

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, Version, header, request::Parts};
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, stream};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use serde_json::json;
use tokio::time::{Instant, sleep};
use tower::ServiceExt;

use crate::cluster::{Cluster, TIMEOUT, Unavailable};
use crate::discovery::{Leader, find_leader};
use crate::http::{CLIENT, Problem};
use crate::node::Node;
use crate::peers::{FAILURE_TIMEOUT, View};
use crate::{Error, StateMachine};

pub const PATH: &str = "/forwarded";
const TARGET: &str = "quorumshift-target";
const INCARNATION: &str = "quorumshift-incarnation";
/// Marks the response to a request that had no effect, and can be sent to another node.
const REPEATABLE: &str = "quorumshift-repeatable";
/// A larger body is streamed, so its request can be sent only once.
const MAX_BUFFERED_BYTES: usize = 4 << 20;
const RETRY_DELAY: Duration = Duration::from_millis(50);

pub struct Forwarder<M: StateMachine> {
    pub node: Arc<Node<M>>,
    pub routes: Router,
    pub health_path: String,
}

impl<M: StateMachine> Forwarder<M> {
    /// Handles a request on the service port.
    pub async fn serve_user(&self, request: Request) -> Result<Response, Problem> {
        if request.uri().path() == self.health_path {
            // Even without a quorum, or ECS would stop the surviving tasks and lose their data.
            return Ok("OK".into_response());
        }
        let (head, mut payload) = split(request).await?;
        let deadline = Instant::now() + TIMEOUT;
        if matches!(payload, Payload::Streamed(_)) {
            self.node.directory.forget_leader(); // there is no second try if it's outdated
        }
        while Instant::now() < deadline {
            if let Some(leader) = find_leader(&self.node).await {
                let Some(body) = payload.take() else { break };
                let request = Request::from_parts(head.clone(), body);
                let response = if leader.address == self.node.settings.address {
                    self.run_locally(request).await
                } else {
                    self.run_remotely(request, &leader).await
                };
                match response {
                    Some(response) => return Ok(response),
                    None => self.node.directory.forget_leader(),
                }
            }
            sleep(RETRY_DELAY).await;
        }
        Ok(Unavailable::NotLeader.into_response())
    }

    /// Handles a request that another node has forwarded. It's never forwarded again.
    pub async fn serve_peer(&self, request: Request) -> Result<Response, Problem> {
        // Read the body even to refuse it. Otherwise, the sender may see only a broken connection.
        let (mut head, mut payload) = split(request).await?;
        let target = head.headers.remove(TARGET).and_then(|uri| uri.as_bytes().try_into().ok());
        let incarnation = head.headers.remove(INCARNATION);
        let incarnation = incarnation.and_then(|json| serde_json::from_slice(json.as_bytes()).ok());
        if incarnation.as_ref() == self.node.member().incarnation.get()
            && let (Some(uri), Some(body)) = (target, payload.take())
        {
            head.uri = uri;
            if let Some(mut response) = self.run_locally(Request::from_parts(head, body)).await {
                response.headers_mut().remove(REPEATABLE);
                return Ok(response);
            }
        }
        Ok(([(REPEATABLE, "true")], Unavailable::NotLeader).into_response())
    }

    /// Returns `None` if this node isn't the leader, and the request had no effect.
    async fn run_locally(&self, mut request: Request) -> Option<Response> {
        if View::of(&self.node.member()).leader != Some(self.node.settings.address) {
            return None;
        }
        let cluster = Cluster::new(self.node.clone());
        request.extensions_mut().insert(cluster.clone());
        let Ok(response) = self.routes.clone().oneshot(request).await;
        (response.status().is_success() || !cluster.is_repeatable()).then_some(response)
    }

    /// Returns `None` if it's safe to send the request again.
    async fn run_remotely(&self, request: Request, leader: &Leader) -> Option<Response> {
        let is_read = request.method().is_safe();
        let upgrade = request.extensions().get::<OnUpgrade>().cloned();
        let request = match self.readdress(request, leader) {
            Ok(request) => request,
            Err(error) => return Some(reject(error).into_response()),
        };
        let reply = tokio::select! {
            reply = CLIENT.request(request) => Some(reply),
            () = self.wait_for_failure(leader) => None,
        };
        match reply {
            Some(Ok(response)) if response.headers().contains_key(REPEATABLE) => None,
            Some(Ok(response)) => Some(relay(response.map(Body::new), upgrade)),
            Some(Err(error)) if error.is_connect() => None,
            _ if is_read => None,
            _ => {
                self.node.directory.forget_leader();
                Some(Unavailable::UnknownOutcome.into_response())
            }
        }
    }

    fn readdress(&self, mut request: Request, leader: &Leader) -> Result<Request, Error> {
        let target = request.uri().path_and_query().map_or("/", |path| path.as_str());
        let target = HeaderValue::from_str(target)?;
        let headers = request.headers_mut();
        remove_connection_headers(headers);
        headers.insert(TARGET, target);
        headers.insert(INCARNATION, json!(leader.incarnation).to_string().try_into()?);
        let peer = self.node.settings.peer(leader.address);
        *request.uri_mut() = Uri::try_from(format!("http://{peer}{PATH}"))?;
        *request.version_mut() = Version::HTTP_11;
        Ok(request)
    }

    /// A request has no time limit, since it may be a long poll. This ends it if the leader hangs.
    async fn wait_for_failure(&self, leader: &Leader) {
        loop {
            sleep(Duration::from_secs(1)).await;
            if View::fetch(&self.node.settings, leader.address, FAILURE_TIMEOUT).await.is_none() {
                return;
            }
        }
    }
}

enum Payload {
    Buffered(Bytes),
    Streamed(Option<Body>),
}

impl Payload {
    fn take(&mut self) -> Option<Body> {
        match self {
            Self::Buffered(bytes) => Some(bytes.clone().into()),
            Self::Streamed(body) => body.take(),
        }
    }
}

async fn split(request: Request) -> Result<(Parts, Payload), Problem> {
    let (mut head, body) = request.into_parts();
    // Drop what this crate's own router has recorded, which would confuse the next one.
    let upgrade = std::mem::take(&mut head.extensions).remove::<OnUpgrade>();
    if let Some(upgrade) = upgrade {
        head.extensions.insert(upgrade);
    }
    let (mut chunks, mut buffer) = (body.into_data_stream(), Vec::new());
    while let Some(chunk) = chunks.next().await {
        buffer.extend_from_slice(&chunk.map_err(reject)?);
        if buffer.len() > MAX_BUFFERED_BYTES {
            let body = Body::from_stream(stream::iter([Ok(buffer.into())]).chain(chunks));
            return Ok((head, Payload::Streamed(Some(body))));
        }
    }
    Ok((head, Payload::Buffered(buffer.into())))
}

/// Prepares the leader's response for the user, and connects the two if it accepts a WebSocket.
fn relay(mut response: Response, user: Option<OnUpgrade>) -> Response {
    remove_connection_headers(response.headers_mut());
    if response.status() == StatusCode::SWITCHING_PROTOCOLS
        && let Some(user) = user
    {
        let leader = hyper::upgrade::on(&mut response);
        tokio::spawn(async {
            if let Ok((user, leader)) = tokio::try_join!(user, leader) {
                let (mut user, mut leader) = (TokioIo::new(user), TokioIo::new(leader));
                _ = tokio::io::copy_bidirectional(&mut user, &mut leader).await;
            }
        });
    }
    response
}

fn remove_connection_headers(headers: &mut HeaderMap) {
    headers.remove(header::EXPECT);
    if !headers.contains_key(header::UPGRADE) {
        headers.remove(header::CONNECTION);
    }
}

fn reject(reason: impl std::fmt::Display) -> Problem {
    Problem(StatusCode::BAD_REQUEST, reason.to_string())
}

//! Serves your routes on every node, by running them on the leader.
//!
//! The load balancer sends a task traffic before it has joined the cluster, and after it has been
//! removed. A forwarded request always goes to the same path on the peer port, and carries its own
//! path in a header, so that users can't reach the other endpoints on that port.
//!
//! A request is sent again only if it's known to have had no effect, whatever its method.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, atomic::Ordering::SeqCst};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, Version, header, request::Parts};
use axum::response::{IntoResponse, Response};
use futures_util::FutureExt;
use http_body_util::BodyExt;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use serde_json::json;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep};
use tower::ServiceExt;

use crate::body::Payload;
use crate::cluster::{Cluster, TIMEOUT, Unavailable};
use crate::discovery::{Leader, find_leader};
use crate::http::{CLIENT, GRPC_CLIENT, Problem};
use crate::listeners::Health;
use crate::node::Node;
use crate::peers::{FAILURE_TIMEOUT, View};
use crate::{Error, StateMachine};

pub const PATH: &str = "/forwarded";
const TARGET: &str = "quorumshift-target";
const INCARNATION: &str = "quorumshift-incarnation";
/// Marks the response to a request that had no effect, and can be sent to another node.
const REPEATABLE: &str = "quorumshift-repeatable";
const RETRY_DELAY: Duration = Duration::from_millis(50);

pub struct Forwarder<M: StateMachine> {
    pub node: Arc<Node<M>>,
    pub routes: Router,
    pub health: Health,
}

/// Counts as one of the node's connections until it's dropped.
struct Connection<M: StateMachine>(Arc<Node<M>>);

impl<M: StateMachine> Connection<M> {
    fn open(node: &Arc<Node<M>>) -> Self {
        node.connections.fetch_add(1, SeqCst);
        Self(node.clone())
    }

    /// Keeps counting until the response's last byte.
    fn attach(self, response: Response) -> Response {
        response.map(|body| {
            Body::new(body.map_err(move |error| {
                let _connection = &self;
                error
            }))
        })
    }
}

impl<M: StateMachine> Drop for Connection<M> {
    fn drop(&mut self) {
        self.0.connections.fetch_sub(1, SeqCst);
    }
}

impl<M: StateMachine> Forwarder<M> {
    /// Handles a request on the service port.
    pub async fn serve_user(&self, request: Request) -> Response {
        if let Some(response) = self.health.answer(&request) {
            return response;
        }
        Connection::open(&self.node).attach(self.run_on_leader(request).await.into_response())
    }

    async fn run_on_leader(&self, request: Request) -> Result<Response, Problem> {
        let (head, mut payload, _reservation) = self.split(request).await?;
        // The leader relays its own WebSockets too, so that it can count them until they close.
        let is_upgrade = head.extensions.get::<OnUpgrade>().is_some();
        let deadline = Instant::now() + TIMEOUT;
        if matches!(payload, Payload::Streamed(_)) {
            self.node.directory.forget_leader(); // there is no second try if it's outdated
        }
        while Instant::now() < deadline {
            if let Some(leader) = find_leader(&self.node).await {
                let Some(body) = payload.take() else { break };
                let request = Request::from_parts(head.clone(), body);
                let response = if leader.address == self.node.settings.address && !is_upgrade {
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
        let (mut head, mut payload, _reservation) = self.split(request).await?;
        let target = head.headers.remove(TARGET).and_then(|uri| uri.as_bytes().try_into().ok());
        let incarnation = head.headers.remove(INCARNATION);
        let incarnation = incarnation.and_then(|json| serde_json::from_slice(json.as_bytes()).ok());
        if incarnation == self.node.member().incarnation()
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
        if !self.node.member().leads() {
            return None;
        }
        let cluster = Cluster::new(self.node.clone());
        request.extensions_mut().insert(cluster.clone());
        // A closed connection would make the sender think that the leader had failed.
        let handler = AssertUnwindSafe(self.routes.clone().oneshot(request)).catch_unwind();
        let Ok(Ok(response)) = handler.await else {
            let problem = Problem(StatusCode::INTERNAL_SERVER_ERROR, "the handler panicked".into());
            return Some(problem.into_response());
        };
        let has_succeeded = response.status().is_success()
            && response.headers().get("grpc-status").is_none_or(|code| code == "0");
        (has_succeeded || !cluster.is_repeatable()).then_some(response)
    }

    /// Returns `None` if it's safe to send the request again.
    async fn run_remotely(&self, request: Request, leader: &Leader) -> Option<Response> {
        let client =
            if is_grpc(request.version(), request.headers()) { &GRPC_CLIENT } else { &CLIENT };
        let upgrade = request.extensions().get::<OnUpgrade>().cloned();
        let request = match self.readdress(request, leader) {
            Ok(request) => request,
            Err(error) => return Some(reject(error).into_response()),
        };
        let reply = tokio::select! {
            reply = client.request(request) => Some(reply),
            () = self.wait_for_failure(leader) => None,
        };
        match reply {
            Some(Ok(response)) if response.headers().contains_key(REPEATABLE) => None,
            Some(Ok(response)) => Some(self.relay(response.map(Body::new), upgrade)),
            Some(Err(error)) if error.is_connect() => None,
            _ => {
                self.node.directory.forget_leader();
                Some(Unavailable::UnknownOutcome.into_response())
            }
        }
    }

    fn readdress(&self, mut request: Request, leader: &Leader) -> Result<Request, Error> {
        let target = request.uri().path_and_query().map_or("/", |path| path.as_str());
        let target = HeaderValue::from_str(target)?;
        // HTTP/2 has the host in its URI.
        let host = request.uri().authority().map(|host| HeaderValue::from_str(host.as_str()));
        if !is_grpc(request.version(), request.headers()) {
            *request.version_mut() = Version::HTTP_11;
        }
        let headers = request.headers_mut();
        if let Some(host) = host {
            headers.entry(header::HOST).or_insert(host?);
        }
        remove_connection_headers(headers);
        headers.insert(TARGET, target);
        headers.insert(INCARNATION, json!(leader.incarnation).to_string().try_into()?);
        let peer = self.node.settings.peer(leader.address);
        *request.uri_mut() = Uri::try_from(format!("http://{peer}{PATH}"))?;
        Ok(request)
    }

    /// A request has no time limit, since it may be a long poll. This ends it if the leader hangs.
    async fn wait_for_failure(&self, leader: &Leader) {
        loop {
            sleep(Duration::from_secs(1)).await;
            if View::fetch(self.node.settings, leader.address, FAILURE_TIMEOUT).await.is_none() {
                return;
            }
        }
    }

    async fn split(
        &self,
        request: Request,
    ) -> Result<(Parts, Payload, Option<OwnedSemaphorePermit>), Problem> {
        let (mut head, body) = request.into_parts();
        // Drop what this crate's own router has recorded, which would confuse the next one.
        let upgrade = std::mem::take(&mut head.extensions).remove::<OnUpgrade>();
        if let Some(upgrade) = upgrade {
            head.extensions.insert(upgrade);
        }
        if is_grpc(head.version, &head.headers) {
            return Ok((head, Payload::record(body), None));
        }
        let (payload, reservation) = Payload::read(body, &self.node.capacity).await?;
        Ok((head, payload, reservation))
    }

    /// Prepares the leader's response for the user, and connects the two if it accepts a WebSocket.
    fn relay(&self, mut response: Response, user: Option<OnUpgrade>) -> Response {
        remove_connection_headers(response.headers_mut());
        if response.status() == StatusCode::SWITCHING_PROTOCOLS
            && let Some(user) = user
        {
            let (leader, connection) =
                (hyper::upgrade::on(&mut response), Connection::open(&self.node));
            tokio::spawn(async {
                let _connection = connection;
                if let Ok((user, leader)) = tokio::try_join!(user, leader) {
                    let (mut user, mut leader) = (TokioIo::new(user), TokioIo::new(leader));
                    _ = tokio::io::copy_bidirectional(&mut user, &mut leader).await;
                }
            });
        }
        response
    }
}

fn is_grpc(version: Version, headers: &HeaderMap) -> bool {
    let kind = headers.get(header::CONTENT_TYPE);
    version == Version::HTTP_2
        && kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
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

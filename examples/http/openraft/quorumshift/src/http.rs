//! HTTP requests to other nodes, and error responses.

use std::{fmt::Display, io, net::SocketAddr, sync::LazyLock, time::Duration};

use axum::Json;
use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode, header::CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use hyper_util::client::legacy::{Client, connect::HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::json;

use crate::Error;

const MAX_REPLY_BYTES: usize = 1 << 20;

type HttpClient = Client<HttpConnector, Body>;

pub static CLIENT: LazyLock<HttpClient> = LazyLock::new(|| build_client(false));
pub static GRPC_CLIENT: LazyLock<HttpClient> = LazyLock::new(|| build_client(true));

fn build_client(is_http2: bool) -> HttpClient {
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    connector.set_connect_timeout(Some(Duration::from_millis(500)));
    // A snapshot has no time limit, so this is what detects that its recipient has vanished.
    connector.set_keepalive(Some(Duration::from_secs(5)));
    connector.set_keepalive_interval(Some(Duration::from_secs(2)));
    Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .http2_only(is_http2)
        .build(connector)
}

/// Posts JSON, and parses the reply.
pub async fn call<T: DeserializeOwned>(
    peer: SocketAddr,
    path: &str,
    body: &impl Serialize,
    timeout: Duration,
) -> Result<T, Problem> {
    let request = Request::post(format!("http://{peer}{path}"))
        .header(CONTENT_TYPE, "application/json")
        .body(serde_json::to_vec(body).map_err(retry_later)?.into())
        .map_err(retry_later)?;
    let reply = tokio::time::timeout(timeout, send(request)).await;
    reply.map_err(|_| retry_later(format!("{peer} didn't respond in time")))?
}

/// Parses the reply as JSON. If the recipient refuses the request, so does the returned problem.
pub async fn send<T: DeserializeOwned>(request: Request<Body>) -> Result<T, Problem> {
    let url = request.uri().clone();
    let exchange = async {
        let (head, body) = CLIENT.request(request).await?.into_parts();
        Ok::<_, Error>((head.status, to_bytes(Body::new(body), MAX_REPLY_BYTES).await?))
    };
    let (status, body) = exchange.await.map_err(|error| retry_later(format!("{url}: {error}")))?;
    if status.is_success() {
        return serde_json::from_slice(&body).map_err(retry_later);
    }
    let details: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
    let reason = format!("{url}: {}", details["error"].as_str().unwrap_or(status.as_str()));
    Err(if status == StatusCode::CONFLICT { refuse(reason) } else { retry_later(reason) })
}

#[derive(Clone, Debug)]
pub struct Problem(pub StatusCode, pub String);

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        (self.0, Json(json!({"error": self.1}))).into_response()
    }
}

impl From<io::Error> for Problem {
    fn from(error: io::Error) -> Self {
        retry_later(format!("Cannot use this task's disk: {error}"))
    }
}

pub fn refuse(reason: impl Display) -> Problem {
    Problem(StatusCode::CONFLICT, reason.to_string())
}

pub fn retry_later(reason: impl Display) -> Problem {
    Problem(StatusCode::SERVICE_UNAVAILABLE, reason.to_string())
}

pub fn not_the_leader() -> Problem {
    Problem(StatusCode::MISDIRECTED_REQUEST, "this node isn't the leader".into())
}

//! Handlers that put the forwarding code into situations that the ledger's own API can't.

use std::time::Duration;

use axum::extract::{Path, Request};
use axum::http::{StatusCode, header};
use axum::routing::{any, get, post};
use axum::{Json, Router, response::IntoResponse};
use hyper_util::rt::TokioIo;
use quorumshift::{Cluster, Server, Unavailable};

use crate::ledger::{Ledger, Posting};

pub fn routes(background: Cluster<Ledger>) -> Router {
    Router::new()
        .route("/wait", post(wait_for_gate))
        .route("/deposit-and-wait/{account}", post(deposit_and_wait))
        .route("/not-a-number", post(async |cluster| deposit(&cluster, "a", f64::NAN).await))
        .route("/background", post(async move || deposit(&background, "a", 1.0).await))
        .route("/upgrade", get(echo_after_upgrade))
        .route("/mirror/{*rest}", any(mirror))
}

/// Adds a local route and a leader's job, or fails if the test has created a file.
pub fn extend(server: Server<Ledger>) -> Server<Ledger> {
    assert!(!std::env::temp_dir().join("fail-at-startup").exists(), "a planted bug");
    let describe = async |cluster: Cluster<Ledger>| {
        Json((cluster.status(), cluster.read_local(|ledger| ledger.balance("a")).await))
    };
    server.local(Router::new().route("/local", get(describe))).on_leader(async |_| {
        let _job = Job;
        eprintln!("the job has started");
        std::future::pending().await
    })
}

struct Job;

impl Drop for Job {
    fn drop(&mut self) {
        eprintln!("the job was cancelled");
    }
}

async fn deposit(cluster: &Cluster<Ledger>, account: &str, amount: f64) -> Result<(), Unavailable> {
    cluster.write(Posting { account: account.into(), amount }).await.map(drop)
}

/// Returns when the account `gate` has money, or when this node stops leading.
async fn wait_for_gate(cluster: Cluster<Ledger>) -> Result<(), Unavailable> {
    eprintln!("waiting for the gate");
    while cluster.read(|ledger| ledger.balance("gate") == 0.0).await? {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

async fn deposit_and_wait(
    cluster: Cluster<Ledger>,
    Path(account): Path<String>,
) -> Result<(), Unavailable> {
    deposit(&cluster, &account, 1.0).await?;
    wait_for_gate(cluster).await
}

async fn echo_after_upgrade(request: Request) -> impl IntoResponse {
    tokio::spawn(async {
        let connection = TokioIo::new(hyper::upgrade::on(request).await.unwrap());
        let (mut reader, mut writer) = tokio::io::split(connection);
        tokio::io::copy(&mut reader, &mut writer).await
    });
    let headers = [(header::CONNECTION, "upgrade"), (header::UPGRADE, "websocket")];
    (StatusCode::SWITCHING_PROTOCOLS, headers)
}

/// Responds with the request's body, and with its method, path and host in a header.
async fn mirror(request: Request) -> impl IntoResponse {
    let host = request.headers()[header::HOST].to_str().unwrap();
    let seen = format!("{} {} {host}", request.method(), request.uri());
    ([("seen", seen)], axum::body::to_bytes(request.into_body(), usize::MAX).await.unwrap())
}

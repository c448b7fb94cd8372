//! The test server in Rust. ../__init__.py describes its API.

mod store;

use std::env;

use axum::extract::{DefaultBodyLimit, Path, Request};
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::routing::{any, get, post};
use axum::{Json, Router, body::Body, response::IntoResponse};
use http_body_util::BodyExt;
use hyper_util::rt::TokioIo;
use quorumshift::{Error, Server, Unavailable};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use crate::store::Store;

type Cluster = quorumshift::Cluster<Store>;
type Reply = Result<Json<Value<Option<String>>>, Unavailable>;

#[derive(Serialize, Deserialize)]
struct Value<T> {
    value: T,
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let routes = Router::new()
        .route("/kv/{key}", get(read).put(put))
        .route("/add/{key}", any(add))
        .route("/poison/{how}", post(poison))
        .route("/all", get(read_all))
        .route("/session", get(serve_session))
        .route("/private", post(StatusCode::UNAUTHORIZED))
        .route("/test.Echo/Stream", post(echo))
        .layer(DefaultBodyLimit::disable());
    Server::<Store>::start().await?.serve("/health", routes).await
}

async fn write(cluster: Cluster, operation: &str, key: String, value: String) -> Reply {
    Ok(Json(Value { value: Some(cluster.write((operation.into(), key, value)).await?) }))
}

async fn put(cluster: Cluster, Path(key): Path<String>, Json(body): Json<Value<String>>) -> Reply {
    write(cluster, "put", key, body.value).await
}

async fn add(cluster: Cluster, Path(key): Path<String>, uri: Uri) -> Reply {
    let reply = write(cluster, "add", key, String::new()).await?;
    assert!(uri.query() != Some("panic"), "a bug in the handler");
    Ok(reply)
}

async fn poison(cluster: Cluster, Path(how): Path<String>) -> Reply {
    write(cluster, &how, "poison".into(), String::new()).await
}

async fn read(cluster: Cluster, Path(key): Path<String>) -> Reply {
    Ok(Json(Value { value: cluster.read(|store| store.get(&key)).await? }))
}

async fn read_all(cluster: Cluster) -> impl IntoResponse {
    cluster.read(Store::short_values).await.map(Json)
}

async fn serve_session(cluster: Cluster, request: Request) -> impl IntoResponse {
    tokio::spawn(async move {
        let connection = TokioIo::new(hyper::upgrade::on(request).await.ok()?);
        let (reader, mut writer) = tokio::io::split(connection);
        let mut lines = BufReader::new(reader).lines();
        while let Some(key) = lines.next_line().await.ok()? {
            let value = cluster.read(|store| store.get(&key)).await.ok()??;
            writer.write_all(format!("{value}\n").as_bytes()).await.ok()?;
        }
        Some(())
    });
    let headers = [(header::CONNECTION, "upgrade"), (header::UPGRADE, "websocket")];
    (StatusCode::SWITCHING_PROTOCOLS, headers)
}

async fn echo(request: Request) -> impl IntoResponse {
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", 0.into());
    trailers.insert("node", env::args().nth(1).unwrap().parse().unwrap());
    let body = request.into_body().with_trailers(async { Some(Ok(trailers)) });
    ([(header::CONTENT_TYPE, "application/grpc")], Body::new(body))
}

//! An in-memory key-value store: `PUT /kv/KEY` with `{"value": "..."}`, and `GET /kv/KEY`.

mod store;

use axum::extract::{DefaultBodyLimit, Path};
use axum::{Json, Router, routing::get};
use quorumshift::{Cluster, Error, Server, Unavailable};
use serde::{Deserialize, Serialize};

use crate::store::{Put, Store};

#[derive(Serialize, Deserialize)]
struct Body<T> {
    value: T,
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let routes = Router::new()
        .route("/kv/{key}", get(read).put(write))
        .layer(DefaultBodyLimit::max(16 << 20));
    Server::<Store>::start().await?.serve("/health", routes).await
}

async fn read(
    cluster: Cluster<Store>,
    Path(key): Path<String>,
) -> Result<Json<Body<Option<String>>>, Unavailable> {
    Ok(Json(Body { value: cluster.read(|store| store.get(&key)).await? }))
}

async fn write(
    cluster: Cluster<Store>,
    Path(key): Path<String>,
    Json(body): Json<Body<String>>,
) -> Result<Json<Body<String>>, Unavailable> {
    cluster.write(Put { key, value: body.value.clone() }).await?;
    Ok(Json(body))
}

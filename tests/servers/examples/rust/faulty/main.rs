//! Replaces the example's `main.rs`. It has the same store, with the faults that the words in
//! `FAULTS` name.

mod store;

use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex, Weak};
use std::{env, thread, time::Duration};

use axum::extract::{DefaultBodyLimit, Path};
use axum::{Json, Router, routing::get};
use quorumshift::{Cluster, Error, Server, StateMachine, Unavailable};
use serde::{Deserialize, Serialize};

use crate::store::{Put, Store};

const ERROR: &str = "cannot handle the secret value";
static LOADS: AtomicUsize = AtomicUsize::new(0);
static PREVIOUS: Mutex<Weak<()>> = Mutex::new(Weak::new());

#[derive(Clone, Default)]
struct Faulty<const NEW_FORMAT: bool> {
    store: Store,
    _alive: Arc<()>,
}

fn has(fault: &str) -> bool {
    env::var("FAULTS").is_ok_and(|faults| faults.split(' ').any(|word| word == fault))
}

fn lose_order_if(fault: &str, mut store: Store) -> Store {
    if has(fault) && store.get("order").is_some() {
        store.apply(Put { key: "order".into(), value: String::new() });
    }
    store
}

impl<const NEW_FORMAT: bool> StateMachine for Faulty<NEW_FORMAT> {
    type Command = Put;
    type Output = ();
    const CHECKSUM_FORMAT: &str = if NEW_FORMAT { "é" } else { "" };

    fn apply(&mut self, command: Put) {
        self.store.apply(command);
    }

    fn save(&self, writer: &mut impl Write) -> io::Result<()> {
        assert!(!has("save"), "{ERROR}");
        lose_order_if("lossy-writer", self.store.clone()).save(writer)
    }

    fn load(reader: &mut impl Read) -> io::Result<Self> {
        eprintln!("loading a snapshot");
        let alive = Arc::new(());
        let previous = std::mem::replace(&mut *PREVIOUS.lock().unwrap(), Arc::downgrade(&alive));
        assert!(!has("one-state") || previous.upgrade().is_none(), "two states are in memory");
        let earlier_loads = LOADS.fetch_add(1, SeqCst);
        if has("load") || has("reload") && earlier_loads % 2 == 1 {
            return Err(io::Error::other(ERROR));
        }
        if has("endless-first-load") && earlier_loads == 0 {
            loop {
                _ = reader.read(&mut [0; 1 << 16]).inspect_err(|error| eprintln!("{error}"))?;
                thread::sleep(Duration::from_millis(10));
            }
        }
        Ok(Self { store: lose_order_if("lossy-reader", Store::load(reader)?), _alive: alive })
    }

    fn checksum(&self) -> String {
        assert!(!has("checksum"), "{ERROR}");
        match self.store.get("checksum") {
            _ if NEW_FORMAT => format!("new {}", self.store.checksum()),
            Some(value) => value,
            None => self.store.checksum(),
        }
    }

    fn old_checksums(&self) -> Vec<(&'static str, String)> {
        let long = has("long-format").then(|| &*"x".repeat(1000).leak());
        let formats = NEW_FORMAT.then_some("").into_iter().chain(long);
        formats.map(|format| (format, self.store.checksum())).collect()
    }
}

#[derive(Serialize, Deserialize)]
struct Body {
    value: Option<String>,
}

async fn serve<const NEW_FORMAT: bool>() -> Result<(), Error> {
    let read = async |cluster: Cluster<Faulty<NEW_FORMAT>>, Path(key): Path<String>| {
        cluster.read(|state| Json(Body { value: state.store.get(&key) })).await
    };
    let write = async |cluster: Cluster<Faulty<NEW_FORMAT>>, Path(key), Json(body): Json<Body>| {
        cluster.write(Put { key, value: body.value.clone().unwrap_or_default() }).await?;
        Ok::<_, Unavailable>(Json(body))
    };
    let routes = Router::new().route("/kv/{key}", get(read).put(write));
    let routes = routes.layer(DefaultBodyLimit::disable());
    Server::<Faulty<NEW_FORMAT>>::start().await?.serve("/health", routes).await
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    if has("new-format") { serve::<true>().await } else { serve::<false>().await }
}

//! What the supervisor answers: the health port, and the other ports while no server does.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::{io, time::Duration};

use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::folder::Folder;
use crate::http::{Problem, refuse, retry_later};
use crate::link::Crashes;
use crate::listeners::{self, Health, Listeners};
use crate::settings::Settings;
use crate::status::describe_process;
use crate::types::Stuck;

/// A server usually starts sooner, and then serves the connections that have waited for it.
const DELAY: Duration = Duration::from_millis(300);
const RESTARTING: &str = "this node's server is restarting";

pub struct Standby {
    facts: Arc<Facts>,
    health: Health,
    /// Exists while the supervisor answers in place of a server.
    answering: Option<watch::Sender<()>>,
    /// Exists once the supervisor serves the health port.
    health_port: Option<watch::Sender<()>>,
}

struct Facts {
    folder: PathBuf,
    crashes: Mutex<Crashes>,
}

#[derive(Deserialize)]
pub struct Retirement {
    pub node: String,
}

impl Standby {
    pub fn new(settings: &Settings, folder: &Path) -> Self {
        let facts = Arc::new(Facts { folder: folder.to_owned(), crashes: Mutex::default() });
        Self { facts, health: Health::new(settings, None), answering: None, health_port: None }
    }

    pub fn start(&mut self, listeners: &Listeners, crashes: Crashes) -> io::Result<()> {
        *self.facts.crashes.lock().unwrap() = crashes;
        if self.answering.is_some() {
            return Ok(());
        }
        let (answering, stopping) = watch::channel(());
        self.answering = Some(answering);
        for (port, listener) in &listeners.0 {
            let routes = match port {
                listeners::Port::Service => Router::new(),
                listeners::Port::Raft => Router::new().route("/raft/status", get(report_status)),
                listeners::Port::Bootstrap => Router::new()
                    .route("/member", post(describe_node))
                    .route("/retire", post(retire)),
            };
            let routes =
                self.health.add_to(routes.with_state(self.facts.clone()), retry_later(RESTARTING));
            let (server, stopping) =
                (listeners::serve(listener, routes, stopping.clone())?, stopping.clone());
            tokio::spawn(async move {
                tokio::time::sleep(DELAY).await;
                if stopping.has_changed().is_ok() {
                    server.await;
                }
            });
        }
        Ok(())
    }

    /// Leaves the ports to a server that has started to serve.
    pub fn stop(&mut self, settings: &Settings, health_path: String) {
        self.answering = None;
        self.health = Health::new(settings, Some(&health_path));
        if let Some(port) = settings.find_separate_health_port()
            && self.health_port.is_none()
        {
            self.health_port = Some(self.serve_health_port(settings, port));
        }
    }

    /// This comes last and may fail, because the program or a sidecar may serve that port itself.
    fn serve_health_port(&self, settings: &Settings, port: u16) -> watch::Sender<()> {
        let (serving, stopping) = watch::channel(());
        let main = listeners::bind(settings.address, port).inspect_err(|error| {
            eprintln!("{error}. Whatever listens there has to pass the health check");
        });
        for listener in main.into_iter().chain(listeners::bind_localhost(settings, port)) {
            let routes = self.health.add_to(Router::new(), StatusCode::NOT_FOUND);
            match listeners::serve(&listener, routes, stopping.clone()) {
                Ok(server) => _ = tokio::spawn(server),
                Err(error) => eprintln!("Cannot serve the health port: {error}"),
            }
        }
        serving
    }
}

impl Facts {
    fn is_retired(&self) -> bool {
        let member = Folder::open(&self.folder).ok().and_then(|folder| folder.identity().member);
        member.is_some_and(|member| member.is_retired())
    }

    fn read(&self) -> (u32, Option<Stuck>) {
        let crashes = *self.crashes.lock().unwrap();
        (crashes.total, (crashes.is_loop() && !self.is_retired()).then_some(Stuck::CrashLoop))
    }
}

async fn report_status(State(facts): State<Arc<Facts>>) -> (StatusCode, Json<Value>) {
    let (restarts, stuck) = facts.read();
    let mut status = describe_process(restarts, stuck);
    status["error"] = RESTARTING.into();
    (StatusCode::SERVICE_UNAVAILABLE, Json(status))
}

async fn describe_node(State(facts): State<Arc<Facts>>) -> Result<Json<Value>, Problem> {
    let identity = Folder::open(&facts.folder).map_err(retry_later)?.identity();
    let (restarts, stuck) = facts.read();
    Ok(Json(crate::bootstrap::describe(identity, !facts.is_retired(), false, restarts, stuck)))
}

async fn retire(
    State(facts): State<Arc<Facts>>,
    Json(Retirement { node }): Json<Retirement>,
) -> Result<(StatusCode, Json<Value>), Problem> {
    let identity = Folder::open(&facts.folder).map_err(retry_later)?.identity();
    let is_allowed = identity.id == node && facts.read().1.is_some();
    let member = identity.member.filter(|_| is_allowed);
    let member = member.ok_or_else(|| refuse(format!("this node isn't {node}, or isn't stuck")))?;
    member.mark_retired().map_err(retry_later)?;
    Ok((StatusCode::ACCEPTED, Json(json!({}))))
}

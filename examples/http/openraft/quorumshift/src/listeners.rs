//! Opens the node's ports, and serves routes on them.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::os::fd::{AsRawFd, RawFd};

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use axum::{Router, http::header::CONTENT_TYPE, serve::ListenerExt};
use serde::{Deserialize, Serialize};
use tokio::{net::TcpSocket, sync::watch};

use crate::Error;
use crate::settings::Settings;

/// The load balancer's gRPC health check accepts any gRPC status.
const GRPC_HEALTH_PATH: &str = "/AWS.ALB/healthcheck";
const GRPC_UNIMPLEMENTED: &str = "12";

/// The ports that the supervisor keeps open.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Port {
    Service,
    Raft,
    Bootstrap,
}

#[derive(Default)]
pub struct Listeners(pub Vec<(Port, TcpListener)>);

impl Listeners {
    pub fn bind(settings: &Settings) -> Result<Self, Error> {
        let mut all = vec![
            (Port::Service, bind(settings.address, settings.service_port)?),
            (Port::Raft, bind(settings.address, settings.raft_port)?),
            (Port::Bootstrap, bind(settings.address, settings.bootstrap_port)?),
        ];
        all.extend(bind_localhost(settings, settings.service_port).map(|one| (Port::Service, one)));
        Ok(Self(all))
    }

    pub fn describe(&self) -> Vec<(Port, RawFd)> {
        self.0.iter().map(|(port, listener)| (*port, listener.as_raw_fd())).collect()
    }
}

pub fn bind(address: IpAddr, port: u16) -> Result<TcpListener, String> {
    listen((address, port).into(), false)
}

/// A container's health check and its sidecars call localhost. The node works without it.
pub fn bind_localhost(settings: &Settings, port: u16) -> Option<TcpListener> {
    // The tasks of a rehearsal share one localhost.
    let listener =
        settings.serves_localhost.then(|| listen((Ipv4Addr::LOCALHOST, port).into(), true));
    listener?.inspect_err(|error| eprintln!("{error}")).ok()
}

fn listen(address: SocketAddr, is_shared: bool) -> Result<TcpListener, String> {
    let open = || {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(true)?;
        socket.set_reuseport(is_shared)?;
        socket.bind(address)?;
        socket.listen(1024)?.into_std()
    };
    open().map_err(|error| format!("Cannot listen on {address}: {error}"))
}

/// Serves HTTP/1.1 and HTTP/2 until `stopping` is closed, and then finishes the open requests.
pub fn serve(
    listener: &TcpListener,
    routes: Router,
    mut stopping: watch::Receiver<()>,
) -> io::Result<impl Future<Output = ()> + use<>> {
    let listener = tokio::net::TcpListener::from_std(listener.try_clone()?)?
        .tap_io(|connection| _ = connection.set_nodelay(true));
    // Otherwise, axum would rebuild the routes for every connection.
    let server = axum::serve(listener, routes.into_make_service())
        .with_graceful_shutdown(async move { _ = stopping.changed().await });
    Ok(async { _ = server.await })
}

/// The health check passes even without a quorum, or ECS would stop the tasks that have the data.
#[derive(Clone)]
pub struct Health {
    paths: Vec<String>,
}

impl Health {
    /// A stack from an earlier release passes no path, so the program's own counts too.
    pub fn new(settings: &Settings, own_path: Option<&str>) -> Self {
        let paths = settings.health_path.as_deref().into_iter().chain(own_path);
        let without_query = |path: &str| path.split('?').next().unwrap_or(path).to_owned();
        Self { paths: paths.map(without_query).collect() }
    }

    /// Returns `None` if the request isn't a health check.
    pub fn answer(&self, request: &Request) -> Option<Response> {
        let path = request.uri().path();
        if path == GRPC_HEALTH_PATH {
            let status = [("grpc-status", GRPC_UNIMPLEMENTED)];
            return Some(([(CONTENT_TYPE, "application/grpc")], status, ()).into_response());
        }
        self.paths.iter().any(|one| one == path).then(|| "OK".into_response())
    }

    /// Responds with `otherwise` to every other request that has no route.
    pub fn add_to<R>(&self, routes: Router, otherwise: R) -> Router
    where
        R: IntoResponse + Clone + Send + Sync + 'static,
    {
        let health = self.clone();
        routes.fallback(async move |request: Request| {
            health.answer(&request).unwrap_or_else(|| otherwise.into_response())
        })
    }
}

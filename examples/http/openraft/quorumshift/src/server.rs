//! Listens on the four ports, and shuts down after SIGTERM.

use std::{sync::Arc, time::Duration};

use axum::{Router, routing::any, serve::ListenerExt};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, sleep, timeout_at};
use tokio::{net::TcpListener, sync::watch, task::JoinSet};

use crate::forward::{self, Forwarder};
use crate::node::Node;
use crate::settings::Settings;
use crate::{Cluster, Error, StateMachine};
use crate::{bootstrap, data, membership, peers, recovery, restore_test, transport, upkeep};

/// The end of the stop timeout is reserved for finishing open requests.
const MAX_DRAIN_TIME: Duration = Duration::from_secs(5);

/// A node that waits to be bootstrapped or admitted.
pub struct Server<M: StateMachine> {
    node: Arc<Node<M>>,
    sigterm: Signal,
}

impl<M: StateMachine> Server<M> {
    /// On ECS, the program needs no arguments. Elsewhere, pass the node's IP address, followed by
    /// those of the founders if it should start a new cluster with them.
    pub async fn start() -> Result<Self, Error> {
        let sigterm = signal(SignalKind::terminate())?;
        let node = Node::start(Settings::read().await?).await.map_err(|problem| problem.1)?;
        Ok(Self { node: Arc::new(node), sigterm })
    }

    /// Returns a handle for background jobs, whose calls succeed only while this node is the leader.
    /// Handlers must take a [`Cluster`] as an argument instead, so that their writes are tracked.
    pub fn cluster(&self) -> Cluster<M> {
        Cluster::new(self.node.clone())
    }

    /// Serves `routes` and the health check, and returns when the process should exit.
    pub async fn serve(self, health_path: &str, routes: Router) -> Result<(), Error> {
        let Self { node, mut sigterm } = self;
        let (stop, stopping) = watch::channel(());
        let mut servers = JoinSet::new();
        let address = node.settings.address;
        for (port, routes) in build_routers(&node, health_path, routes) {
            let listener = TcpListener::bind((address, port))
                .await
                .map_err(|error| format!("Cannot listen on {address}:{port}: {error}"))?
                .tap_io(|connection| _ = connection.set_nodelay(true));
            let mut stopping = stopping.clone();
            let server = axum::serve(listener, routes.with_state(node.clone()))
                .with_graceful_shutdown(async move { _ = stopping.changed().await });
            servers.spawn(server.into_future());
        }
        let background = node.clone();
        tokio::spawn(async move {
            tokio::join!(
                bootstrap::found_local_cluster(&background),
                upkeep::maintain_member(&background),
                upkeep::watch_for_removal(&background),
            )
        });

        sigterm.recv().await;
        let deadline = Instant::now() + node.settings.stop_timeout;
        let drain_time = MAX_DRAIN_TIME.min(node.settings.stop_timeout / 4);
        eprintln!("Received SIGTERM, and will exit once this node isn't a member");
        // A voter that exits before it's removed counts as failed, and weakens the quorum.
        while node.has_data() && Instant::now() < deadline - drain_time {
            sleep(Duration::from_millis(50)).await;
        }
        drop(stop);
        _ = timeout_at(deadline - drain_time / 5, servers.join_all()).await;
        Ok(())
    }
}

fn build_routers<M: StateMachine>(
    node: &Arc<Node<M>>,
    health_path: &str,
    routes: Router,
) -> [(u16, Router<Arc<Node<M>>>); 4] {
    let for_users =
        Arc::new(Forwarder { node: node.clone(), routes, health_path: health_path.to_owned() });
    let for_peers = for_users.clone();
    let serve_user = move |request| async move { for_users.serve_user(request).await };
    let serve_peer = move |request| async move { for_peers.serve_peer(request).await };
    let peer_routes = transport::routes().merge(peers::routes());
    let settings = &node.settings;
    [
        (settings.peer_port, peer_routes.route(forward::PATH, any(serve_peer))),
        (settings.service_port, Router::new().fallback(serve_user)),
        (settings.bootstrap_port, bootstrap::routes().merge(recovery::routes())),
        (
            settings.raft_port,
            membership::routes().merge(data::routes()).merge(restore_test::routes()),
        ),
    ]
}

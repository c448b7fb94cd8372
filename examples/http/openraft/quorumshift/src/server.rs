//! Serves the four ports, and shuts down after SIGTERM.

use std::{sync::Arc, time::Duration};

use axum::{Extension, Router, http::StatusCode, routing::any};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, timeout_at};
use tokio::{sync::watch, task::JoinSet};

use crate::forward::{self, Forwarder};
use crate::link::{Link, Notice};
use crate::listeners::{self, Health, Port};
use crate::node::Node;
use crate::upkeep::{self, wait_until};
use crate::{Cluster, Error, StateMachine, supervise};
use crate::{bootstrap, data, membership, peers, recovery, restore_test, status, transport};

/// The end of the stop timeout is reserved for finishing open requests.
const MAX_DRAIN_TIME: Duration = Duration::from_secs(5);

/// A node that hasn't started to serve.
pub struct Server<M: StateMachine> {
    node: Arc<Node<M>>,
    local: Router,
    sigterm: Signal,
}

impl<M: StateMachine> Server<M> {
    /// On ECS, the program needs no arguments. Elsewhere, pass the node's IP address, followed by
    /// those of the founders if it should start a new cluster with them.
    ///
    /// This calls [`supervise`], so it returns only in the child process.
    pub async fn start() -> Result<Self, Error> {
        supervise();
        let link = Link::connect().ok_or("This process has no supervisor")?;
        let sigterm = signal(SignalKind::terminate())?;
        Ok(Self { node: Arc::new(Node::start(link).await?), local: Router::new(), sigterm })
    }

    /// Returns a handle for background jobs, whose calls succeed only while this node is the leader.
    /// Handlers must take a [`Cluster`] as an argument instead, so that their writes are tracked.
    pub fn cluster(&self) -> Cluster<M> {
        Cluster::new(self.node.clone())
    }

    /// Adds routes that each node serves itself, even without a leader, such as `/metrics`. Their
    /// handlers can use [`Cluster::status`] and [`Cluster::read_local`].
    #[must_use]
    pub fn local(self, routes: Router) -> Self {
        Self { local: self.local.merge(routes), ..self }
    }

    /// Starts `job` whenever this node becomes the leader, and cancels it when the leadership ends.
    /// A node finds that out late, so two nodes' jobs can overlap. Only one's writes succeed.
    #[must_use]
    pub fn on_leader<F>(self, job: impl Fn(Cluster<M>) -> F + Send + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let node = self.node.clone();
        tokio::spawn(async move {
            let find_leadership = || {
                let member = node.member();
                let condition = member.machine.condition();
                let can_serve = member.leads() && condition.is_loaded && condition.halted.is_none();
                can_serve.then(|| (member.id.clone(), member.metrics().current_term))
            };
            loop {
                let (leadership, mut running) = (find_leadership(), JoinSet::new());
                if leadership.is_some() {
                    running.spawn(job(Cluster::new(node.clone())));
                }
                wait_until(|| find_leadership() != leadership).await;
                running.shutdown().await;
            }
        });
        self
    }

    /// Serves `routes` and the health check, and returns when the process should exit. The node
    /// also answers the health check at `service.health_path`.
    pub async fn serve(self, health_path: &str, routes: Router) -> Result<(), Error> {
        let Self { node, local, mut sigterm } = self;
        let (link, settings) = (node.link, node.settings);
        let routers =
            Routers::build(&node, Health::new(settings, Some(health_path)), routes, local);
        let (stop, stopping) = watch::channel(());
        let mut servers = JoinSet::new();
        let for_peers = listeners::bind(settings.address, settings.peer_port)?;
        servers.spawn(listeners::serve(&for_peers, routers.peer, stopping.clone())?);
        drop(for_peers);
        for (port, listener) in &link.listeners.0 {
            let routes = match port {
                Port::Service => &routers.service,
                Port::Raft => &routers.raft,
                Port::Bootstrap => &routers.bootstrap,
            };
            servers.spawn(listeners::serve(listener, routes.clone(), stopping.clone())?);
        }
        link.send(&Notice::Serving { health_path: health_path.to_owned() });
        upkeep::start(&node);
        tokio::spawn(bootstrap::found_local_cluster(node.clone()));

        sigterm.recv().await;
        let deadline = Instant::now() + settings.stop_timeout;
        let drain_time = MAX_DRAIN_TIME.min(settings.stop_timeout / 4);
        eprintln!("Received SIGTERM, and will exit once this node isn't a member");
        // A voter that exits before it's removed counts as failed, and weakens the quorum.
        _ = timeout_at(deadline - drain_time, wait_until(|| !node.has_data())).await;
        drop(stop);
        link.send(&Notice::Leaving);
        _ = timeout_at(deadline - drain_time / 5, servers.join_all()).await;
        Ok(())
    }
}

struct Routers {
    service: Router,
    raft: Router,
    bootstrap: Router,
    peer: Router,
}

impl Routers {
    fn build<M: StateMachine>(
        node: &Arc<Node<M>>,
        health: Health,
        routes: Router,
        local: Router,
    ) -> Self {
        let for_users = Arc::new(Forwarder { node: node.clone(), routes, health: health.clone() });
        let for_peers = for_users.clone();
        let serve_user = move |request| async move { for_users.serve_user(request).await };
        let serve_peer = move |request| async move { for_peers.serve_peer(request).await };
        let local = local.layer(Extension(Cluster::new(node.clone())));
        // `service.health_port` may be any of these ports.
        let finish = |routes: Router<Arc<Node<M>>>| {
            health.add_to(routes.with_state(node.clone()), StatusCode::NOT_FOUND)
        };
        let raft = status::routes().merge(membership::routes());
        Self {
            service: local
                .method_not_allowed_fallback(serve_user.clone())
                .fallback(serve_user)
                .with_state(()),
            raft: finish(raft.merge(data::routes()).merge(restore_test::routes())),
            bootstrap: finish(bootstrap::routes().merge(recovery::routes())),
            peer: finish(
                transport::routes().merge(peers::routes()).route(forward::PATH, any(serve_peer)),
            ),
        }
    }
}

//! Raft traffic between the nodes, as JSON over HTTP.
//!
//! Every message names its recipient's ID, so a new task that gets a failed voter's IP address
//! can't vote in its place. It also names the incarnation, so the other survivors of a lost quorum
//! can't disturb a node that has restarted alone.

use std::sync::{Arc, atomic::Ordering::SeqCst};
use std::{io, marker::PhantomData, net::SocketAddr, time::Duration};

use axum::body::Body;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, Request};
use axum::{Json, Router, routing::post};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{EntryPayload, RaftNetworkFactory, RaftNetworkV2};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::checksums::{self, Checksums};
use crate::http::{self, Problem, refuse, retry_later};
use crate::log::Log;
use crate::machine::{Image, Snapshot};
use crate::member::Member;
use crate::node::{Node, run_to_completion};
use crate::peers::Standing;
use crate::types::{Entry, Incarnation, Location, Position, Types, Vote};
use crate::{StateMachine, discovery, install, snapshots};

/// openraft's own limit can be one heartbeat interval, which is too short for a large entry.
const TIMEOUT: Duration = Duration::from_secs(5);
/// A snapshot takes up the whole body, so its envelope goes in this header.
const ENVELOPE: &str = "quorumshift-envelope";

type Reply<T> = Result<T, RPCError<Types>>;

#[derive(Serialize, Deserialize)]
struct Envelope<T> {
    to: String,
    incarnation: Incarnation,
    message: T,
}

#[derive(Serialize, Deserialize)]
enum Message {
    Append(AppendEntriesRequest<Types>),
    PreVote(VoteRequest<Types>),
    Vote(VoteRequest<Types>),
    Transfer(TransferLeaderRequest<Types>),
}

impl<T> Envelope<T> {
    fn open<M: StateMachine>(self, node: &Node<M>, member: &Member<M>) -> Result<T, Problem> {
        if self.to != member.id {
            return Err(refuse(format!("this node isn't {}", self.to)));
        }
        if !member.adopt(&self.incarnation)? {
            if member.incarnation().is_some_and(|ours| ours.supersedes(&self.incarnation)) {
                node.has_stale_peers.store(true, SeqCst);
            }
            return Err(refuse("this node is in another cluster, or has restarted alone"));
        }
        if member.standing() != Standing::Running {
            return Err(retry_later("this node isn't taking part in Raft"));
        }
        Ok(self.message)
    }
}

pub fn routes<M: StateMachine>() -> Router<Arc<Node<M>>> {
    Router::new()
        .route("/message", post(receive))
        .route("/snapshot", post(receive_snapshot))
        .layer(DefaultBodyLimit::disable())
}

async fn receive<M: StateMachine>(
    State(node): State<Arc<Node<M>>>,
    Json(envelope): Json<Envelope<Message>>,
) -> Result<Json<Value>, Problem> {
    let member = node.member();
    match envelope.open(&node, &member)? {
        Message::Append(request) => {
            remember_members(&node, &request.entries);
            let result = member.raft.append_entries(request).await;
            encode(result.map(|reply| reply.map_err(StreamAppendError::from)))
        }
        Message::PreVote(request) => encode(member.raft.pre_vote(request).await),
        Message::Vote(request) => encode(member.raft.vote(request).await),
        Message::Transfer(request) => {
            if *request.to_node_id() == member.id {
                member.note_handed_leadership();
            }
            encode(member.raft.handle_transfer_leader(request).await)
        }
    }
}

/// The next list may follow at once, and a member that it removes may be the one that's restored.
fn remember_members<M: StateMachine>(node: &Node<M>, entries: &[Entry]) {
    for entry in entries {
        if let EntryPayload::Membership(list) = &entry.payload {
            let addresses = Vec::from_iter(list.nodes().map(|(_, location)| location.address));
            discovery::remember(node, &addresses);
        }
    }
}

async fn receive_snapshot<M: StateMachine>(
    State(node): State<Arc<Node<M>>>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Value>, Problem> {
    let header = headers.get(ENVELOPE).ok_or_else(|| refuse("the snapshot has no envelope"))?;
    let envelope: Envelope<(Vote, Position)> =
        serde_json::from_slice(header.as_bytes()).map_err(refuse)?;
    let member = node.member();
    let (vote, meta) = envelope.open(&node, &member)?;
    install::delay_retry(&member, &vote).await?;
    let expected = Checksums::read_header(&headers);
    run_to_completion(async move {
        let _loading = member.loading.lock().await;
        member.is_installing.store(true, SeqCst);
        let outcome = match install::load(&node, &member, &vote, meta, expected, body).await {
            Ok(snapshot) => encode(member.raft.install_full_snapshot(vote, snapshot).await),
            Err(problem) => Err(problem),
        };
        member.is_installing.store(false, SeqCst);
        outcome
    })
    .await
}

fn encode(result: Result<impl Serialize, impl std::error::Error>) -> Result<Json<Value>, Problem> {
    result.map(|reply| Json(json!(reply))).map_err(retry_later)
}

pub struct Network<M> {
    port: u16,
    log: Log,
    machine: PhantomData<M>,
}

impl<M> Network<M> {
    pub fn new(port: u16, log: Log) -> Self {
        Self { port, log, machine: PhantomData }
    }
}

impl<M: StateMachine> RaftNetworkFactory<Types> for Network<M> {
    type Network = Peer<M>;

    async fn new_client(&mut self, id: String, location: &Location) -> Peer<M> {
        let incarnation =
            self.log.record().incarnation.clone().expect("it's set before any member is known");
        let address = (location.address, self.port).into();
        Peer { id, address, incarnation, machine: PhantomData }
    }
}

pub struct Peer<M> {
    id: String,
    address: SocketAddr,
    incarnation: Incarnation,
    machine: PhantomData<M>,
}

impl<M> Peer<M> {
    fn seal<T>(&self, message: T) -> Envelope<T> {
        Envelope { to: self.id.clone(), incarnation: self.incarnation.clone(), message }
    }

    async fn send<T: DeserializeOwned>(&self, message: Message) -> Reply<T> {
        let reply = http::call(self.address, "/message", &self.seal(message), TIMEOUT).await;
        reply.map_err(mark_unreachable)
    }
}

fn mark_unreachable(problem: Problem) -> RPCError<Types> {
    Unreachable::new(&io::Error::other(problem.1)).into()
}

impl<M: StateMachine> RaftNetworkV2<Types> for Peer<M> {
    type SnapshotData = Image<M>;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Reply<AppendResult<Types>> {
        let reply: Result<_, StreamAppendError<Types>> =
            self.send(Message::Append(request)).await?;
        Ok(reply.map_err(Into::into))
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Reply<VoteResponse<Types>> {
        self.send(Message::PreVote(request)).await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Reply<VoteResponse<Types>> {
        self.send(Message::Vote(request)).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        _: RPCOption,
    ) -> Reply<TransferLeaderResponse<Types>> {
        self.send(Message::Transfer(request)).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        Snapshot { meta, snapshot }: Snapshot<M>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let upload = async {
            let Image::Live(snapshot) = snapshot else {
                return Err(retry_later("this node is still loading its data"));
            };
            let checksums = checksums::build_headers(&snapshot).await;
            let mut request = Request::post(format!("http://{}/snapshot", self.address))
                .header(ENVELOPE, json!(self.seal((vote, meta))).to_string())
                .body(snapshots::stream(snapshot))
                .map_err(retry_later)?;
            request.headers_mut().extend(checksums);
            http::send(request).await
        };
        tokio::select! {
            reply = upload => Ok(reply.map_err(mark_unreachable)?),
            closed = cancel => Err(closed.into()),
        }
    }
}

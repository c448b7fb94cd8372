//! Raft traffic between the nodes, as JSON over HTTP.
//!
//! The URL contains the recipient's ID. If a new task gets a failed voter's IP address, it returns
//! 404 for that voter's messages instead of voting in its place.

use axum::extract::{DefaultBodyLimit, State};
use axum::{Json, Router, routing::post};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{SnapshotMetaOf, VoteOf};
use openraft::{RaftNetworkFactory, RaftNetworkV2};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::members::{Node, Problem, retry_later};
use crate::store::{Snapshot, Values};
use crate::{PEER_PORT, Raft, Types};

type Reply<T> = Result<T, RPCError<Types>>;

#[derive(Serialize, Deserialize)]
enum Message {
    Append(AppendEntriesRequest<Types>),
    PreVote(VoteRequest<Types>),
    Vote(VoteRequest<Types>),
    Transfer(TransferLeaderRequest<Types>),
    Snapshot(VoteOf<Types>, SnapshotMetaOf<Types>, Values),
}

pub fn routes(raft: Raft) -> Router {
    Router::new()
        .route(&format!("/nodes/{}", raft.node_id()), post(receive))
        .layer(DefaultBodyLimit::disable()) // a snapshot is a single message
        .with_state(raft)
}

async fn receive(
    State(raft): State<Raft>,
    Json(message): Json<Message>,
) -> Result<Json<Value>, Problem> {
    match message {
        Message::Append(request) => {
            let result = raft.append_entries(request).await;
            encode(result.map(|reply| reply.map_err(StreamAppendError::from)))
        }
        Message::PreVote(request) => encode(raft.pre_vote(request).await),
        Message::Vote(request) => encode(raft.vote(request).await),
        Message::Transfer(request) => encode(raft.handle_transfer_leader(request).await),
        Message::Snapshot(vote, meta, snapshot) => {
            encode(raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await)
        }
    }
}

fn encode(result: Result<impl Serialize, impl std::error::Error>) -> Result<Json<Value>, Problem> {
    result.map(|reply| Json(json!(reply))).map_err(retry_later)
}

pub struct Network(pub reqwest::Client);

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, id: String, node: &Node) -> Peer {
        Peer {
            http: self.0.clone(),
            url: format!("http://{}:{PEER_PORT}/nodes/{id}", node.address),
        }
    }
}

pub struct Peer {
    http: reqwest::Client,
    url: String,
}

impl Peer {
    async fn send<T: DeserializeOwned>(&self, message: Message, option: RPCOption) -> Reply<T> {
        // openraft's own limit can be one heartbeat interval, which is too short for a large batch.
        let timeout = option.hard_ttl().max(std::time::Duration::from_secs(2));
        let request = self.http.post(&self.url).json(&message).timeout(timeout);
        let reply = async { request.send().await?.error_for_status()?.json().await };
        reply.await.map_err(|error| Unreachable::new(&error).into())
    }
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = Values;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Reply<AppendResult<Types>> {
        let reply: Result<_, StreamAppendError<Types>> =
            self.send(Message::Append(request), option).await?;
        Ok(reply.map_err(Into::into))
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Reply<VoteResponse<Types>> {
        self.send(Message::PreVote(request), option).await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Reply<VoteResponse<Types>> {
        self.send(Message::Vote(request), option).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Reply<TransferLeaderResponse<Types>> {
        self.send(Message::Transfer(request), option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        Snapshot { meta, snapshot }: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        tokio::select! {
            reply = self.send(Message::Snapshot(vote, meta, snapshot), option) => Ok(reply?),
            closed = cancel => Err(closed.into()),
        }
    }
}

//! Holds a request's body so that it can be sent to another leader, within the node's budget.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, BodyDataStream, Bytes, HttpBody};
use axum::http::StatusCode;
use futures_util::{StreamExt, stream};
use hyper::body::Frame;
use tokio::{sync::OwnedSemaphorePermit, time::timeout};

use crate::capacity::Capacity;
use crate::cluster::TIMEOUT;
use crate::http::{Problem, retry_later};

/// A smaller body doesn't count against the budget, so stalled uploads can't block it.
const FREE_BYTES: usize = 64 << 10;
/// A larger body is streamed, so its request can be sent only once.
const MAX_BUFFERED_BYTES: usize = 4 << 20;
const STALL_TIMEOUT: Duration = Duration::from_secs(15);

pub enum Payload {
    Buffered(Bytes),
    Streamed(Option<Body>),
    Recorded(Arc<Mutex<Recording>>),
}

impl Payload {
    /// Keep the reservation until the handler has returned, because it may hold the whole body.
    pub async fn read(
        body: Body,
        capacity: &Capacity,
    ) -> Result<(Self, Option<OwnedSemaphorePermit>), Problem> {
        let length = body.size_hint().exact().unwrap_or(u64::MAX);
        let mut chunks =
            Chunks { stream: body.into_data_stream(), read: 0, limit: capacity.max_body };
        let (mut buffer, mut reservation) = (Vec::new(), None);
        while let Some(chunk) = chunks.next().await? {
            buffer.extend_from_slice(&chunk);
            if buffer.len() > FREE_BYTES && reservation.is_none() {
                // All at once, because requests that each held a part could block one another.
                let bytes = length.min(capacity.max_command.into()) as u32;
                let waiting = timeout(TIMEOUT, capacity.bodies.clone().acquire_many_owned(bytes));
                let busy = |_| retry_later("too many large requests are in progress. Try again");
                reservation = waiting.await.map_err(busy)?.ok();
            }
            if buffer.len() > MAX_BUFFERED_BYTES {
                let rest = stream::try_unfold(chunks, async |mut chunks| {
                    let chunk = chunks.next().await.map_err(|problem| problem.1)?;
                    Ok::<_, String>(chunk.map(|chunk| (chunk, chunks)))
                });
                let body = Body::from_stream(stream::iter([Ok(buffer.into())]).chain(rest));
                return Ok((Self::Streamed(Some(body)), reservation));
            }
        }
        Ok((Self::Buffered(buffer.into()), reservation))
    }

    /// For a gRPC call, which may wait for a response before it sends more, or stay silent for long.
    pub fn record(body: Body) -> Self {
        let recording = Recording { body, chunks: Some(Vec::new()), bytes: 0, attempts: 0 };
        Self::Recorded(Arc::new(Mutex::new(recording)))
    }

    /// Returns `None` if an earlier attempt has consumed the body.
    pub fn take(&mut self) -> Option<Body> {
        match self {
            Self::Buffered(bytes) => Some(bytes.clone().into()),
            Self::Streamed(body) => body.take(),
            Self::Recorded(shared) => {
                let mut recording = shared.lock().unwrap();
                let earlier = recording.chunks.clone()?.into_iter();
                recording.attempts += 1;
                let attempt = recording.attempts;
                Some(Body::new(Replay { recording: shared.clone(), earlier, attempt }))
            }
        }
    }
}

/// A body that fails if it stalls or exceeds its limit.
struct Chunks {
    stream: BodyDataStream,
    read: u64,
    limit: u64,
}

impl Chunks {
    async fn next(&mut self) -> Result<Option<Bytes>, Problem> {
        if self.read.saturating_add(HttpBody::size_hint(&self.stream).lower()) > self.limit {
            let text =
                format!("the request's body is too large: the limit is {} bytes", self.limit);
            return Err(Problem(StatusCode::PAYLOAD_TOO_LARGE, text));
        }
        let stalled = |_| Problem(StatusCode::REQUEST_TIMEOUT, "the request's body stalled".into());
        let chunk = timeout(STALL_TIMEOUT, self.stream.next()).await.map_err(stalled)?;
        let chunk = chunk
            .transpose()
            .map_err(|error| Problem(StatusCode::BAD_REQUEST, error.to_string()))?;
        self.read += chunk.as_ref().map_or(0, Bytes::len) as u64;
        Ok(chunk)
    }
}

/// A stream that keeps its first bytes.
pub struct Recording {
    body: Body,
    /// Everything that has been read, unless that's too much.
    chunks: Option<Vec<Bytes>>,
    bytes: usize,
    attempts: u32,
}

struct Replay {
    recording: Arc<Mutex<Recording>>,
    earlier: std::vec::IntoIter<Bytes>,
    attempt: u32,
}

impl HttpBody for Replay {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if let Some(chunk) = self.earlier.next() {
            return Poll::Ready(Some(Ok(Frame::data(chunk))));
        }
        let recording = &mut *self.recording.lock().unwrap();
        if recording.attempts != self.attempt {
            return Poll::Ready(Some(Err(axum::Error::new("the request has been sent again"))));
        }
        let frame = ready!(Pin::new(&mut recording.body).poll_frame(context));
        if let Some(frame) = &frame {
            let chunk = frame.as_ref().ok().and_then(Frame::data_ref);
            recording.bytes += chunk.map_or(0, Bytes::len);
            match (&mut recording.chunks, chunk) {
                (Some(chunks), Some(chunk)) if recording.bytes <= FREE_BYTES => {
                    chunks.push(chunk.clone());
                }
                _ => recording.chunks = None,
            }
        }
        Poll::Ready(frame)
    }
}

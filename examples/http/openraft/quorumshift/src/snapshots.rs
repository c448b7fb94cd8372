//! Sends and receives snapshots, without holding one in memory. A snapshot is what
//! [`StateMachine::save`] writes, followed by the SHA-256 hash of those bytes.

use std::io::{self, BufReader, BufWriter, Read, Seek, Write};
use std::sync::{Arc, Weak};
use std::{env, fmt, fs::File, time::Duration};

use axum::body::{Body, BodyDataStream, Bytes};
use futures_util::{StreamExt, stream};
use sha2::{Digest, Sha256};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::{fs, io::AsyncWriteExt, runtime::Handle, time::timeout};

use crate::types::generate_id;
use crate::{StateMachine, memory};

const CHUNK_BYTES: usize = 256 << 10;
const HASH_BYTES: usize = 32;
/// How long the other side may stop reading or sending.
const STALL_TIMEOUT: Duration = Duration::from_mins(1);

/// If `save` fails, the stream breaks off before the hash.
pub fn stream<M: StateMachine>(state: Arc<M>) -> Body {
    let (sender, mut receiver) = mpsc::channel(4);
    let saving = spawn_blocking(move || {
        let mut writer = BufWriter::with_capacity(CHUNK_BYTES, Pipe(sender, Sha256::new()));
        state.save(&mut writer)?;
        let mut pipe = writer.into_inner()?;
        let hash = pipe.1.finalize_reset();
        pipe.write_all(&hash)
    });
    let outcome = stream::once(async {
        let result = saving.await.unwrap_or_else(|panic| Err(panic.into()));
        result.inspect_err(|error| eprintln!("Cannot send a snapshot: {error}"))?;
        Ok::<_, io::Error>(Bytes::new())
    });
    let chunks = stream::poll_fn(move |context| receiver.poll_recv(context));
    Body::from_stream(chunks.map(Ok).chain(outcome))
}

/// Passes bytes from a blocking thread to an HTTP body, and hashes them.
struct Pipe(mpsc::Sender<Bytes>, Sha256);

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = &bytes[..bytes.len().min(CHUNK_BYTES)];
        self.1.update(chunk);
        let sent = self.0.send_timeout(Bytes::copy_from_slice(chunk), STALL_TIMEOUT);
        Handle::current().block_on(sent).map_err(io::Error::other)?;
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A complete snapshot in a temporary file, whose hash has been verified.
pub struct Spooled {
    file: File,
    pub state_bytes: u64,
}

pub enum ReceiveError {
    Upload(&'static str),
    Disk(io::Error),
}

impl From<io::Error> for ReceiveError {
    fn from(error: io::Error) -> Self {
        Self::Disk(error)
    }
}

impl fmt::Display for ReceiveError {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Upload(reason) => reason.fmt(formatter),
            Self::Disk(error) => error.fmt(formatter),
        }
    }
}

/// The state machine sees no byte before the hash is verified. A damaged length field could
/// otherwise make it allocate more memory than the task has.
pub async fn receive(chunks: &mut BodyDataStream) -> Result<Spooled, ReceiveError> {
    let mut file = create_temporary_file().await?;
    let (mut hasher, mut state_bytes) = (Sha256::new(), 0);
    let mut tail = Vec::new(); // the last bytes so far, which may turn out to be the hash
    let stalled = |_| ReceiveError::Upload("the upload stalled");
    while let Some(chunk) = timeout(STALL_TIMEOUT, chunks.next()).await.map_err(stalled)? {
        let chunk = chunk.map_err(|_| ReceiveError::Upload("the upload broke off"))?;
        file.write_all(&chunk).await?;
        tail.extend_from_slice(&chunk);
        let state = tail.drain(..tail.len().saturating_sub(HASH_BYTES));
        hasher.update(state.as_slice());
        state_bytes += state.len() as u64;
    }
    if hasher.finalize()[..] != tail {
        return Err(ReceiveError::Upload("the upload doesn't end with its SHA-256 hash"));
    }
    file.flush().await?;
    Ok(Spooled { file: file.into_std().await, state_bytes })
}

/// Reads the rest of an upload, and discards it.
pub async fn skip(mut chunks: BodyDataStream) {
    while let Ok(Some(Ok(_))) = timeout(STALL_TIMEOUT, chunks.next()).await {}
}

/// The file has no name, so its space is freed however the transfer ends.
async fn create_temporary_file() -> io::Result<fs::File> {
    let path = env::temp_dir().join(format!("snapshot-{}", generate_id()));
    let mut options = fs::File::options();
    let file = options.read(true).write(true).create_new(true).mode(0o600).open(&path).await;
    let file = file.map_err(|error| {
        let advice = format!("{}: {error}. Set TMPDIR to a writable folder", path.display());
        io::Error::new(error.kind(), advice)
    })?;
    fs::remove_file(path).await?;
    Ok(file)
}

impl Spooled {
    /// Builds a new state. A panic in the state machine is returned as an error. If the future is
    /// dropped, the state machine's next read fails.
    pub async fn load<M: StateMachine>(mut self) -> io::Result<Arc<M>> {
        let waiting = Arc::new(());
        let caller = Arc::downgrade(&waiting);
        let loading = spawn_blocking(move || {
            memory::trim();
            self.file.rewind()?;
            let file = Cancellable { reader: self.file.take(self.state_bytes), caller };
            let state = M::load(&mut BufReader::with_capacity(CHUNK_BYTES, file));
            state.map(Arc::new).inspect_err(|_| memory::trim())
        });
        loading.await.map_err(|_| io::Error::other("the state machine panicked"))?
    }
}

struct Cancellable<R> {
    reader: R,
    caller: Weak<()>,
}

impl<R: Read> Read for Cancellable<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.caller.strong_count() == 0 {
            return Err(io::Error::other("the load was cancelled"));
        }
        let size = buffer.len().min(CHUNK_BYTES);
        self.reader.read(&mut buffer[..size])
    }
}

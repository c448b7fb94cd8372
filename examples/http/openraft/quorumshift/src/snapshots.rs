//! Sends, receives and stores snapshots, without holding one in memory. A node sends what
//! [`StateMachine::save`] writes, followed by the SHA-256 hash of those bytes.

use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::{fmt, fs::File, time::Duration};

use axum::body::{Body, BodyDataStream, Bytes};
use futures_util::{StreamExt, stream};
use sha2::{Digest, Sha256};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::{fs, io::AsyncWriteExt, runtime::Handle, time::timeout};

use crate::database::Stored;
use crate::folder::MemberFolder;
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

/// A complete snapshot in a temporary file, whose hash has been verified. Dropping it deletes the
/// file.
pub struct Spooled {
    path: PathBuf,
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
pub async fn receive(folder: &Path, chunks: &mut BodyDataStream) -> Result<Spooled, ReceiveError> {
    let path = folder.join(format!("spool-{}", generate_id()));
    let mut file = fs::File::from_std(File::create_new(&path)?);
    let (mut spooled, mut hasher) = (Spooled { path, state_bytes: 0 }, Sha256::new());
    let mut tail = Vec::new(); // the last bytes so far, which may turn out to be the hash
    let stalled = |_| ReceiveError::Upload("the upload stalled");
    while let Some(chunk) = timeout(STALL_TIMEOUT, chunks.next()).await.map_err(stalled)? {
        let chunk = chunk.map_err(|_| ReceiveError::Upload("the upload broke off"))?;
        file.write_all(&chunk).await?;
        tail.extend_from_slice(&chunk);
        let state = tail.drain(..tail.len().saturating_sub(HASH_BYTES));
        hasher.update(state.as_slice());
        spooled.state_bytes += state.len() as u64;
    }
    if hasher.finalize()[..] != tail {
        return Err(ReceiveError::Upload("the upload doesn't end with its SHA-256 hash"));
    }
    file.flush().await?;
    Ok(spooled)
}

/// Reads the rest of an upload, and discards it.
pub async fn skip(mut chunks: BodyDataStream) {
    while let Ok(Some(Ok(_))) = timeout(STALL_TIMEOUT, chunks.next()).await {}
}

impl Spooled {
    pub async fn load<M: StateMachine>(&self) -> io::Result<Arc<M>> {
        load(&self.path, self.state_bytes).await
    }

    /// Moves the file into a member's folder. The caller adds what it knows about the state.
    pub fn keep(self, folder: &MemberFolder) -> io::Result<Stored> {
        let file = folder.name_snapshot();
        std::fs::rename(&self.path, &file)?;
        Ok(Stored { file: Some(file), bytes: self.state_bytes, ..Stored::default() })
    }
}

impl Drop for Spooled {
    fn drop(&mut self) {
        _ = std::fs::remove_file(&self.path); // it's gone if it was kept
    }
}

/// Writes the state to a new file, and returns its size. A panic is returned as an error.
pub async fn save<M: StateMachine>(state: Arc<M>, path: &Path) -> io::Result<u64> {
    let mut writer = BufWriter::with_capacity(CHUNK_BYTES, File::create_new(path)?);
    let saving = spawn_blocking(move || {
        state.save(&mut writer)?;
        Ok(writer.into_inner()?.metadata()?.len())
    });
    saving.await.map_err(|_| io::Error::other("the state machine panicked"))?
}

/// Builds a new state from a file's first `bytes`. A panic in the state machine is returned as an
/// error. If the future is dropped, the state machine's next read fails.
pub async fn load<M: StateMachine>(path: &Path, bytes: u64) -> io::Result<Arc<M>> {
    let waiting = Arc::new(());
    let file =
        Cancellable { reader: File::open(path)?.take(bytes), caller: Arc::downgrade(&waiting) };
    let loading = spawn_blocking(move || {
        memory::trim();
        let state = M::load(&mut BufReader::with_capacity(CHUNK_BYTES, file));
        state.map(Arc::new).inspect_err(|_| memory::trim())
    });
    loading.await.map_err(|_| io::Error::other("the state machine panicked"))?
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

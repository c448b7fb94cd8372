//! The checksums that show whether a snapshot has lost anything.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::task::{JoinError, spawn_blocking};

use crate::StateMachine;

const HEADER: HeaderName = HeaderName::from_static("raft-checksums");
const MAX_HEADER_BYTES: usize = 1000;
const MAX_STATUS_LENGTH: usize = 160;

/// A state's checksum in each format that a release can compute. The values are hashed, so that
/// they fit into a header and reveal nothing about the data.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Checksums(BTreeMap<String, String>);

impl Checksums {
    /// Fails if the state machine panics.
    pub async fn compute<M: StateMachine>(state: &Arc<M>) -> Result<Self, JoinError> {
        let state = state.clone();
        spawn_blocking(move || {
            let all =
                state.old_checksums().into_iter().chain([(M::CHECKSUM_FORMAT, state.checksum())]);
            Self(all.map(|(format, value)| (format.to_owned(), hash(&value))).collect())
        })
        .await
    }

    /// An earlier version of this crate sends no checksums.
    pub fn read_header(headers: &HeaderMap) -> Option<Self> {
        serde_json::from_slice(headers.get(HEADER)?.as_bytes()).ok()
    }

    /// Whether the two have different values in a format that they share.
    pub fn contradicts(&self, other: &Self) -> bool {
        self.0.iter().any(|(format, ours)| other.0.get(format).is_some_and(|theirs| theirs != ours))
    }

    fn to_header(&self) -> Option<HeaderValue> {
        let escape = |unit| match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') => char::from(byte).to_string(),
            _ => format!("\\u{unit:04x}"),
        };
        let json: String = serde_json::to_string(self).ok()?.encode_utf16().map(escape).collect();
        HeaderValue::try_from(json).ok().filter(|header| header.len() <= MAX_HEADER_BYTES)
    }
}

/// Returns the header that accompanies a snapshot of `state`. It's left out if the checksums can't
/// be computed, because a snapshot without them is better than none.
pub async fn build_headers<M: StateMachine>(state: &Arc<M>) -> HeaderMap {
    let header = Checksums::compute(state).await.ok().and_then(|mut checksums| {
        checksums.to_header().or_else(|| {
            checksums.0.retain(|format, _| format == M::CHECKSUM_FORMAT);
            checksums.to_header()
        })
    });
    if header.is_none() {
        eprintln!("Sending a snapshot without checksums, because they panicked or are too long");
    }
    header.map(|value| (HEADER, value)).into_iter().collect()
}

/// Hashes a value that `/raft/status` doesn't allow. Any other value stays as it is, so that it
/// equals what a node with an earlier version of this crate reports.
pub fn fit_into_status(value: String) -> String {
    if (1..=MAX_STATUS_LENGTH).contains(&value.chars().count()) { value } else { hash(&value) }
}

fn hash(value: &str) -> String {
    Sha256::digest(value).iter().map(|byte| format!("{byte:02x}")).collect()
}

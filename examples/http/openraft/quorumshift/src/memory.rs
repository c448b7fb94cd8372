//! How much memory the process has, and how much it may use.

use std::{fs, sync::Arc};

use serde_json::Value;
use tokio::task::spawn_blocking;

use crate::settings::{fetch_metadata, is_on_ecs};

#[cfg(all(target_os = "linux", target_env = "gnu"))]
unsafe extern "C" {
    safe fn malloc_trim(padding: usize) -> std::ffi::c_int;
}

/// Returns freed memory to the kernel. glibc otherwise keeps it for the threads that allocated it,
/// so a state that another thread loads would double the process's size.
pub fn trim() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    malloc_trim(0);
}

/// Drops a state on a background thread, because a large one takes seconds.
pub async fn free<M: Send + Sync + 'static>(state: Arc<M>) {
    let freeing = spawn_blocking(|| {
        drop(state);
        trim();
    });
    _ = freeing.await; // a panic has been logged
}

/// Returns the process's resident bytes, or 0 on a system other than Linux.
pub fn measure_usage() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let field = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.strip_suffix("kB"));
    field.and_then(|kibibytes| kibibytes.trim().parse::<u64>().ok()).unwrap_or(0) << 10
}

/// Returns the task's or the container's limit in bytes, whichever is lower, or `None` if ECS
/// doesn't report one. Outside ECS, there's no limit.
pub async fn fetch_limit() -> Option<u64> {
    if !is_on_ecs() {
        return Some(u64::MAX);
    }
    let (task, container) = tokio::join!(fetch_metadata("/task"), fetch_metadata(""));
    let read = |metadata: Value| metadata["Limits"]["Memory"].as_u64().filter(|limit| *limit > 0);
    let mebibytes = [task, container].into_iter().flatten().filter_map(read).min()?;
    Some(mebibytes.saturating_mul(1 << 20))
}

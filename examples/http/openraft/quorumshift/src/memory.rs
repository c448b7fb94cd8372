//! How much memory the process uses.

use std::{fs, sync::Arc};

use tokio::task::spawn_blocking;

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

/// Returns the process's resident bytes apart from mapped files, or 0 on a system other than Linux.
pub fn measure_usage() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let find = |name| status.lines().find_map(|line| line.strip_prefix(name)?.strip_suffix("kB"));
    let field = find("RssAnon:").or_else(|| find("VmRSS:")); // some sandboxes report only the total
    field.and_then(|kibibytes| kibibytes.trim().parse::<u64>().ok()).unwrap_or(0) << 10
}

//! Chooses the memory allocator, and keeps it from holding memory that a server does not use.
use dfs_env::{Env, given};
use libmimalloc_sys::mi_collect;
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The allocator keeps freed memory for a second. A shorter delay would save more, but it costs a busy process CPU.
const COLLECT_EVERY: Duration = Duration::from_secs(2);
/// Every 15th pass ignores the delay, because mimalloc 3.3 can overlook memory that was freed during a pass.
const FORCE_EVERY: u32 = 15;

/// A materializer has many small objects on many threads, so huge pages almost double its memory. An operator can still
/// choose them with the variable of the allocator.
pub(crate) fn avoid_huge_pages() {
    #[cfg(target_os = "linux")]
    if given::variable("MIMALLOC_ALLOW_THP").is_none() {
        let _ = rustix::thread::disable_transparent_huge_pages(true); // the process also works with them
    }
}

/// Returns freed memory to the kernel, until the process ends. The allocator does this only while it is busy, so a
/// process would keep the memory of its last burst.
///
/// This runs on the workers of the runtime, because a thread can only free its own pages. Any ordinary release of memory
/// may cause the same work there.
#[allow(unsafe_code, reason = "there is no safe call for it")]
pub(crate) async fn return_freed_memory(env: Env) {
    for pass in (1..=FORCE_EVERY).cycle() {
        env.sleep(COLLECT_EVERY).await;
        // SAFETY: any thread may call this at any time. It takes no pointer, and touches only freed memory.
        unsafe { mi_collect(pass == FORCE_EVERY) };
    }
}

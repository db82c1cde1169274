//! Chooses the memory allocator, and keeps it from holding memory that a server does not use.
#![allow(unsafe_code, reason = "the allocator has no safe calls for this")]

use dfs_env::{Env, given};
use libmimalloc_sys::{mi_collect, mi_option_set_default, mi_option_t};
use std::ffi::c_long;
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The option that says for how long freed memory is kept. The crate has no name for it.
const PURGE_DELAY: mi_option_t = 15;
/// With the default of a second, a materializer keeps about a third more memory. With 0, it needs more CPU.
const SHORT_PURGE_DELAY_MS: c_long = 25;
/// Twice the default of that delay.
const COLLECT_EVERY: Duration = Duration::from_secs(2);
/// One of this many passes ignores the delay, because mimalloc 3.3 can overlook memory that was freed during a pass.
const FORCE_EVERY: u32 = 15;

/// Sets the options for a process that is only a materializer. The variables of the allocator override them.
///
/// # Safety
/// The process must have only one thread.
pub(crate) unsafe fn prefer_less_memory() {
    // SAFETY: no other thread reads the option.
    unsafe { mi_option_set_default(PURGE_DELAY, SHORT_PURGE_DELAY_MS) };
    // A materializer has many small objects on many threads, so huge pages almost double its memory.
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
pub(crate) async fn return_freed_memory(env: Env) {
    for pass in (1..=FORCE_EVERY).cycle() {
        env.sleep(COLLECT_EVERY).await;
        // SAFETY: any thread may call this at any time. It takes no pointer, and touches only freed memory.
        unsafe { mi_collect(pass == FORCE_EVERY) };
    }
}

#[cfg(test)]
mod tests {
    /// No other option has this default.
    #[test]
    fn the_purge_delay_still_has_its_number() {
        // SAFETY: no test changes an option.
        assert_eq!(
            unsafe { libmimalloc_sys::mi_option_get(super::PURGE_DELAY) },
            1000
        );
    }
}

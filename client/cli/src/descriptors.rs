//! Keeps a background process from inheriting the descriptors of its caller. It would hold their locks and pipes until it
//! ends. This needs `unsafe`, because Rust has no owner for a descriptor that the process has inherited.
use rustix::fs::OFlags;
use rustix::io::{FdFlags, fcntl_setfd};
use std::os::fd::{BorrowedFd, RawFd};

/// Lets the programs that this process starts inherit only the standard streams. Without `/proc`, it does nothing.
pub fn pass_on_only_standard_streams() {
    let listed = std::fs::read_dir("/proc/self/fd").into_iter().flatten();
    let numbers =
        listed.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<RawFd>().ok());
    for number in numbers.filter(|it| *it > 2 && is_inherited(*it)) {
        close_at_exec(number);
    }
}

/// This program opens all its own descriptors with `O_CLOEXEC`.
fn is_inherited(number: RawFd) -> bool {
    let info = std::fs::read_to_string(format!("/proc/self/fdinfo/{number}")).unwrap_or_default();
    let flags = info.lines().find_map(|line| line.strip_prefix("flags:"));
    let flags = flags.and_then(|octal| u32::from_str_radix(octal.trim(), 8).ok());
    flags.is_some_and(|flags| flags & OFlags::CLOEXEC.bits() == 0)
}

#[allow(unsafe_code, reason = "there is no safe call for it")]
fn close_at_exec(inherited: RawFd) {
    // SAFETY: the descriptor is open, and stays so, because no part of this program owns an inherited one.
    let descriptor = unsafe { BorrowedFd::borrow_raw(inherited) };
    let _ = fcntl_setfd(descriptor, FdFlags::CLOEXEC); // it fails only for a closed descriptor
}

//! Tests calls between processes.

mod callers;
mod leading;
mod loopback;
mod reflection;
mod tls;

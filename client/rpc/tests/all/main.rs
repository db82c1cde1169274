//! Tests calls between processes.

mod callers;
mod capabilities;
mod leading;
mod loopback;
mod reflection;
mod tls;

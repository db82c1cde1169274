//! Tests calls between processes.

mod admission;
mod callers;
mod capabilities;
mod leading;
mod loopback;
mod reflection;
mod tls;

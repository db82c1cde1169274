//! HTTP in front of `s3s`: connections, the checks before it, and the headers that every answer gets.
mod body;
pub(crate) mod chunks;
pub(crate) mod cors;
pub(crate) mod form;
mod front;
pub(crate) mod host;
pub(crate) mod kept;
pub(crate) mod listener;
pub(crate) mod overrides;
mod rewrite;
pub(crate) mod screen;
pub(crate) mod traces;

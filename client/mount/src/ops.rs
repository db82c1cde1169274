//! The calls of a mount, without the encoding of FUSE.

pub(crate) mod arriving;
pub(crate) mod attributes;
pub(crate) mod callers;
mod closed;
pub(crate) mod forgotten;
pub(crate) mod let_go;
pub(crate) mod list;
pub(crate) mod locks;
pub(crate) mod look_up;
pub(crate) mod make;
mod names;
pub(crate) mod open;
mod past;
mod paths;
pub(crate) mod quota;
pub(crate) mod ranges;
pub(crate) mod read;
mod room;
pub(crate) mod space;
mod store;
pub(crate) mod write;
pub(crate) mod xattrs;

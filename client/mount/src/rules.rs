//! The rules of the mount. They use no tasks, clocks or I/O.

pub(crate) mod acl;
pub(crate) mod calls;
pub(crate) mod invalidations;
pub(crate) mod notes;
pub(crate) mod owners;
pub(crate) mod processes;
pub(crate) mod retries;
pub(crate) mod room;
pub(crate) mod table;
pub(crate) mod unsaved;

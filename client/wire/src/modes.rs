//! Names the bits of a mode that let a program run with the rights of its owner or group.

pub const SET_UID: u32 = 0o4000;
pub const SET_GID: u32 = 0o2000;
pub const SET_IDS: u32 = SET_UID | SET_GID;

//! Tests the order, the role and groups of sequencers, in simulated clusters.

mod addresses;
mod admin;
mod drain;
mod formats;
mod group;
mod history;
mod last_copy;
mod marks;
mod moves;
mod old_directories;
mod order;
mod promotion;
mod register;
mod restart;
mod restore;
mod retire;
mod role;
mod slow_disks;
mod threads;
mod went_back;
mod witnesses;
mod world;

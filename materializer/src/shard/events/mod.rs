//! The changes that inputs make to the parts of a shard. Each kind of input has its own file.
mod append;
mod arrive;
mod campaign;
mod compare;
mod control;
mod convert;
mod doubt;
mod fold;
mod leave;
mod pins;
mod plan;
mod reap;
mod refuse;
mod route;
mod shards;
mod snapshot;
mod turn;

//! Models of protocols. A model checker searches them exhaustively, within bounds.
//!
//! | file | contents |
//! |---|---|
//! | `log.rs`, `log/` | the log: lanes, cuts, units, failover (client/log/LOG.md) |
//! | `terms.rs`, `terms/` | terms, guards and slots of one shard (materializer/FOLD.md) |
//! | `shards.rs`, `shards/` | locks, splits and merges of shards (materializer/FOLD.md) |
//! | `went_back.rs` | a journal that goes back (LOG-U9) |
//! | `verdict.rs` | runs a search, and reports its result |
//! | `main.rs` | `dfs-protocol log --size large` |
//!
//! A model checks the written rules, not the code. The code is tested in bench/sim.

pub mod log;
pub mod shards;
pub mod terms;
pub mod verdict;
pub mod went_back;

//! Connects and serves the roles, in process or over TCP, with handshakes, deadlines and identities.
//!
//! - [`roles`]: the traits of the roles, and the `Connector` that finds them
//! - [`caller`]: the user or process that calls a role
//! - [`access`]: who may use the cluster
//! - [`credentials`]: access keys and tokens
//! - [`encryption`]: shows and rotates the keys with which a process encrypts its disks
//! - [`audit`]: writes refused requests and reads to files
//! - [`members`]: the keep-alive stream of a process
//! - [`metrics`]: counters and histograms of the roles
//! - [`serve`]: serves the roles of this process on one port
//! - [`remote`]: the same traits for roles of other processes
//! - [`connector`]: calls local roles directly, and others over connections that stay open
//! - `expected_cluster`: names the cluster for which a call is meant
//! - [`leading`]: finds the sequencer that leads
//! - [`lineage`]: distinguishes the system that a process uses from a running copy of its directories
//! - `long_parts`: passes the data of long loads and stores to and from HTTP/2 without copying it
//! - [`pinned`]: a connector that knows only one materializer
//! - [`quorum`]: rules for which sequencer may leave, and which may lead
//! - `resending`: lets connections continue soon after the network was down
//! - [`room`]: says which disks take new extents
//! - [`slow_peers`]: notices a process that always answers, but slowly
//! - [`tls`]: encrypts connections, and keeps the certificates of members
//! - [`trace`]: shows which request caused a piece of work
//! - [`peer_cluster`]: the connector of a mirror or a stream to the other cluster
//! - [`status`]: converts a refusal to a gRPC status with `ErrorInfo`, and back
//!
//! Invariants: R1 a connection carries nothing before its handshake has succeeded. R2 a refusal that is converted to
//! a status and back is unchanged. R3 after a transport error, no new call uses the connection. R4 a process
//! that knows its cluster refuses each call that is meant for another one.
pub mod access;
pub mod audit;
pub mod caller;
pub mod connector;
pub mod credentials;
pub mod encryption;
mod expected_cluster;
pub mod leading;
pub mod lineage;
mod long_parts;
pub mod members;
pub mod metrics;
pub mod peer_cluster;
pub mod pinned;
pub mod quorum;
pub mod remote;
mod resending;
pub mod roles;
pub mod room;
pub mod serve;
pub mod slow_peers;
pub mod status;
pub mod tls;
pub mod trace;

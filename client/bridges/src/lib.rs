//! `dfsctl feed bridge`: sends the events of a named consumer to another system.
//!
//! # Map
//! - `relay.rs`: reads, delivers, retries and acknowledges
//! - `webhook.rs`, `nats.rs`: one kind of receiver each
//! - `s3/`: makes the events of S3, for a consumer that is a target of buckets
//! - `secret.rs`: reads passwords and keys
//!
//! # Invariants
//! - B1 An event is acknowledged only after the receiver has accepted it.
//! - B2 One delivery is under way at a time, and it is repeated until it succeeds. So events arrive in order.
//! - B3 Messages name a receiver only by its scheme, host and port, because the rest of a URL may be a secret.
mod nats;
mod relay;
mod s3;
mod secret;
mod webhook;

use clap::Subcommand;
use dfs_cli::{Call, Outcome};

#[derive(Subcommand, Debug)]
pub enum Args {
    /// Post the events of a consumer to a URL, in batches of JSON lines
    ///
    /// A batch is repeated until the answer has a status from 200 to 299, and is then acknowledged. Redirects are not
    /// followed. The bridge runs until it is interrupted.
    #[command(after_help = "Examples:
  dfsctl feed bridge webhook https://example.org/dfs --consumer hook --secret-file hook.secret")]
    Webhook(webhook::Args),
    /// Publish the events of a consumer to a stream of NATS JetStream
    ///
    /// Each event is one message with the header Nats-Msg-Id. It is repeated until the stream has stored it. The bridge
    /// runs until it is interrupted.
    #[command(after_help = "Examples:
  dfsctl feed bridge nats nats://127.0.0.1:4222 --subject dfs.demo --consumer hook")]
    Nats(nats::Args),
}

/// Runs a bridge.
pub async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::Webhook(args) => Box::pin(webhook::run(call, args)).await,
        Args::Nats(args) => Box::pin(nats::run(call, args)).await,
    }
}

//! `dfsctl bench`: measures a system on this disk, and compares it with the disk itself.
mod files;
mod fsyncs;
mod quick;
mod telemetry;

use crate::system::{self, End, Signals};
use clap::Subcommand;
use dfs_cli::{Call, Exit, Failure, Outcome};
use dfs_load::report::{Machine, Run};
use dfs_node::config::NodeConfig;
use dfs_node::process::Node;
use serde_json::json;
use std::path::{Path, PathBuf};

#[derive(Subcommand, Debug)]
pub(crate) enum Args {
    /// Measure the main figures in about a minute
    Quick(quick::Args),
    /// Measure file transfers with each redundancy, and compare them with the limits of disk and encoder
    Files(files::Args),
    /// Measure the cost of the two fsyncs of a write
    Fsyncs(fsyncs::Args),
    /// Measure the cost of metrics and traces
    Telemetry(telemetry::Args),
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome<End> {
    if call.options.dry_run {
        call.messages
            .note("would write files, and measure how long that takes");
        return Ok(End::Done);
    }
    match args {
        Args::Quick(args) => Box::pin(quick::run(call, args)).await,
        Args::Files(args) => Box::pin(files::run(call, args)).await,
        Args::Fsyncs(args) => Box::pin(fsyncs::run(call, args)).await,
        Args::Telemetry(args) => Box::pin(telemetry::run(call, args)).await,
    }
}

/// A directory for one run. It is removed with its content at the end.
struct Scratch {
    path: PathBuf,
}

impl Scratch {
    fn make(call: &Call, below: &Path) -> Outcome<Scratch> {
        let path = below.join(format!(".dfsctl-bench-{:016x}", call.env.random_u64()));
        let path = std::path::absolute(&path).map_err(|e| Failure::local("find", &path, &e))?;
        std::fs::create_dir_all(&path).map_err(|e| Failure::local("make", &path, &e))?;
        Ok(Scratch { path })
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // No other process uses the directory, and it may already be gone.
        let _ = std::fs::remove_dir_all(&self.path);
    }
}

/// Returns the configuration of a new system in `dir`.
fn alone(dir: PathBuf, units: u32) -> NodeConfig {
    NodeConfig {
        metrics: Some("127.0.0.1:0".to_string()),
        ..NodeConfig::embedded(dir, units, 0)
    }
}

/// Starts the system and waits until it serves. A signal before that ends the run.
async fn start(
    call: &Call,
    config: NodeConfig,
    signals: &mut Signals,
) -> Outcome<Result<Node, End>> {
    let started = system::start(call, config, signals).await?;
    if let Ok(node) = &started {
        node.ready().await;
    }
    Ok(started)
}

/// Returns the heading of each report.
fn about(call: &Call) -> Run {
    let words: Vec<String> = std::env::args().skip(1).collect();
    Run {
        api_version: "dfs/v1",
        command: format!("dfsctl {}", words.join(" ")),
        date: dfs_cli::format_time(call.env.wall_us()),
        machine: Machine::here(),
    }
}

/// Writes the results as JSON to the file, if there is one, and to standard output if requested.
fn keep(call: &Call, report: impl serde::Serialize, out: Option<&Path>) -> Outcome {
    let value = serde_json::to_value(&report).unwrap_or_else(|e| json!({ "error": e.to_string() }));
    if let Some(out) = out {
        let written = std::fs::write(out, format!("{value:#}\n"));
        written.map_err(|e| Failure::local("write", out, &e))?;
    }
    if call.output.is_json() {
        call.output.data("Bench", 0, value, b"", "")?;
    }
    Ok(())
}

fn not_measured(error: &anyhow::Error) -> Failure {
    if let Some(refusal) = error.downcast_ref::<dfs_wire::Refusal>() {
        return refusal.clone().into();
    }
    let why = error.root_cause().to_string();
    Failure::new(
        Exit::Other,
        format!("cannot measure {error}"),
        why,
        "Fix this cause, and run the command again",
    )
}

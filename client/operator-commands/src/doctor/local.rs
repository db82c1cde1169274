//! Checks this machine before a role runs on it: the disk of a directory, limits, memory, and the clock.
use super::{Finding, Verdict};
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_env::{Env, space_of};
use rustix::process::{Resource, getrlimit};
use std::fs::File;
use std::io::Write;
use std::path::Path;

/// The smallest write of a sequencer or a unit.
const WRITE_BYTES: usize = 4_096;
/// Enough writes to see the usual time, but few enough for a slow disk to finish in seconds.
const WRITES: usize = 100;
/// 2026-01-01: a clock that shows an earlier time was never set.
const CLOCK_FROM_US: u64 = 1_767_225_600_000_000;

/// # Errors
/// If no file can be written in `dir`.
pub(crate) fn examine(env: &Env, dir: &Path) -> Outcome<Vec<Finding>> {
    let shown = dir.display().to_string();
    let mut findings = vec![fsync(env, dir, &shown)?];
    findings.extend(space(dir, &shown));
    findings.push(limits());
    findings.extend(memory());
    findings.push(clock(env));
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.verdict));
    Ok(findings)
}

fn fsync(env: &Env, dir: &Path, shown: &str) -> Outcome<Finding> {
    let path = dir.join(format!(".dfsctl-doctor-{:016x}", env.random_u64()));
    let times = written(env, &path);
    let _ = std::fs::remove_file(&path); // if the file was not made, there is none to remove
    let mut times = times.map_err(|error| Failure::local("write below", dir, &error))?;
    times.sort_unstable();
    let at = |share: usize| times.get(times.len() * share / 100).copied().unwrap_or(0);
    let (median, p99) = (at(50), at(99));
    let verdict = Verdict::above(median as f64, 30e3, 250e3);
    let seen = format!(
        "fdatasync of {WRITE_BYTES} bytes: median {:.2} ms, 99th percentile {:.2} ms, of {WRITES}",
        median as f64 / 1e3,
        p99 as f64 / 1e3
    );
    let act =
        "every write waits for this; use a disk with protection against power loss (a server SSD)";
    Ok(Finding::new("disk", shown, verdict, seen, act))
}

/// Measures each write with its fdatasync in µs. Writes one after the other, as a log does.
fn written(env: &Env, path: &Path) -> std::io::Result<Vec<u64>> {
    let mut file = File::create_new(path)?;
    let mut times = Vec::with_capacity(WRITES);
    for _ in 0..WRITES {
        let begun = env.now();
        file.write_all(&[0xd5; WRITE_BYTES])?;
        file.sync_data()?;
        times.push(env.now().saturating_duration_since(begun).as_micros() as u64);
    }
    Ok(times)
}

fn space(dir: &Path, shown: &str) -> Option<Finding> {
    let space = space_of(dir).ok()?;
    let (free, total) = (space.available, space.total);
    let verdict = Verdict::of_space(total, free);
    let seen = format!("{} free of {}", figures::bytes(free), figures::bytes(total));
    Some(Finding::new(
        "space",
        shown,
        verdict,
        seen,
        "free some space, or use another disk",
    ))
}

fn limits() -> Finding {
    let most = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let verdict = Verdict::below(most as f64, 4_096.0, 256.0);
    let seen = format!("processes that you start here can open {most} files");
    let act = "raise the limit: LimitNOFILE=65536 in the systemd unit, or ulimit -n 65536";
    Finding::new("limits", "this machine", verdict, seen, act)
}

fn memory() -> Option<Finding> {
    let total = dfs_env::memory::total_bytes()?;
    let available = dfs_env::memory::available_bytes()?;
    let verdict = Verdict::below(available as f64 / total.max(1) as f64, 0.10, 0.03);
    let seen = format!(
        "{} usable of {}",
        figures::bytes(available),
        figures::bytes(total)
    );
    let act = "stop other programs here, or add memory";
    Some(Finding::new("memory", "this machine", verdict, seen, act))
}

/// Without another clock, this finds only very large errors.
fn clock(env: &Env) -> Finding {
    let now = env.wall_us();
    let verdict = if now < CLOCK_FROM_US {
        Verdict::Bad
    } else {
        Verdict::Ok
    };
    let seen = dfs_cli::calendar::format(now);
    let act = "set the clock, and keep it right with NTP (chronyc tracking)";
    Finding::new("clock", "this machine", verdict, seen, act)
}

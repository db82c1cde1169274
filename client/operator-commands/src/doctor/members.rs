//! Checks each process: whether it answers, its limits, its memory, and its disks.
use super::{Finding, Verdict};
use crate::rates::Book;
use crate::status::problems::disks::FREE_OWN_SPACE;
use crate::tellers::ProcessAnswer;
use dfs_cli::figures;

/// With a longer round trip, every request waits for the network.
const ROUND_TRIP_WARN_US: f64 = 50e3;
const ROUND_TRIP_BAD_US: f64 = 1e6;
/// A healthy disk commits in a few ms.
const FSYNC_WARN_S: f64 = 0.030;
/// With this time, every write takes at least half a second.
const FSYNC_BAD_S: f64 = 0.250;
/// A disk that is slower than the others by this factor is reported, even if it is not slow in itself.
const FSYNC_UNEVEN: f64 = 5.0;
/// With fewer fsyncs the slow first ones, which create files, would dominate the average.
const FSYNCS_JUDGED_FROM: f64 = 50.0;
/// Below this time, users do not notice the difference.
const FSYNC_UNEVEN_FROM_S: f64 = 0.010;
/// A process needs a connection for each client and member, and the files of its stores.
const FILES_WARN: f64 = 4_096.0;
/// The smallest usable share of the machine's memory.
const MEMORY_WARN: f64 = 0.10;
const MEMORY_BAD: f64 = 0.03;

/// `more_space` is the advice for the disk of a unit.
pub(super) fn findings(reply: &ProcessAnswer, more_space: &str) -> Vec<Finding> {
    let answer = match &reply.answer {
        Ok(answer) => answer,
        Err(refusal) if dfs_rpc::tls::is_of_certificate(refusal) => {
            let (seen, act) = (refusal.to_string(), refusal.get().advice.clone());
            return vec![Finding::new(
                "reach",
                &reply.address,
                Verdict::Bad,
                seen,
                act,
            )];
        }
        Err(refusal) => {
            let act = format!(
                "start its process at {} again, or allow connections to its port",
                reply.address
            );
            let seen = format!("no answer: {}", refusal.get().why);
            return vec![Finding::new(
                "reach",
                &reply.address,
                Verdict::Bad,
                seen,
                act,
            )];
        }
    };
    let book = Book::of(answer);
    let verdict = Verdict::above(reply.took_us as f64, ROUND_TRIP_WARN_US, ROUND_TRIP_BAD_US);
    let seen = format!(
        "answers in {:.1} ms as {}",
        reply.took_us as f64 / 1e3,
        answer.roles.join(", ")
    );
    let act = "check the network, and the load of that machine";
    let reach = Finding::new("reach", &reply.address, verdict, seen, act);
    let mut findings = vec![reach];
    findings.extend(limits(&reply.address, &book));
    findings.extend(memory(&reply.address, &book));
    findings.extend(space(&reply.address, &book, more_space));
    findings
}

fn limits(of: &str, book: &Book) -> Option<Finding> {
    let open = book.one("dfs_node_open_files", &[])?;
    let most = book.one("dfs_node_open_files_max", &[])?;
    let full = Verdict::above(open / most.max(1.0), 0.7, 0.9);
    let verdict = full.max(Verdict::below(most, FILES_WARN, 0.0));
    let seen = format!("{open} files open of {most}");
    let act = "raise the limit: LimitNOFILE=65536 in its systemd unit, or ulimit -n 65536";
    Some(Finding::new("limits", of, verdict, seen, act))
}

fn memory(of: &str, book: &Book) -> Option<Finding> {
    let total = book.one("dfs_node_memory_total_bytes", &[])?;
    let available = book.one("dfs_node_memory_available_bytes", &[])?;
    let own = book.one("dfs_node_resident_bytes", &[])?;
    let verdict = Verdict::below(available / total.max(1.0), MEMORY_WARN, MEMORY_BAD);
    let seen = format!(
        "the process uses {}; {} of {} of the machine are free",
        figures::bytes(own as u64),
        figures::bytes(available as u64),
        figures::bytes(total as u64)
    );
    let act = "stop other programs there, or add memory";
    Some(Finding::new("memory", of, verdict, seen, act))
}

/// Checks the disk of the data directory, and the disk of a unit if that is another one.
fn space(of: &str, book: &Book, more_space: &str) -> Vec<Finding> {
    let mut disks = Vec::new();
    let figure = |name: &str, labels: &[(&str, &str)]| book.one(name, labels);
    let node = figure("dfs_node_disk_total_bytes", &[]);
    let free = figure("dfs_node_disk_available_bytes", &[]);
    if let (Some(total), Some(free)) = (node, free) {
        disks.push((of.to_string(), total, free, false));
    }
    let units = book.values_of("dfs_unit_disk_total_bytes", "unit");
    let act = match units.is_empty() {
        true => FREE_OWN_SPACE,
        false => more_space,
    };
    for unit in units {
        let own = [("unit", unit.as_str())];
        let total = figure("dfs_unit_disk_total_bytes", &own);
        let free = figure("dfs_unit_disk_available_bytes", &own);
        let full = figure("dfs_unit_full", &own) == Some(1.0);
        if let (Some(total), Some(free)) = (total, free)
            && (full || Some(total) != node)
        {
            disks.push((format!("unit/{unit}"), total, free, full));
        }
    }
    let found = disks.into_iter().map(|(of, total, free, full)| {
        let verdict = match full {
            true => Verdict::Bad,
            false => Verdict::of_space(total as u64, free as u64),
        };
        let seen = format!(
            "{} free of {}",
            figures::bytes(free as u64),
            figures::bytes(total as u64)
        );
        Finding::new("space", of, verdict, seen, act)
    });
    found.collect()
}

/// Checks the fsync times that members measure. Reports a disk that is slower than the others.
pub(super) fn disks(processes: &[ProcessAnswer]) -> Vec<Finding> {
    let mut means: Vec<(String, f64, f64, f64)> = Vec::new();
    for answer in processes
        .iter()
        .filter_map(|reply| reply.answer.as_ref().ok())
    {
        let book = Book::of(answer);
        for (word, label, name) in [
            ("sequencer", "voter", "dfs_sequencer_fsync_seconds"),
            ("unit", "unit", "dfs_unit_fsync_seconds"),
        ] {
            for id in book.values_of(name, label) {
                let spread = book.histogram(name, &[(label, &id)]);
                if let (Some(mean), Some(p99)) = (spread.mean(), spread.quantile(0.99)) {
                    means.push((format!("{word}/{id}"), mean, p99, spread.count()));
                }
            }
        }
    }
    let is_judged = |count: f64| count >= FSYNCS_JUDGED_FROM;
    let judged = means.iter().filter(|mean| is_judged(mean.3));
    let mut all: Vec<f64> = judged.map(|mean| mean.1).collect();
    all.sort_by(f64::total_cmp);
    let usual = all.get(all.len() / 2).copied().unwrap_or(0.0);
    let found = means.into_iter().map(|(of, mean, p99, count)| {
        let slow = Verdict::above(mean, FSYNC_WARN_S, FSYNC_BAD_S);
        let uneven = mean >= FSYNC_UNEVEN_FROM_S && mean >= usual * FSYNC_UNEVEN;
        let (verdict, beside) = match (is_judged(count), uneven) {
            (false, _) => (Verdict::Ok, ": too few to judge the disk".to_string()),
            (true, true) => (
                slow.max(Verdict::Warn),
                format!(", the others {:.1} ms", usual * 1e3),
            ),
            (true, false) => (slow, String::new()),
        };
        let seen = format!(
            "fsync {:.1} ms on average, 99 % below {:.1} ms, of {count}{beside}",
            mean * 1e3,
            p99 * 1e3
        );
        let act = format!(
            "its disk is slow: measure it on its machine (dfsctl doctor --local DIR), or move {of} \
                           to another disk"
        );
        Finding::new("disk", of, verdict, seen, act)
    });
    found.collect()
}

//! Reads how much memory the real machine has.
use std::fs::read_to_string;
use std::path::Path;

pub fn total_bytes() -> Option<u64> {
    meminfo("MemTotal:")
}

pub fn available_bytes() -> Option<u64> {
    meminfo("MemAvailable:")
}

/// Returns the available memory, or the limit of this process's container or service if that is lower.
pub fn usable_bytes() -> Option<u64> {
    let groups = read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limit = limit_of(Path::new("/sys/fs/cgroup"), &groups);
    Some(available_bytes()?.min(limit.unwrap_or(u64::MAX)))
}

fn meminfo(name: &str) -> Option<u64> {
    let text = read_to_string("/proc/meminfo").ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    let kib: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kib.saturating_mul(1024))
}

/// Returns the lowest limit of these control groups and of those above them, in either version.
fn limit_of(root: &Path, groups: &str) -> Option<u64> {
    let limits = groups.lines().filter_map(|line| {
        let (top, file, group) = match line.split_once(':')?.1.split_once(":/")? {
            ("", group) => ("", "memory.max", group),
            ("memory", group) => ("memory", "memory.limit_in_bytes", group),
            _ => return None,
        };
        let files = Path::new(group)
            .ancestors()
            .map(|it| root.join(top).join(it).join(file));
        files
            .filter_map(|it| read_to_string(it).ok()?.trim().parse::<u64>().ok())
            .min()
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_above_a_group_counts() {
        let root = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("a/b/memory.max", "max\n"),
            ("a/memory.max", "7\n"),
            ("memory/memory.limit_in_bytes", "5\n"),
        ] {
            let file = root.path().join(file);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, limit).unwrap();
        }
        assert_eq!(limit_of(root.path(), "0::/a/b\n"), Some(7));
        assert_eq!(limit_of(root.path(), "4:memory:/hidden\n0::/\n"), Some(5));
        assert_eq!(limit_of(root.path(), "3:cpu:/a\n0::/\n"), None);
    }
}

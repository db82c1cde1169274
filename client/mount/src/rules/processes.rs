//! Finds the groups and the ignored signals of a process in the text of `/proc/PID/status`.

/// The numbers that the kernel sends with a request.
#[derive(Clone, Copy)]
pub(crate) struct Process {
    pub(crate) pid: u32,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
}

fn numbers(status: &str, label: &str) -> Option<Vec<u32>> {
    let line = status.lines().find_map(|line| line.strip_prefix(label))?;
    line.split_whitespace().map(|it| it.parse().ok()).collect()
}

/// The lowest bit of the mask stands for SIGHUP.
pub(crate) fn ignores_hang_up(status: &str) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|it| u64::from_str_radix(it.trim(), 16).ok());
    mask.is_some_and(|it| it & 1 == 1)
}

impl Process {
    /// Returns whether it has a group of this machine, as the kernel sees it.
    pub(crate) fn has_group(self, gid: u32, status: &str) -> bool {
        self.gid == gid || numbers(status, "Groups:").is_some_and(|all| all.contains(&gid))
    }

    /// Returns its groups, the primary one first. `None`: it runs in a container, where groups have other meanings, or the
    /// text is about a process of another user.
    pub(crate) fn groups(self, status: &str) -> Option<Vec<u32>> {
        let is_in_container = numbers(status, "NSpid:").is_some_and(|pids| pids.len() > 1);
        // The last of the four numbers is the one for files.
        if is_in_container || numbers(status, "Uid:")?.last() != Some(&self.uid) {
            return None;
        }
        let mut groups = numbers(status, "Groups:")?;
        groups.retain(|gid| *gid != self.gid);
        groups.insert(0, self.gid);
        Some(groups)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_process_of_the_same_user_outside_of_containers_has_groups() {
        let (pid, uid, gid) = (9, 1000, 27);
        let groups = |status: &str| Process { pid, uid, gid }.groups(status);
        let status = "Name:\tGroups: 1\nUid:\t0\t0\t0\t1000\nGroups:\t4 27 100 \nNSpid:\t9\n";
        assert_eq!(groups(status), Some(vec![27, 4, 100]));
        assert_eq!(groups(&status.replace("4 27 100", "")), Some(vec![27]));
        assert_eq!(groups(&status.replace("\t9", "\t9\t1")), None);
        assert_eq!(groups(&status.replace("1000", "1001")), None);
        assert_eq!(groups(""), None);
    }

    #[test]
    fn the_mask_shows_whether_a_process_runs_under_nohup() {
        assert!(ignores_hang_up("SigBlk:\t00\nSigIgn:\t000000000000100b\n"));
        assert!(!ignores_hang_up("SigBlk:\t01\nSigIgn:\t0000000000001000\n"));
    }

    #[test]
    fn a_process_that_cannot_be_seen_has_only_its_primary_group() {
        let (pid, uid, gid) = (9, 1000, 27);
        let (process, status) = (Process { pid, uid, gid }, "Groups:\t4 100 \nNSpid:\t9\t1\n");
        assert!(process.has_group(100, status) && !process.has_group(5, status));
        assert!(process.has_group(27, "") && !process.has_group(100, ""));
    }
}

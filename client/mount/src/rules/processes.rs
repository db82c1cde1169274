//! Finds the groups and the signals of a process in the text of `/proc/PID/status`.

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

/// Shells, runtimes and profilers catch these signals all the time, and do not mean to end a call. The C library uses 32 and 33.
const ROUTINE_SIGNALS: [i32; 9] = [
    libc::SIGCHLD,
    libc::SIGCONT,
    libc::SIGURG,
    libc::SIGWINCH,
    libc::SIGIO,
    libc::SIGPROF,
    libc::SIGVTALRM,
    32,
    33,
];
/// Without a handler, these signals stop a process or do nothing. All others end it.
const HARMLESS_SIGNALS: [i32; 8] = [
    libc::SIGCHLD,
    libc::SIGCONT,
    libc::SIGURG,
    libc::SIGWINCH,
    libc::SIGSTOP,
    libc::SIGTSTP,
    libc::SIGTTIN,
    libc::SIGTTOU,
];

fn bit(signal: i32) -> u64 {
    1 << (signal - 1)
}

fn signals(status: &str, label: &str) -> u64 {
    let mask = status.lines().find_map(|line| line.strip_prefix(label));
    mask.and_then(|it| u64::from_str_radix(it.trim(), 16).ok())
        .unwrap_or(0)
}

fn pending(status: &str) -> u64 {
    signals(status, "SigPnd:") | signals(status, "ShdPnd:")
}

pub(crate) fn ignores_hang_up(status: &str) -> bool {
    signals(status, "SigIgn:") & bit(libc::SIGHUP) != 0
}

/// Returns whether a pending signal will end the process. Linux often adds SIGKILL to such a signal, but not if it dumps core,
/// if another signal was pending before, or once the process is closing its files.
pub(crate) fn is_dying(status: &str) -> bool {
    let harmless: u64 = HARMLESS_SIGNALS.into_iter().map(bit).sum();
    let handled =
        signals(status, "SigBlk:") | signals(status, "SigIgn:") | signals(status, "SigCgt:");
    // A debugger can discard every signal but SIGKILL.
    let is_traced = numbers(status, "TracerPid:").is_some_and(|tracer| tracer != [0]);
    let fatal = if is_traced { 0 } else { !(harmless | handled) };
    pending(status) & (fatal | bit(libc::SIGKILL)) != 0
}

/// Returns whether a handler waits to run, for a signal that is not routine.
pub(crate) fn has_interrupting_signal(status: &str) -> bool {
    let routine: u64 = ROUTINE_SIGNALS.into_iter().map(bit).sum();
    pending(status) & signals(status, "SigCgt:") & !(signals(status, "SigBlk:") | routine) != 0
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
    fn a_signal_interrupts_if_it_is_caught_and_neither_blocked_nor_routine() {
        let interrupts = |sent: i32, caught: u64, blocked: u64| {
            let sent = bit(sent);
            has_interrupting_signal(&format!(
                "ShdPnd:\t{sent:x}\nSigBlk:\t{blocked:x}\nSigCgt:\t{caught:x}\n"
            ))
        };
        assert!(interrupts(libc::SIGINT, u64::MAX, 0));
        assert!(!interrupts(libc::SIGINT, u64::MAX, bit(libc::SIGINT)));
        assert!(!interrupts(libc::SIGTSTP, bit(libc::SIGINT), 0));
        assert!(!interrupts(libc::SIGURG, u64::MAX, 0));
    }

    #[test]
    fn a_process_dies_of_any_pending_signal_whose_action_ends_it() {
        let dies = |sent: i32, line: &str| is_dying(&format!("{line}\nShdPnd:\t{:x}\n", bit(sent)));
        for sent in [libc::SIGTERM, libc::SIGQUIT, 64] {
            assert!(dies(sent, "TracerPid:\t0") && !dies(sent, "TracerPid:\t7"));
            for label in ["SigBlk", "SigIgn", "SigCgt"] {
                assert!(!dies(sent, &format!("{label}:\t{:x}", bit(sent))));
            }
        }
        assert!(dies(libc::SIGKILL, "TracerPid:\t7"));
        assert!(!dies(libc::SIGTSTP, "") && !dies(libc::SIGCHLD, ""));
    }

    #[test]
    fn a_process_that_cannot_be_seen_has_only_its_primary_group() {
        let (pid, uid, gid) = (9, 1000, 27);
        let (process, status) = (Process { pid, uid, gid }, "Groups:\t4 100 \nNSpid:\t9\t1\n");
        assert!(process.has_group(100, status) && !process.has_group(5, status));
        assert!(process.has_group(27, "") && !process.has_group(100, ""));
    }
}

//! Keeps a mount up while its cluster changes its role. The mounts are soft, so no call of these tests hangs.
use super::{address, follows, ok, pair, put};
use crate::system::{System, lsn, skipped, until};
use rustix::io::Errno;
use std::fs::File;
use std::io::Write;
use std::path::PathBuf;

struct Mounted<'a>(&'a System);

impl Mounted<'_> {
    /// Returns `None` if this machine allows no mounts.
    fn of(system: &System) -> Option<Mounted<'_>> {
        let is_allowed = rustix::process::geteuid().is_root() && File::open("/dev/fuse").is_ok();
        if !is_allowed {
            skipped("mounts need root and /dev/fuse");
            return None;
        }
        std::fs::create_dir(system.path("mounted")).expect("made");
        ok(system, "mount / mounted --soft --timeout 4s");
        Some(Mounted(system))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path("mounted").join(name)
    }
}

impl Drop for Mounted<'_> {
    fn drop(&mut self) {
        let _ = self.0.command(["umount", "--force", "mounted"]).output();
    }
}

fn errno<T>(done: std::io::Result<T>) -> Option<Errno> {
    Errno::from_io_error(&done.err()?)
}

/// FOLD-S6
#[test]
fn a_mount_stops_after_a_rewind_has_given_up_what_it_has_seen() {
    let (east, west) = pair();
    let Some(mounted) = Mounted::of(&east) else {
        return;
    };
    ok(&west, "repl promote west --force -y");
    let given_up = lsn(&east.steps("mkdir /a; mkdir /b; mkdir /c"));
    let past = mounted.path(&format!(".at/{given_up}/first"));
    until("has the mount seen the records", || {
        (mounted.path("c").is_dir() && past.is_file()).then_some(())
    });

    ok(
        &east,
        &format!(
            "repl rewind east --peer {} --export ./diverged -y",
            address(&west)
        ),
    );
    let mut last = put(&west, "second");
    while last < given_up + 20 {
        last = lsn(&ok(&west, &format!("mkdir /after{last}")));
    }
    follows(&east, last);
    for path in [mounted.path("second"), past] {
        assert_eq!(
            errno(std::fs::read(&path)),
            Some(Errno::IO),
            "{}",
            path.display()
        );
    }
    drop(mounted);
    ok(&east, "mount / mounted --read-only --soft");
    let again = Mounted(&east);
    assert!(again.path("second").is_file());
}

#[test]
fn a_mount_continues_after_an_exchange_but_stores_no_refused_bytes() {
    let (east, west) = pair();
    let Some(mounted) = Mounted::of(&east) else {
        return;
    };
    let exchange = |from: &System, name: &str, to: &System, other: &str| {
        ok(
            from,
            &format!("repl demote {name} --peer {} -y", address(to)),
        );
        ok(to, &format!("repl promote {other} -y"));
        follows(from, put(to, other));
    };
    let open = || File::options().write(true).open(mounted.path("first")).ok();
    let mut file = until("was it opened", open);
    // Safe mode keeps the bytes unsaved until the roles have changed.
    ok(&east, "safemode enter -y");
    file.write_all(b"stale").expect("written");
    exchange(&east, "east", &west, "west");
    assert!(file.sync_all().is_err());
    exchange(&west, "west", &east, "east");

    let written = || std::fs::write(mounted.path("later"), "new").ok();
    until("has the mount continued", written);
    assert_eq!(errno(file.sync_all()), Some(Errno::IO));
    assert!(ok(&east, "cat /first").starts_with("first"));
}

//! Keeps a mount up while its cluster changes its role. The mounts are soft, so no call of these tests hangs.
use super::{address, follows, ok, pair, put};
use crate::nodes::Serving;
use crate::system::{System, lsn, skipped, until};
use rustix::io::Errno;
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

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

/// Writes at the first line of its input, and syncs at each further one.
const WRITER: &str = r#"
import errno, os, sys
file = None
for _ in sys.stdin:
    try:
        if file is None:
            file = os.open(sys.argv[1], os.O_WRONLY)
            os.write(file, b"stale")
            print("written", flush=True)
        else:
            os.fsync(file)
            print("synced", flush=True)
    except OSError as error:
        print(errno.errorcode[error.errno], flush=True)
"#;

/// Has unsaved bytes in a process of its own. Each child of this process would wait for them when it closes its copy of
/// the descriptor.
struct Writer(Serving);

impl Writer {
    fn start(path: &Path) -> Option<Writer> {
        let mut command = Command::new("python3");
        command.args(["-c", WRITER]).arg(path);
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let child = child
            .inspect_err(|_| skipped("python3 is not installed"))
            .ok()?;
        Some(Writer(Serving(child)))
    }

    fn ask(&mut self) -> String {
        let Writer(Serving(child)) = self;
        writeln!(child.stdin.as_mut().expect("piped")).expect("it runs");
        let mut lines = BufReader::new(child.stdout.as_mut().expect("piped")).lines();
        lines.next().expect("it answers").expect("text")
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
    // Safe mode keeps the bytes unsaved until the roles have changed.
    ok(&east, "safemode enter -y");
    let Some(mut writer) = Writer::start(&mounted.path("first")) else {
        return;
    };
    assert_eq!(writer.ask(), "written");
    exchange(&east, "east", &west, "west");
    assert_ne!(writer.ask(), "synced");
    exchange(&west, "west", &east, "east");

    until("has the mount continued", || {
        std::fs::create_dir_all(mounted.path("later")).ok()
    });
    assert_eq!(writer.ask(), "EIO");
    assert!(ok(&east, "cat /first").starts_with("first"));
}

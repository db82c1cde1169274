#!/usr/bin/env python3
"""Runs the generic tests of xfstests on a mount, and its locktest between two mounts. Needs root and the package fuse3.

Fetch and build the suite yourself, and name its directory. Each test gets a new development system on a disk in memory, and its own
namespaces of mounts, processes and the network. There it can write only to the suite, to its results and to its own mounts.
The exit code is 1 if a test fails that is not among the exceptions in this script.
"""
import argparse
import collections
import functools
import multiprocessing
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "acceptance"))
from cluster import clean_up_at_sigterm  # noqa: E402

MOUNT_DFS = pathlib.Path(__file__).resolve().parents[2] / "deploy/debian/mount.dfs"

# These tests are never started.
LEFT_OUT = {
    "it loads a module of the kernel": "108 349 350 351 704 730 731 767",
    "it turns on swap space": "356 357 370 472 493 494 495 496 497 554 569 570 636 641 643 711 752",
    "it changes settings, CPUs or control groups of the machine": "460 563 581 597 598 622 650 750 751",
    "it drops the caches of the machine in a loop": "738",
}
# These tests are expected to fail.
EXCEPTIONS = {
    "reads do not set the access time, and a record that sets it would also change the time of change": "003",
    "all attributes of a file share 64 KiB, and on FUSE the test stores a value of that size beside another one": "020",
    "/proc/locks lists only locks that the kernel keeps itself, and those hold only on one machine": "504",
}
TWO_MOUNTS = "locktest"

# Makes the root directory of one test. It has no mount of the machine, because a copy would keep that mount alive.
ENTER = r"""
set -e
ip link set lo up
mount -t tmpfs -o mode=755 root root
cd root
mkdir dev proc sys tmp run var root home mnt disk suite results old
mkdir mnt/test mnt/scratch var/tmp home/qa
chmod 1777 tmp var/tmp home/qa
for name in bin etc lib lib64 sbin usr; do
  if [ -L /$name ]; then cp -P /$name .; elif [ -d /$name ]; then mkdir $name; mount --bind -o ro /$name $name; fi
done
mount --bind -o ro ../tools usr/local/bin
mount --bind "$1" suite
mount --bind "$2" results
mount -t tmpfs -o "size=$3g" disk disk
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount --bind /proc/sys/vm/drop_caches proc/sys/vm/drop_caches
mount -t sysfs -o ro sys sys
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/fuse /dev/fd /dev/std* /dev/loop* dev
mkdir -m 1777 dev/shm
pivot_root . old
umount --lazy /old
mount --bind /usr/local/bin/passwd /etc/passwd
mount --bind /usr/local/bin/group /etc/group
mount --bind /usr/local/bin/mount.dfs /sbin/mount.fuse
cd /suite
exec bash -c "$4"
"""
PREPARE = {
    "dfs": r"""
dfsctl dev up -q --dir /disk/dev --port 0 && dfsctl mkdir -q /test /scratch || exit
export FSTYP=fuse TEST_DEV=dev:/test SCRATCH_DEV=dev:/scratch
export FUSE_MOUNT_OPTIONS="-o allow_other,with=suid,with=dev,config=$DFSCTL_CONFIG,log=/results/mount.log"
""",
    "ext4": r"""
truncate -s 3G /disk/test /disk/scratch && mkfs.ext4 -q /disk/test || exit
export FSTYP=ext4 TEST_DEV=$(losetup -f --show /disk/test) SCRATCH_DEV=$(losetup -f --show /disk/scratch)
# A device that is open is detached at its last close.
exec 8<$TEST_DEV 9<$SCRATCH_DEV
losetup -d $TEST_DEV $SCRATCH_DEV
""",
}
# The server and the client of locktest each have their own mount, and so their own session and their own inode in the kernel.
LOCKTEST = r"""
for place in $TEST_DIR $SCRATCH_MNT; do mount -t $FSTYP $FUSE_MOUNT_OPTIONS $TEST_DEV $place || exit; done
touch $TEST_DIR/file
src/locktest -p 9100 $TEST_DIR/file &
until grep -q ":238C .* 0A " /proc/net/tcp; do sleep 0.1; done
src/locktest -p 9100 -h localhost $SCRATCH_MNT/file && wait $!
"""
# Only `--force` ends the calls that a mount has not answered. Processes that a test has left behind then print errors.
RUN = r"""
timeout --kill-after 5 $LIMIT bash -c "$TEST" >/run/out 2>&1
code=$?
cp /run/out /disk/dev/dev.log /results 2>/dev/null
umount --force --lazy --no-canonicalize $SCRATCH_MNT $TEST_DIR 2>/dev/null
exit $code
"""


def make_tools(tools, dfsctl):
    tools.mkdir()
    shutil.copy(shutil.which(dfsctl) or dfsctl, tools / "dfsctl")
    shutil.copy(MOUNT_DFS, tools)
    # The suite expects the type `fuse`, without a subtype.
    (tools / "df").write_text(f'#!/bin/bash\nset -o pipefail\n{shutil.which("df")} "$@" | sed "s/ fuse.dfs / fuse /"\n')
    (tools / "df").chmod(0o755)
    users = dict(enumerate(["fsgqa", "123456-fsgqa", "fsgqa2"], 31000))
    for file, line in [("passwd", "{1}:*:{0}:{0}::/home/qa:/bin/bash\n"), ("group", "{1}:*:{0}:\n")]:
        (tools / file).write_text(pathlib.Path("/etc", file).read_text() + "".join(line.format(*it) for it in users.items()))


def run(name, system, work, args):
    """Returns `passed`, `failed` or `not run`, and the reason."""
    results = args.results / system / name
    shutil.rmtree(results, ignore_errors=True)
    results.mkdir(parents=True)
    variables = {
        "PATH": "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
        "HOME": "/root",
        "DFSCTL_CONFIG": "/run/profiles.toml",
        "TEST_DIR": "/mnt/test",
        "SCRATCH_MNT": "/mnt/scratch",
        "RESULT_BASE": "/results",
        "RESULT_DIR": "/results",
        "HOST_OPTIONS": "/usr/local/bin/none",
        "FSSTRESS_AVOID": "-f sync=0",  # it would write all disks of the machine, and does not reach a mount
        "LIMIT": str(args.seconds),
        "TEST": LOCKTEST if name == TWO_MOUNTS else f"exec tests/generic/{name}",
    }
    command = ["unshare", "--mount", "--net", "--ipc", "--pid", "--kill-child", "bash", "-c", ENTER, "enter"]
    command += [args.suite, results, str(args.disk_gib), PREPARE[system] + RUN]
    done = subprocess.run(command, cwd=work, env=variables, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if not (results / "out").exists():
        raise RuntimeError(f"cannot prepare the test {name}:\n{done.stdout}{done.stderr}")
    if (results / f"{name}.notrun").exists():
        return "not run", " ".join((results / f"{name}.notrun").read_text().split())
    if done.returncode in (124, 137):
        return "failed", f"it has not ended within {args.seconds} s"
    if name != TWO_MOUNTS:
        printed = (results / "out").read_bytes().replace(b"`", b"'")  # as the suite's own `check` does
        compared = subprocess.run(["diff", "-a", args.suite / f"tests/generic/{name}.out", "-"], input=printed, capture_output=True)
        if compared.returncode:
            (results / "diff").write_bytes(compared.stdout + compared.stderr)
            return "failed", "its output differs"
    return ("failed", f"its exit code is {done.returncode}") if done.returncode else ("passed", "")


def reason_of(name, reasons):
    return next((reason for reason, names in reasons.items() if name in names.split()), None)


def tests_of(suite, group):
    lines = [line.split() for line in (suite / "tests/generic/group.list").read_text().splitlines()]
    return [words[0] for words in lines if words and words[0].isdigit() and group in words[1:]]


def judge(name, work, args):
    if reason := reason_of(name, LEFT_OUT):
        return "left out", reason
    outcome, reason = run(name, "dfs", work, args)
    if outcome != "failed":
        return outcome, reason
    if expected := reason_of(name, EXCEPTIONS):
        outcome, reason = "failed as expected", expected
    if args.ext4 and name != TWO_MOUNTS:
        reason += f" (ext4: {run(name, 'ext4', work, args)[0]})"
    return outcome, reason


def timed(name, work, args):
    begun = time.monotonic()
    outcome, reason = judge(name, work, args)
    return name, time.monotonic() - begun, outcome, reason


def sum_up(outcomes):
    for outcome in ["not run", "left out", "failed as expected", "failed", "passed"]:
        print(f"\n{outcome}: {sum(map(len, outcomes[outcome].values()))}")
        for reason, names in sorted(outcomes[outcome].items(), key=lambda it: -len(it[1])):
            print(f"{len(names):5}  {reason}{': ' if reason else ''}{' '.join(sorted(names))}")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("suite", type=lambda it: pathlib.Path(it).resolve(), help="the directory of the built suite")
    parser.add_argument("tests", nargs="*", help=f"numbers of generic tests, or `{TWO_MOUNTS}`; default: that one, and the group")
    parser.add_argument("--dfsctl", default="target/release/dfsctl")
    parser.add_argument("--group", default="quick", help="a group of the suite, such as `auto`; default: quick")
    parser.add_argument("--seconds", type=int, default=300, help="the time limit of each test; default: 300")
    parser.add_argument("--jobs", type=int, default=1, help="the tests that run at once, each with its own disk; default: 1")
    parser.add_argument("--disk-gib", type=int, default=4, help="the size of the disk in memory; default: 4")
    parser.add_argument("--ext4", action="store_true", help="repeats each test that fails on ext4 in a loop file")
    parser.add_argument("--results", type=lambda it: pathlib.Path(it).resolve(), default="target/xfstests", help="keeps outputs and logs")
    args = parser.parse_args()
    clean_up_at_sigterm()
    outcomes = collections.defaultdict(lambda: collections.defaultdict(list))
    with tempfile.TemporaryDirectory() as work, multiprocessing.Pool(args.jobs, clean_up_at_sigterm) as pool:
        make_tools(pathlib.Path(work, "tools"), args.dfsctl)
        os.mkdir(f"{work}/root")
        names = args.tests or [TWO_MOUNTS, *tests_of(args.suite, args.group)]
        for name, seconds, outcome, reason in pool.imap_unordered(functools.partial(timed, work=work, args=args), names):
            outcomes[outcome][reason].append(name)
            print(f"{name} {seconds:5.1f} s  {outcome}  {reason}", flush=True)
        pool.close()
        pool.join()
    sum_up(outcomes)
    sys.exit(1 if outcomes["failed"] else 0)


if __name__ == "__main__":
    main()

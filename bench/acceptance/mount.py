#!/usr/bin/env python3
"""Runs checks and faults on two mounts of a cluster of three nodes. Needs /dev/fuse, and root for `pjdfstest`.

    bench/acceptance/mount.py [DFSCTL] [--parts exercise,sharing,expiry,kills,memory] [--pjdfstest DIR]

pjdfstest  runs the tests of a built pjdfstest in DIR, with `prove`.
exercise   reads, writes, truncates, maps, appends and punches at random, and compares with a local file.
sharing    appends to one file, renames over one name, and counts under locks, from both mounts.
expiry     stops a mount that has a lock until its session has expired.
kills      kills the primary, the leading sequencer, another node or a mount process, or replaces one, while files are fsynced and
           names are changed. Each node also has a log unit. Needs Linux 6.9.
memory     looks at a million files and copies a large sparse file, and shows the memory of the mount process and of its keeper.

mount-two-machines.py runs real programs, and bench/load/beside-filesystems.py measures rates.
"""
import argparse
import concurrent.futures
import contextlib
import ctypes
import errno
import fcntl
import json
import mmap
import os
import pathlib
import random
import re
import signal
import socket
import subprocess
import tempfile
import time
import urllib.request

from cluster import DFSCTL, PATIENCE, until
from three_nodes import ThreeNodes
from trees import FILES_PER_DIRECTORY, make_tree, store_sample


def state_of(cluster, directory):
    """The exit code is 6 while calls wait."""
    return json.loads(cluster.call("why", "--mount", directory, "-o", "json").stdout)


def peak_mib(pid):
    return int(pathlib.Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) >> 10


class Mount:
    """One `dfsctl mount`, which is ended at the end of a `with` block in any case. `pid` is its keeper."""

    def __init__(self, cluster, name, *options):
        self.cluster, self.path = cluster, cluster.work / name
        self.path.mkdir()
        self.pid = cluster.json("mount", "--log", cluster.work / f"{name}.log", *options, self.path)["pid"]

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        with contextlib.suppress(subprocess.TimeoutExpired):
            if not failure and self.cluster.call("umount", self.path, timeout=PATIENCE).returncode == 0:
                return
        with contextlib.suppress(ProcessLookupError):
            os.kill(self.pid, signal.SIGKILL)
        self.cluster.call("umount", "--force", self.path)
        assert failure, f"{self.path} could not be unmounted"

    def process(self):
        return state_of(self.cluster, self.path)["process"]

    def usage(self):
        process = self.process()
        seconds = time.clock_gettime(~process << 3 | 2)  # the clock of clock_getcpuclockid(3)
        return f"{seconds:.1f} s of CPU and at most {peak_mib(process)} MiB in its last process, and {peak_mib(self.pid)} MiB in its keeper"


def run(*words, cwd=None):
    done = subprocess.run([str(word) for word in words], cwd=cwd, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{words}: {done.stdout[-3000:]}{done.stderr[-3000:]}"
    return done.stdout


def together(calls):
    """Runs each call, a function and its arguments, in its own process."""
    with concurrent.futures.ProcessPoolExecutor(len(calls)) as pool:
        return [job.result() for job in [pool.submit(*call) for call in calls]]


def pjdfstest(a, _b, _local, arguments, _cluster):
    assert arguments.pjdfstest, "name its directory with --pjdfstest"

    def prove(tests):
        (a / tests.name).mkdir()
        return int(re.search(r"Tests=(\d+)", run("prove", "-r", tests, cwd=a / tests.name))[1])

    # The tests often sleep until a time has changed. Some look at the times of their directory, so they cannot share one.
    groups = sorted({it.parent for it in arguments.pjdfstest.resolve().glob("tests/*/*.t")})
    with concurrent.futures.ThreadPoolExecutor(len(groups)) as pool:
        print(f"{sum(pool.map(prove, groups))} checks")


def change(path, file, kind, offset, content):
    size, end = os.fstat(file).st_size, offset + len(content)
    if kind == "write":
        os.pwrite(file, content, offset)
    elif kind == "truncate":
        os.ftruncate(file, offset)
    elif kind == "append":
        with open(path, "ab") as appended:
            appended.write(content)
    elif kind == "punch":
        keep_size_and_punch, length = 3, ctypes.c_long(len(content))
        assert ctypes.CDLL(None).fallocate(file, keep_size_and_punch, ctypes.c_long(offset), length) == 0
    elif kind == "map" and end <= size:
        with mmap.mmap(file, size) as mapped:
            mapped[offset:end] = content
            mapped.flush()
    elif kind == "copy" and 2 * end <= size:
        while offset < end:
            offset += os.copy_file_range(file, file, end - offset, offset, offset + size // 2)
    elif kind == "drop":
        os.posix_fadvise(file, 0, 0, os.POSIX_FADV_DONTNEED)


def exercise(a, b, local, arguments, _cluster):
    chance = random.Random(arguments.seed)
    paths = [a / "f", local / "f"]
    files = [os.open(path, os.O_RDWR | os.O_CREAT) for path in paths]
    kinds = ["write"] * 6 + ["read"] * 4 + ["truncate", "append", "punch", "map", "copy", "drop", "other"]
    for step in range(arguments.steps):
        kind, length = chance.choice(kinds), chance.randint(1, chance.choice([10, 5000, 200_000]))
        offset, content = chance.randrange(chance.choice([20_000, arguments.file_bytes])), chance.randbytes(length)
        where = f"seed {arguments.seed}, step {step}: {kind} {length} at {offset}"
        for path, file in zip(paths, files):
            change(path, file, kind, offset, content)
        mounted, expected = ((os.fstat(file).st_size, os.pread(file, length * (kind == "read"), offset)) for file in files)
        assert mounted == expected, where
        if kind == "other":
            os.fsync(files[0])
            assert (b / "f").read_bytes() == paths[1].read_bytes(), where
    for file in files:
        os.close(file)
    assert (b / "f").read_bytes() == paths[1].read_bytes()


def share(directory, name, rounds):
    for number in range(rounds):
        with open(directory / "log", "a") as log:
            log.write(f"{name}-{number}\n")
        (directory / name).write_text(name * 1000)
        os.rename(directory / name, directory / "current")
        current = (directory / "current").read_text()
        assert current and current == current[0] * 1000
        for lock in [fcntl.flock, fcntl.lockf]:
            with open(directory / lock.__name__, "r+b", buffering=0) as counter:
                lock(counter, fcntl.LOCK_EX)
                os.pwrite(counter.fileno(), b"%9d" % (int(counter.read()) + 1), 0)


def sharing(a, b, _local, arguments, _cluster):
    for name in ["flock", "lockf"]:
        (a / name).write_text("0")
    together([(share, directory, name, arguments.rounds) for directory, name in zip([a, a, b, b], "wxyz")])
    expected = [f"{name}-{number}" for name in "wxyz" for number in range(arguments.rounds)]
    assert sorted((a / "log").read_text().split()) == sorted(expected)
    assert [int((b / name).read_text()) for name in ["flock", "lockf"]] == [4 * arguments.rounds] * 2


def error_of(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        return error.errno
    return 0


def expiry(a, b, _local, _arguments, cluster):
    """If a mount cannot reach the cluster until its session expires, its locks end. The unsaved bytes of locked files are dropped, and their descriptors answer EIO. Other open files stay writable."""
    with Mount(cluster, "expiring") as mount:
        own = mount.path / a.name
        lost, kept, other = (os.open(path, os.O_RDWR | os.O_CREAT) for path in [own / "f", own / "g", b / "f"])
        fcntl.flock(lost, fcntl.LOCK_EX)
        os.write(lost, b"first")
        os.fsync(lost)
        process = mount.process()
        os.kill(process, signal.SIGSTOP)
        until("the lock has ended", lambda: error_of(fcntl.flock, other, fcntl.LOCK_EX | fcntl.LOCK_NB) == 0)
        os.kill(process, signal.SIGCONT)
        assert error_of(os.pwrite, lost, b"later", 0) in (0, errno.EIO)
        assert error_of(os.fsync, lost) == errno.EIO
        until("writes are refused", lambda: error_of(os.pwrite, lost, b"later", 0) == errno.EIO)
        assert error_of(os.close, lost) == errno.EIO and (own / "f").read_bytes() == b"first"
        # Only a hold in the new session keeps this file.
        os.unlink(own / "g")
        os.write(kept, b"kept")
        os.close(kept)
        os.close(other)


def content_of(name):
    chance = random.Random(name)
    return chance.randbytes(chance.choice([4096, 100_000, 1 << 20]))


def is_saved(path, flags, content):
    """Returns False after EIO, which a descriptor with unsaved bytes may get. Any other error ends the script."""
    file = os.open(path, os.O_WRONLY | flags, 0o644)
    errors = [error_of(os.write, file, content), error_of(os.fsync, file), error_of(os.close, file)]
    assert errors in ([0, 0, 0], [0, errno.EIO, errno.EIO], [errno.EIO] * 3), (path, errors)
    return not errors[1]


def write_until(directory, name, stop):
    """Returns the numbers of the files and of the lines that were fsynced, and the number of rounds."""
    files, lines, count = [], [], 0
    while not stop.exists():
        if is_saved(directory / f"{name}-{count}", os.O_CREAT | os.O_EXCL, content_of(f"{name}-{count}")):
            files.append(count)
        if is_saved(directory / f"{name}.log", os.O_CREAT | os.O_APPEND, b"%d\n" % count):
            lines.append(count)
        count += 1
        time.sleep(0.05)  # so that the disk does not fill
    return files, lines, count


def rename_until(directory, stop):
    """Each of these calls would fail if its change were made twice."""
    directory.mkdir()
    os.chdir(directory)
    while not stop.exists():
        os.mkdir("d")
        os.close(os.open("d/f", os.O_WRONLY | os.O_CREAT | os.O_EXCL))
        os.link("d/f", "d/g")
        os.symlink("f", "d/s")
        os.rename("d", "e")
        for name in os.listdir("e"):
            os.unlink(f"e/{name}")
        os.rmdir("e")
    os.chdir("/")


def restart_process(cluster, directory, is_killed):
    until("the mount is served", lambda: state_of(cluster, directory)["is_serving"])
    before = state_of(cluster, directory)
    assert before["can_restart"], "this part needs Linux 6.9"
    if is_killed:
        os.kill(before["process"], signal.SIGKILL)
    else:
        cluster.json("mount", "--replace", directory)
    until("the next process serves", lambda: (now := state_of(cluster, directory))["is_serving"] and now["restarts"] > before["restarts"])


def victim(cluster, number, chance):
    status = cluster.json("status")
    primary = [it["address"] for it in status["materializers"] if (it["status"] or {}).get("role") == "primary"]
    leader = [it["address"] for it in status["sequencer"]["voters"] if it["leads"]]
    addresses = [primary, leader, cluster.addresses][number % 3]
    return chance.choice([node for node in cluster.nodes if node.address in addresses])


def kills(a, b, local, arguments, cluster):
    chance, stop, killed = random.Random(arguments.seed), local / "stop", {a: 0, b: 0}
    locks = {it: os.open(it / f"{name}.lock", os.O_RDWR | os.O_CREAT) for it, name in [(a, "a"), (b, "b")]}
    for file in locks.values():
        fcntl.flock(file, fcntl.LOCK_EX)
    with concurrent.futures.ProcessPoolExecutor(4) as pool:
        writers = [pool.submit(write_until, directory, name, stop) for directory, name in [(a, "a"), (b, "b")]]
        renamers = [pool.submit(rename_until, directory / f"{name}.names", stop) for directory, name in [(a, "a"), (b, "b")]]
        try:
            for number in range(arguments.kills):
                time.sleep(chance.uniform(0.2, 2))
                if any(program.done() for program in writers + renamers):
                    break  # its error is raised below
                # Of six turns, the first two kill a mount process, and the third replaces one.
                if number % 6 < 3:
                    directory = chance.choice([a, b])
                    killed[directory] += number % 6 < 2
                    restart_process(cluster, directory.parent, number % 6 < 2)
                    continue
                node = victim(cluster, number, chance)
                node.stop(signal.SIGKILL)
                time.sleep(chance.uniform(0, 3))
                node.start()
                cluster.wait_until_healthy()
        finally:
            stop.touch()
        written = [writer.result() for writer in writers]
        for renamer in renamers:
            renamer.result()
    failed = 0
    for own, other, name, (files, lines, count) in zip([a, b], [b, a], "ab", written):
        found = [int(line) for line in (other / f"{name}.log").read_text().split()]
        assert found == sorted(set(found)) and set(lines) <= set(found), "a line is lost or doubled"
        for file in [f"{name}-{number}" for number in files]:
            assert (other / file).read_bytes() == content_of(file), file
        errors = 2 * count - len(files) - len(lines)
        assert errors <= killed[own], f"{errors} files got EIO after {killed[own]} kills of their mount process"
        failed += errors
        with open(other / f"{name}.lock") as lock:
            assert error_of(fcntl.flock, lock, fcntl.LOCK_EX | fcntl.LOCK_NB) == errno.EAGAIN, "a lock is lost"
        os.close(locks[own])
    saved = sum(len(files) for files, _, _ in written)
    print(f"{saved} files were fsynced during {arguments.kills} turns; {failed} got EIO from {sum(killed.values())} kills of a mount process")


def memory(a, _b, _local, arguments, cluster):
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"

    def inodes():
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}/metrics") as answer:
            return int(answer.read().split(b"\ndfs_mount_inodes ")[1].split()[0])

    count, size = arguments.cached_files, arguments.sparse_gib << 30
    store_sample(cluster, "sample")
    make_tree(cluster, "sample", f"/{a.name}/files", count)
    places = [size * part // 16 for part in range(16)] + [size - (1 << 20)]
    with open(a / "sparse", "wb") as file:
        for offset in places:
            file.seek(offset)
            file.write(random.Random(offset).randbytes(1 << 20))
    with Mount(cluster, "measured", "--inodes", str(arguments.inodes), "--metrics", address) as mount:
        own, process = mount.path / a.name, mount.process()
        directories = list((own / "files").iterdir())
        assert len({entry.stat().st_ino for directory in directories for entry in os.scandir(directory)}) == count
        until("the kernel has forgotten files", lambda: inodes() <= max(arguments.inodes, len(directories) + 4))
        print(f"after {count} files, of which {inodes()} are cached, the mount has used {mount.usage()}")
        # dd reads every byte. In the page cache, they would make the kernel forget the cached files.
        run("dd", f"if={own / 'sparse'}", f"of={own / 'copy'}", "bs=1M", "iflag=direct", "conv=sparse,fsync")
        print(f"after a copy of {arguments.sparse_gib} GiB, it has used {mount.usage()}")
        assert mount.process() == process and peak_mib(process) + peak_mib(mount.pid) <= arguments.memory_mib
    with open(a / "copy", "rb") as file:
        assert os.fstat(file.fileno()).st_size == size
        for offset in places:
            assert os.pread(file.fileno(), 1 << 20, offset) == random.Random(offset).randbytes(1 << 20), offset


def main():
    parts = {part.__name__: part for part in [pjdfstest, exercise, sharing, expiry, kills, memory]}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("dfsctl", nargs="?", default=DFSCTL)
    parser.add_argument("--parts", help="default: all, and pjdfstest only with --pjdfstest")
    parser.add_argument("--pjdfstest", type=pathlib.Path, metavar="DIR")
    sizes = {"steps": 20_000, "file-bytes": 4 << 20, "rounds": 500, "kills": 50, "seed": 1}
    sizes |= {"cached-files": 1_000_000, "inodes": 250_000, "sparse-gib": 100, "memory-mib": 1536}
    for name, default in sizes.items():
        parser.add_argument(f"--{name}", type=int, default=default, help=f"default: {default}")
    arguments = parser.parse_args()
    chosen = arguments.parts.split(",") if arguments.parts else list(parts)[0 if arguments.pjdfstest else 1:]
    if unknown := set(chosen) - set(parts):
        parser.error(f"there is no part {unknown.pop()}")
    if arguments.cached_files % FILES_PER_DIRECTORY:
        parser.error(f"--cached-files must be a multiple of {FILES_PER_DIRECTORY}")
    options = ["--allow-other", "--with", "suid,dev"] if os.geteuid() == 0 else []
    with tempfile.TemporaryDirectory() as work, ThreeNodes(arguments.dfsctl, pathlib.Path(work) / "cluster") as cluster:
        os.chmod(work, 0o755)  # pjdfstest acts as other users
        cluster.connect()
        with Mount(cluster, "a", *options) as a, Mount(cluster, "b", *options) as b:
            for name in chosen:
                begun, local = time.monotonic(), cluster.work / f"local-{name}"
                local.mkdir()
                (a.path / name).mkdir()
                parts[name](a.path / name, b.path / name, local, arguments, cluster)
                print(f"{name}: passed in {time.monotonic() - begun:.0f} s; the first mount has used {a.usage()}", flush=True)


if __name__ == "__main__":
    main()

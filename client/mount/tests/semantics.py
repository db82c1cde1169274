#!/usr/bin/env python3
"""Checks each promise of SEMANTICS.md with system calls, on two mounts of one cluster.

    semantics.py DFSCTL SERVER_PID [NAME...]

The profile must lead to a new development system, whose process is stopped for a moment. The mounts are made below the working
directory. Each promise runs in its own process, so one that hangs can be killed. The exit code 77 means that this machine
does not allow mounts.
"""
import base64
import contextlib
import ctypes
import errno
import fcntl
import grp
import hashlib
import json
import mmap
import os
import pathlib
import pwd
import select
import shutil
import signal
import socket
import stat
import struct
import subprocess
import sys
import termios
import threading
import time
import tomllib
import traceback
import urllib.request

PATIENCE = 90
MOUNTS = pathlib.Path("mounts").resolve()
LIBC = ctypes.CDLL(None, use_errno=True)
PROMISES = []


def promise(check):
    """The text of the promise is the docstring. The check gets one new directory, as each of the two mounts shows it."""
    PROMISES.append(check)
    return check


def dfsctl(*words, code=0, pass_fds=(), **variables):
    done = subprocess.run([sys.argv[1], *map(str, words)], env={**os.environ, **variables}, pass_fds=pass_fds, capture_output=True, text=True)
    assert done.returncode == code, f"{words}: {done.returncode}: {done.stderr}"
    return done.stdout


def mount(name, *words, **variables):
    """Returns the directory and the process id. The file with the id lets the caller of this script clean up."""
    directory = MOUNTS / name
    directory.mkdir(parents=True)
    pid = json.loads(dfsctl("mount", "-o", "json", "--log", "mounts.log", *words, directory, **variables))["pid"]
    directory.with_suffix(".pid").write_text(str(pid))
    return directory, pid


def umount(directory):
    dfsctl("umount", directory)
    directory.with_suffix(".pid").unlink()


def end_all_mounts():
    for note in MOUNTS.glob("*.pid"):
        with contextlib.suppress(ProcessLookupError):
            os.kill(int(note.read_text()), signal.SIGKILL)
        subprocess.run([sys.argv[1], "umount", "--force", note.with_suffix("")], capture_output=True, check=False)
        note.unlink()


@contextlib.contextmanager
def own_system(name, *words, **more):
    """Starts a second development system, which the commands of this process use from now on."""
    os.environ.update(DFSCTL_CONFIG=os.path.abspath(f"{name}.toml"), DFSCTL_DEV_DIR=os.path.abspath(name))
    try:
        yield json.loads(dfsctl("dev", "up", "--port", 0, "-o", "json", *words, **more))
    finally:
        subprocess.run([sys.argv[1], "dev", "down"], capture_output=True, check=False)


def pause(begun, shortest, longest):
    """The pauses of a polling loop grow, because an attempt may start a process."""
    time.sleep(min(max((time.monotonic() - begun) / 4, shortest), longest))


def until(is_true, patience=PATIENCE):
    begun = time.monotonic()
    while not is_true():
        assert time.monotonic() < begun + patience, "it does not happen"
        pause(begun, 0.02, 0.25)


def error_of(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        return error.errno
    return 0


def libc(name, *arguments):
    return ctypes.get_errno() if getattr(LIBC, name)(*arguments) else 0


def start(call):
    """Runs a function in a new process."""
    if pid := os.fork():
        return pid
    try:
        call()
        os._exit(0)
    except BaseException:
        traceback.print_exc()
        os._exit(1)


def code_of(pid, name="a process", patience=PATIENCE):
    begun = time.monotonic()
    while not (ended := os.waitpid(pid, os.WNOHANG))[0]:
        if time.monotonic() > begun + patience:
            os.kill(pid, signal.SIGKILL)
            raise AssertionError(f"{name} hangs")
        pause(begun, 0.005, 0.03)
    return os.waitstatus_to_exitcode(ended[1])


def is_stopped(pid):
    """A signal stops the threads of a process one after the other."""
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # a thread has just ended
        return all("State:\tT" in (thread / "status").read_text() for thread in pathlib.Path(f"/proc/{pid}/task").iterdir())
    return False


def state_of(directory):
    """The exit code is 6 while calls wait for the cluster."""
    return json.loads(subprocess.run([sys.argv[1], "why", "--mount", directory, "-o", "json"], capture_output=True, check=False).stdout)


def can_restart(directory):
    return state_of(directory)["can_restart"] or print("skipped a restart of the mount process: it needs Linux 6.9", flush=True)


def free_address():
    with socket.create_server(("127.0.0.1", 0)) as free:
        return f"127.0.0.1:{free.getsockname()[1]}"


def metrics(address):
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}/metrics") as answer:
        return answer.read().decode()


def figure(address, name):
    return int(metrics(address).split(f"\ndfs_mount_{name} ")[1].split()[0])


def opened(path, flags=0):
    return os.open(path, os.O_RDWR | os.O_CREAT | flags, 0o644)


def try_flock(descriptor):
    return error_of(fcntl.flock, descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)


@promise
def close_to_open(a, b):
    """What was closed or fsynced on one machine is seen by the next `open` on any other."""
    for size in [5, 3, 3, 100_000, 100_000, 0, 3 << 20]:
        content = os.urandom(size)
        (a / "f").write_bytes(content)
        assert (b / "f").read_bytes() == content
    file = opened(a / "f")
    os.pwrite(file, b"in the middle", 70_000)
    os.fsync(file)
    assert (b / "f").read_bytes() == content[:70_000] + b"in the middle" + content[70_013:]


@promise
def paths(a, b):
    """`open` follows the names as they are when it is called, also after another machine has replaced a directory on the way. A name that is replaced is never missing."""
    for number in range(4):
        (a / "new").mkdir()
        (a / "new" / "same").write_text(str(number))
        (a / "new" / str(number)).touch()
        if number:
            os.rename(a / "d", a / f"old-{number}")
        os.rename(a / "new", a / "d")
        assert (b / "d" / ("same" if number % 2 else str(number))).read_text() == (str(number) if number % 2 else "")
    for number in range(9):
        os.symlink(f"old-{number % 3 + 1}", a / "next")
        os.rename(a / "next", a / "link")
        assert (b / "link/same").read_text() == str(number % 3)
    for number in range(6):
        (a / f"release-{number}/sub").mkdir(parents=True)
        (a / f"release-{number}/sub/{number}").write_text("only here")
        os.symlink(f"release-{number}", a / "next")
        os.rename(a / "next", a / "current")
        assert (b / f"current/sub/{number}").read_text() == "only here"

    moved = os.open(b / "d", os.O_RDONLY)
    os.rename(a / "d", a / "moved")
    (a / "d").mkdir()
    (b / "d/created").write_text("")
    os.mkdir("made", dir_fd=moved)
    os.close(moved)
    assert os.listdir(a / "d") == ["created"] and (a / "moved/made").is_dir()

    (a / "f").write_text("whole")
    replacing = start(lambda: [((a / "next").write_text("whole"), os.rename(a / "next", a / "f")) for _ in range(10)])
    assert {(b / "f").read_text() for _ in range(50)} == {"whole"}
    assert code_of(replacing) == 0


@promise
def attributes_of_replaced(a, b):
    """`chmod`, `chown` and `utime` do not fail because another machine has just replaced the file once, unless it is open on this machine."""
    (a / "f").touch()
    for number in range(20):
        (a / "next").touch()
        os.stat(b / "f")
        os.rename(a / "next", a / "f")
        assert error_of(os.utime, b / "f", (number, number)) == 0


@promise
def notices(a, b):
    """`stat`, and reads of a file that is already open, show the changes of other machines after the delay of the stream of changes. From Linux 6.2 on, a file system that is mounted below a directory stays when the mount invalidates the name of that directory, if the next look-up finds it there again."""
    (a / "f").write_bytes(b"old")
    file = os.open(b / "f", os.O_RDONLY)
    assert os.pread(file, 9, 0) == b"old"
    (a / "f").write_bytes(b"new")
    os.chmod(a / "f", 0o600)
    begun = time.monotonic()
    until(lambda: os.pread(file, 9, 0) == b"new" and os.stat(b / "f").st_mode & 0o777 == 0o600)
    os.unlink(a / "f")
    until(lambda: not (b / "f").exists())
    assert time.monotonic() - begun < 50, "the cache has only expired"

    inner = b / "d/inner"
    (a / "d/inner").mkdir(parents=True)
    if [int(it) for it in os.uname().release.split("-")[0].split(".")[:2]] < [6, 2] or libc("mount", b"inner", bytes(inner), b"tmpfs", 0, None):
        return print("skipped a mount below a directory: it needs root and Linux 6.2", flush=True)
    try:
        (inner / "kept").touch()
        os.rename(a / "d", a / "away")
        os.rename(a / "away", a / "d")
        # `open` waits for the invalidation of `d`.
        assert os.listdir(b / "d") == ["inner"] and os.listdir(inner) == ["kept"]
    finally:
        libc("umount2", bytes(inner), 2)  # MNT_DETACH


@promise
def unsaved(a, b):
    """Writes are seen at once on their own machine. They are stored without `fsync` and `close` within 5 s if the cluster keeps up, and before their file is renamed or linked."""
    file = opened(a / "f")
    os.pwrite(file, b"one", 5000)
    assert os.pread(file, 9, 4998) == b"\0\0one" and os.stat(a / "f").st_size == 5003
    os.rename(a / "f", a / "g")
    assert (b / "g").read_bytes().endswith(b"one")
    os.pwrite(file, b"two", 5000)
    os.link(a / "g", a / "h")
    assert (b / "h").read_bytes().endswith(b"two")
    os.pwrite(file, b"six", 5000)
    os.fchown(file, os.getuid(), os.getgid())
    os.fchmod(file, 0o600)
    # The store begins within 4 s. The rest is for a commit and a read on a busy machine.
    until(lambda: (b / "h").read_bytes().endswith(b"six") and (b / "h").stat().st_mode & 0o777 == 0o600, patience=12)


@promise
def time_of_change(a, _):
    """A file that was written and closed keeps its time of change while the next program on that machine reads it, as `tar` expects."""
    (a / "f").write_bytes(bytes(300_000))
    for _ in range(4):
        writer = opened(a / "f", os.O_APPEND)
        os.write(writer, b"line")
        os.close(writer)
        reader = os.open(a / "f", os.O_RDONLY)
        before = os.fstat(reader).st_ctime_ns
        os.close(opened(a / "f"))  # this waits for the work that follows a `close`
        assert os.fstat(reader).st_ctime_ns == before
        os.close(reader)


@promise
def appends(a, b):
    """A write of at most 1,000 KiB to a file that was opened with `O_APPEND` is added as a whole at the true end, also while other machines append."""
    def append(directory, letter):
        file = opened(directory / "f", os.O_APPEND)
        for _ in range(10):
            os.write(file, letter * 2999 + b"\n")
            os.fsync(file)

    writers = [start(lambda: append(a, b"a")), start(lambda: append(b, b"b"))]
    assert [code_of(writer) for writer in writers] == [0, 0]
    assert sorted((a / "f").read_bytes().split()) == [b"a" * 2999] * 10 + [b"b" * 2999] * 10
    reader, writer = opened(a / "g"), opened(a / "g", os.O_APPEND)
    for line in [b"one", b"two"]:
        os.write(writer, line)
        assert os.read(reader, 99) == line


@promise
def mappings(a, b):
    """Shared mappings agree with reads and writes on one machine. Other machines see them after `msync` or `close`."""
    file = opened(a / "f")
    os.ftruncate(file, 10_000)
    mapped = mmap.mmap(file, 10_000)
    mapped[5000:5003] = b"map"
    os.pwrite(file, b"write", 0)
    assert os.pread(file, 3, 5000) == b"map" and mapped[:5] == b"write"
    mapped.flush()
    assert (b / "f").read_bytes() == mapped[:]
    mapped[9000:9005] = b"close"
    os.close(file)
    assert (b / "f").read_bytes()[9000:9005] == b"close"


@promise
def waiting_write(*_):
    """A write that waits for the cluster is not lost if a mapping changes the same page in the meantime."""
    def await_calls(kind):
        until(lambda: [it["call"] for it in state_of(own)["calls"]].count(kind) == len(names))

    with own_system("waiting") as system:
        names = [f"/q/{number}" for number in range(16)]
        dfsctl("mkdir", "/q")
        dfsctl("quota", "set", "/q", "--bytes", "1GiB")  # so that the first write of a mount waits for a reservation
        pathlib.Path("short").write_bytes(b"x" * 100)
        for name in names:
            dfsctl("put", "short", name)
        address = free_address()
        own, _ = mount("waiting", "--metrics", address)
        until(lambda: figure(address, "has_stream") == 1)
        files = [os.open(f"{own}{name}", os.O_RDWR) for name in names]
        maps = [mmap.mmap(file, 100) for file in files]
        assert all(os.pread(file, 1, 0) == b"x" for file in files)
        os.kill(system["pid"], signal.SIGSTOP)
        try:
            until(lambda: is_stopped(system["pid"]))
            programs = [start(lambda: os.pwrite(file, b"w", 200)) for file in files]
            await_calls("write")
            until(lambda: figure(address, "has_stream") == 0)
            time.sleep(1)  # the pages are dropped
            programs += [start(lambda: (mapped.write(b"m"), time.sleep(1))) for mapped in maps]
            await_calls("read")
        finally:
            os.kill(system["pid"], signal.SIGCONT)
        assert not any(map(code_of, programs))
        for mapped, file in zip(maps, files):
            mapped.close()
            os.close(file)
        umount(own)
        assert {dfsctl("cat", name) for name in names} == {"m" + "x" * 99 + "\0" * 100 + "w"}


@promise
def pages_after_allocation(a, _):
    """When `fallocate` extends a file, its own machine keeps the full pages that it has cached."""
    address = free_address()
    own, _ = mount("pages", "--metrics", address, f"/{a.name}")
    until(lambda: figure(address, "has_stream") == 1)
    (own / "other").touch()
    file = opened(own / "f")
    os.pwrite(file, b"x" * 4096, 0)
    os.fsync(file)
    assert os.pread(file, 1, 0) == b"x"
    before = figure(address, "read_bytes_total")
    os.posix_fallocate(file, 0, 1 << 20)
    (own / "other").read_bytes()  # this waits for all notices
    time.sleep(0.2)  # an invalidation would follow at once
    assert os.pread(file, 1, 0) == b"x" and figure(address, "read_bytes_total") == before
    os.close(file)
    umount(own)


@promise
def removed(a, b):
    """A file that is open for writing can be read and written after any machine has removed it. A file that is open for reading stays readable. A file from `O_TMPFILE` can get a name."""
    (a / "r").write_bytes(b"read")
    writer, reader = opened(a / "w"), os.open(a / "r", os.O_RDONLY)
    os.unlink(b / "w")
    os.unlink(a / "r")
    os.write(writer, b"kept")
    os.fsync(writer)
    assert (os.pread(writer, 9, 0), os.read(reader, 9), os.fstat(reader).st_nlink) == (b"kept", b"read", 0)
    unnamed = os.open(a, os.O_TMPFILE | os.O_WRONLY, 0o644)
    os.write(unnamed, b"named")
    at_cwd, follow = -100, 0x400
    assert libc("linkat", at_cwd, f"/proc/self/fd/{unnamed}".encode(), at_cwd, bytes(a / "t"), follow) == 0
    assert os.listdir(b) == ["t"] and (b / "t").read_bytes() == b"named"


@promise
def removed_link(a, b):
    """A file stays writable if a directory with another of its names is removed as a whole."""
    writer = opened(a / "kept")
    (a / "copy").mkdir()
    os.link(a / "kept", a / "copy/link")
    os.close(os.open(a / "copy/link", os.O_RDONLY))
    dfsctl("rm", "-r", "-y", f"/{a.name}/copy")
    os.fchmod(writer, 0o600)
    os.write(writer, b"new")
    os.close(writer)
    assert (b / "kept").read_bytes() == b"new"


@promise
def mirrored(a, _):
    """On a mirror, an open file that the source renames or removes keeps the bytes that the mount has seen last."""
    with own_system("source") as source:
        of_source = {name: os.environ[name] for name in ["DFSCTL_CONFIG", "DFSCTL_DEV_DIR"]}
        content = os.urandom(1 << 20)
        (a / "f").write_bytes(content)
        dfsctl("put", a / "f", "/f")
        try:
            with own_system("mirror"):
                dfsctl("repl", "create", "mirror", "west", "--peer", source["address"])
                own, _ = mount("mirror", "--read-only")
                with open(own / "f", "rb") as reader:
                    dfsctl("mv", "/f", "/g", **of_source)
                    until(lambda: os.fstat(reader.fileno()).st_nlink == 0)
                    assert reader.read() == content
                    dfsctl("append", a / "f", "/g", **of_source)
                    until(lambda: os.stat(own / "g").st_size == 2 * len(content))
                    with open(own / "g", "rb") as later:
                        dfsctl("mv", "/g", "/h", **of_source)
                        until(lambda: os.fstat(later.fileno()).st_nlink == 0)
                        assert later.read() == 2 * content
                umount(own)
        finally:
            os.environ.update(of_source)


@promise
def idle_reader(a, _):
    """An open file that another machine renames stays readable beyond the retention."""
    with own_system("idle"):
        (a / "f").write_text("one")
        dfsctl("put", a / "f", "/f")
        own, _ = mount("idle-reader")
        with open(own / "f") as reader:
            dfsctl("mv", "/f", "/g")
            time.sleep(4)  # the mount looks every second, and any call would make it look too
            dfsctl("gc", "run", "--keep", "0s", "-y")
            assert reader.read() == "one"
        umount(own)


@promise
def undone_patches(a, _):
    """Small writes into a file with many extents can be undone."""
    def written(offsets, content, after_each):
        file = opened(a / "f")
        for offset in offsets:
            os.pwrite(file, content, offset)
            after_each(file)
        os.close(file)
        return json.loads(dfsctl("stat", "/", "-o", "json"))["lsn"]

    first = written(range(0, 700 << 14, 1 << 14), b"x" * 5000, lambda _: None)
    last = written([100, 50000], b"hello", os.fsync)
    dfsctl("undo", f"{first + 1}..{last}", "--path", f"/{a.name}")
    assert b"hello" not in (a / "f").read_bytes()


@promise
def copy_of_removed(a, b):
    """`copy_file_range`, which `cp` and `cat` use, also copies from a file that another machine has removed or replaced since it was opened."""
    (a / "next").write_text("newer")
    for remove in [os.unlink, lambda it: os.rename(b / "next", it)]:
        (a / "f").write_text("old")
        source, copy = os.open(a / "f", os.O_RDONLY), opened(a / "copy", os.O_TRUNC)
        remove(b / "f")
        assert os.copy_file_range(source, copy, 99) == 3
        os.close(copy)
        assert (b / "copy").read_text() == "old"


@promise
def names(a, b):
    """There are hard links, symlinks, FIFOs and sockets, and renames that exchange or do not replace. Times have nanoseconds."""
    (a / "f").write_text("f")
    (a / "g").write_text("g")
    os.link(a / "f", a / "hard")
    os.symlink("f", a / "soft")
    os.mkfifo(a / "fifo")
    os.mknod(a / "socket", stat.S_IFSOCK | 0o600)
    at_cwd, no_replace, exchange = -100, 1, 2
    assert libc("renameat2", at_cwd, bytes(a / "f"), at_cwd, bytes(a / "g"), no_replace) == errno.EEXIST
    assert libc("renameat2", at_cwd, bytes(a / "f"), at_cwd, bytes(a / "g"), exchange) == 0
    os.utime(a / "g", ns=(-7, 1_234_567_890_123_456_789))
    for seen in [a, b]:
        hard = os.stat(seen / "hard")
        assert (hard.st_nlink, hard.st_atime_ns, hard.st_mtime_ns) == (2, -7, 1_234_567_890_123_456_789)
        assert (seen / "soft").read_text() == "g" and os.path.samefile(seen / "g", seen / "hard")
        assert (seen / "fifo").is_fifo() and (seen / "socket").is_socket()


@promise
def kinds(a, b):
    """`unlink` removes no directory, and `rmdir` no file, even if another machine has just given it the name."""
    (a / "f").touch()
    (a / "d").mkdir()
    assert (b / "f").is_file() and (b / "d").is_dir()
    # While the mount process is stopped, the kernel decides by the names that it has cached.
    process = state_of(b.parent)["process"]
    os.kill(process, signal.SIGSTOP)
    try:
        until(lambda: is_stopped(process))
        at_cwd, exchange = -100, 2
        assert libc("renameat2", at_cwd, bytes(a / "f"), at_cwd, bytes(a / "d"), exchange) == 0
        unlinking = start(lambda: os._exit(error_of(os.unlink, b / "f")))
        until(lambda: pathlib.Path(f"/proc/{unlinking}/stat").read_text().rsplit(") ")[-1][0] in "SD")
    finally:
        os.kill(process, signal.SIGCONT)
    assert code_of(unlinking) == errno.EISDIR and error_of(os.rmdir, b / "d") == errno.ENOTDIR
    assert sorted(os.listdir(a)) == ["d", "f"]


@promise
def holes(a, b):
    """Files can be sparse. `fallocate` extends a file and punches holes, `lseek` finds them, `st_blocks` does not count them, and `copy_file_range` copies ranges. It does not store the extents of a large file again. If `fallocate` would add 64 MiB or more, and the disks have less free, it gets ENOSPC."""
    def stored():
        # The exit code shows the health, which also depends on the disk of this machine.
        status = subprocess.run([sys.argv[1], "status", "-o", "json"], capture_output=True, check=False)
        return json.loads(status.stdout)["capacity"]["extent_bytes"]

    file, megabyte = opened(a / "f"), 1 << 20
    os.write(file, b"x" * 3 * megabyte)
    keep_size, punch = 1, 2
    assert libc("fallocate", file, keep_size | punch, ctypes.c_long(megabyte), ctypes.c_long(megabyte)) == 0
    os.posix_fallocate(file, 3 * megabyte, megabyte)
    assert (os.lseek(file, 0, os.SEEK_HOLE), os.lseek(file, megabyte, os.SEEK_DATA)) == (megabyte, 2 * megabyte)
    copy, copied = opened(a / "g"), 0
    while copied < 4 * megabyte:
        copied += os.copy_file_range(file, copy, 4 * megabyte, copied, copied)
    assert (b / "g").read_bytes() == (b"x" * megabyte + bytes(megabyte)) * 2
    assert os.fstat(file).st_blocks * 512 == (b / "g").stat().st_blocks * 512 == 2 * megabyte
    os.ftruncate(file, 100 << 30)
    assert os.fstat(file).st_blocks * 512 < 1 << 30 and os.pread(file, 2, 50 << 30) == b"\0\0"
    space = os.statvfs(a)
    if (too_much := space.f_blocks * space.f_frsize + 128 * megabyte) < 1 << 44:
        assert error_of(os.posix_fallocate, copy, 0, too_much) == errno.ENOSPC and os.fstat(copy).st_size == 4 * megabyte
    os.posix_fallocate(copy, 0, 70 * megabyte)
    content, before = os.urandom(4 * megabyte), stored()
    (a / "large").write_bytes(content)
    written = stored()
    assert os.copy_file_range(opened(a / "large"), opened(a / "same"), len(content)) == len(content)
    assert (b / "same").read_bytes() == content and stored() - written < megabyte < written - before


@promise
def attributes(a, b):
    """Files have extended attributes whose names begin with `user.`, and ACLs. A value can have 64 KiB. A default ACL replaces the umask."""
    entries = [(1, 7, -1), (2, 6, 4321), (4, 5, -1), (16, 7, -1), (32, 0, -1)]
    os.setxattr(a, "system.posix_acl_default", struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *it) for it in entries))
    os.umask(0o077)
    (a / "f").touch()
    os.setxattr(a / "f", "user.colour", b"blue")
    assert error_of(os.setxattr, a / "f", "user.colour", b"red", os.XATTR_CREATE) == errno.EEXIST
    assert os.stat(b / "f").st_mode & 0o777 == 0o660 and os.getxattr(b / "f", "user.colour") == b"blue"
    assert struct.pack("<HHi", 2, 6, 4321) in os.getxattr(b / "f", "system.posix_acl_access")
    os.removexattr(b / "f", "user.colour")
    assert os.listxattr(b / "f") == ["system.posix_acl_access"]
    assert error_of(os.getxattr, b / "f", "user.colour") == errno.ENODATA
    os.setxattr(a / "f", "user.large", bytes(65536))
    assert os.getxattr(a / "f", "user.large") == bytes(65536) and error_of(os.setxattr, a / "f", "user.more", b"") == errno.ENOSPC


@promise
def listings(a, b):
    """An open directory is listed as it was at the first read, until `rewinddir`. Its positions stay valid while entries are removed."""
    expected = [f"{number:02}".ljust(250, "n") for number in range(20)]
    for name in expected:
        os.mkfifo(a / name)
    directory, buffer, listed = os.open(a, os.O_RDONLY), ctypes.create_string_buffer(600), []
    while (size := LIBC.getdents64(directory, buffer, len(buffer))) > 0:
        entries = buffer.raw[:size]
        while entries:
            listed.append(entries[19:].split(b"\0")[0].decode())
            entries = entries[struct.unpack_from("<H", entries, 16)[0]:]
        for name in set(listed) & set(os.listdir(a)):
            os.unlink(a / name)
        (b / "z").touch()
    assert listed == [".", "..", *expected]
    os.lseek(directory, 0, os.SEEK_SET)
    assert os.listdir(directory) == ["z"] and not (a / expected[-1]).exists()


@promise
def listings_move_nothing(a, _):
    """Such a listing does not undo later renames or removals for `getcwd` and `..`."""
    (a / "from").mkdir(), (a / "to").mkdir()
    for number in range(20):
        os.mkfifo(a / "from" / f"{number:02}".ljust(250, "n"))
    (a / "from/y").mkdir(), (a / "from/z").mkdir()
    inodes = {name: (a / "from" / name).stat().st_ino for name in "yz"}
    directory, buffer = os.open(a / "from", os.O_RDONLY), ctypes.create_string_buffer(600)
    assert LIBC.getdents64(directory, buffer, len(buffer)) > 0
    (a / "from/y").rename(a / "to/y"), (a / "from/z").rmdir(), (a / "from/z").mkdir()
    opened = {path: os.open(path, os.O_RDONLY) for path in [a / "to/y", a / "from/z"]}
    assert {it.name: it.inode() for it in os.scandir(directory) if it.name in inodes} == inodes
    for path, descriptor in opened.items():
        os.fchdir(descriptor)
        assert os.getcwd() == str(path) and os.stat("..").st_ino == path.parent.stat().st_ino, os.getcwd()


@promise
def positions(a, _):
    """`seekdir` returns to any position of an open directory."""
    # These are more than one page of entries.
    pathlib.Path("many").mkdir()
    for number in range(1030):
        pathlib.Path(f"many/{number:04}").touch()
    dfsctl("put", "-r", "many", f"/{a.name}/many")
    directory, buffer = os.open(a / "many", os.O_RDONLY), ctypes.create_string_buffer(24)
    for number in [1029, 3, 1024, 1023, 0, 1025]:
        os.lseek(directory, number + 2, os.SEEK_SET)
        assert LIBC.getdents64(directory, buffer, len(buffer)) == 24 and int(buffer.raw[19:23]) == number


@promise
def handles(a, _):
    """A handle of `name_to_handle_at` opens its entry after the kernel has forgotten it, also after a rename and in a later mount. It gets ESTALE if the entry was removed, or is outside the mount."""
    def handle_of(path):
        handle = ctypes.create_string_buffer(struct.pack("I", 128), 136)
        assert libc("name_to_handle_at", -100, bytes(path), handle, ctypes.byref(ctypes.c_int()), 0) == 0
        return handle

    def through(directory, name, read=lambda it: os.read(it, 9)):
        top = os.open(directory, os.O_RDONLY)
        found = LIBC.open_by_handle_at(top, known[name], os.O_RDONLY)
        result = read(found) if found >= 0 else ctypes.get_errno()
        for descriptor in {top, found} - {-1}:
            os.close(descriptor)
        return result

    (a / "in/d/e").mkdir(parents=True)
    for name in ["in/d/e/f", "in/d/removed", "outside"]:
        (a / name).write_text("bytes")
    known = {name: handle_of(a / name) for name in [".", "in/d/e", "in/d/e/f", "in/d/removed", "outside"]}
    if through(a, "outside") == errno.EPERM:
        return print("skipped the handles: they need CAP_DAC_READ_SEARCH", flush=True)
    own, _ = mount("handles", f"/{a.name}/in")
    assert through(own, "in/d/e/f") == through(own, "in/d/removed") == b"bytes"
    assert through(own, "in/d/e", lambda it: os.readlink(f"/proc/self/fd/{it}")) == str(own / "d/e")
    os.rename(own / "d/e/f", own / "moved")
    os.unlink(own / "d/removed")
    assert through(own, "in/d/e/f") == b"bytes"
    assert {through(own, name) for name in [".", "in/d/removed", "outside"]} == {errno.ESTALE}
    return umount(own)


@promise
def locks(a, b):
    """Locks of `flock` and `fcntl` hold across machines, and end when their file is closed. What was written to the locked file before an unlock is read after the next lock. If the lock protects other files, close them before the unlock, and open them after the lock."""
    here, there = opened(a / "f"), opened(b / "f")
    for number in range(4):
        writer, reader = (here, there) if number % 2 else (there, here)
        fcntl.lockf(writer, fcntl.LOCK_EX, 10, 5)
        assert error_of(fcntl.lockf, reader, fcntl.LOCK_SH | fcntl.LOCK_NB, 1, 14) == errno.EAGAIN
        fcntl.lockf(reader, fcntl.LOCK_SH | fcntl.LOCK_NB, 1, 15)
        os.pwrite(writer, bytes([number]), 0)
        fcntl.lockf(writer, fcntl.LOCK_UN)
        fcntl.lockf(reader, fcntl.LOCK_EX)
        assert os.pread(reader, 1, 0) == bytes([number])
        fcntl.lockf(reader, fcntl.LOCK_UN)
    fcntl.lockf(here, fcntl.LOCK_EX)
    assert (try_flock(here), try_flock(there)) == (0, errno.EAGAIN)
    os.close(here)
    fcntl.lockf(there, fcntl.LOCK_EX | fcntl.LOCK_NB)
    fcntl.flock(there, fcntl.LOCK_EX)


@promise
def lock_file(a, b):
    """A process that waits for a lock gets it even if another machine removes the file in the meantime."""
    def wait():
        os.close(owner)
        fcntl.flock(os.open(b / "f", os.O_RDONLY), fcntl.LOCK_EX)

    (a / "f").touch()
    owner = os.open(a / "f", os.O_RDONLY)
    assert try_flock(owner) == 0
    waiting = start(wait)
    until(lambda: any(it["waits_for"] == "a lock" for it in state_of(b.parent).get("calls", [])))
    os.unlink(a / "f")
    os.close(owner)
    assert code_of(waiting) == 0


@promise
def signals(a, b):
    """A signal ends the wait for a lock."""
    def give_up(*_):
        raise OSError(errno.ETIME, "the alarm")

    here, there = opened(a / "f"), opened(b / "f")
    assert try_flock(here) == 0
    signal.signal(signal.SIGALRM, give_up)
    assert error_of(lambda: (signal.setitimer(signal.ITIMER_REAL, 0.3), fcntl.flock(there, fcntl.LOCK_EX))) == errno.ETIME
    fcntl.flock(here, fcntl.LOCK_UN)
    assert try_flock(here) == 0


@promise
def past(a, b):
    """`.at/WHEN` in the root of a mount shows that moment, and `.at/-5m` is a symlink to a fixed one. `.at` is not listed, cannot be changed, and has its own inode numbers."""
    (a / "f").write_text("old")
    moments = a.parent / ".at"
    old = moments / os.readlink(moments / "head") / a.name / "f"
    (a / "f").write_text("newer")
    assert old.read_text() == "old" and not os.path.samefile(old, a / "f") and (moments / "-0s").is_symlink()
    assert error_of(old.write_text, "x") == errno.EROFS and ".at" not in os.listdir(a.parent)
    assert not (moments / "nonsense").exists() and not (moments / str(1 << 60)).exists()
    subprocess.run(["cp", old, a / "f"], check=True)
    assert (b / "f").read_text() == "old"


@promise
def moment(a, _):
    """A mount of a moment is read-only, and a snapshot keeps the moment until the mount ends."""
    (a / "f").write_text("old")
    lsn = os.readlink(a.parent / ".at" / "head")
    (a / "f").unlink()
    earlier, _ = mount("moment", f"/{a.name}@{lsn}")
    assert (earlier / "f").read_text() == "old" and error_of((earlier / "g").touch) == errno.EROFS
    assert "mount-" in dfsctl("snapshot", "list")
    umount(earlier)
    until(lambda: "mount-" not in dfsctl("snapshot", "list"))


@promise
def errors(a, _):
    """A name of more than 255 bytes gets ENAMETOOLONG, a loop of symlinks ELOOP, and a write beyond the largest size EFBIG."""
    os.symlink("loop", a / "loop")
    assert error_of(opened, a / ("n" * 256)) == errno.ENAMETOOLONG and error_of(opened, a / "loop") == errno.ELOOP
    file = opened(a / "f")
    assert error_of(os.pwrite, file, b"x", 1 << 44) == error_of(os.ftruncate, file, (1 << 44) + 1) == errno.EFBIG
    assert error_of(os.rmdir, a) == errno.ENOTEMPTY and os.statvfs(a).f_bavail > 0


@promise
def quota(a, b):
    """A write that would exceed a quota gets EDQUOT at once, all earlier writes are stored, and `statfs` shows the quota."""
    dfsctl("quota", "set", f"/{a.name}", "--bytes", "64KiB", "--entries", 2)
    file = opened(a / "f")
    for _ in range(16):
        os.write(file, b"x" * 4096)
    assert error_of(os.write, file, b"x") == errno.EDQUOT
    os.pwrite(file, b"y", 0)
    os.close(file)
    assert (b / "f").read_bytes() == b"y" + b"x" * 65535
    space = os.statvfs(a)
    assert (space.f_blocks * space.f_frsize, space.f_bavail, space.f_files, space.f_ffree) == (65536, 0, 2, 1)
    os.mkdir(a / "d")
    assert error_of(os.mkdir, a / "e") == errno.EDQUOT


@promise
def reserved_room(a, b):
    """The room that a mount has reserved for writes keeps out none of its other changes, and `fallocate` does not take it."""
    (a / "large").write_bytes(b"x" * 90_000)
    changes = {
        "copy": lambda to: os.copy_file_range(opened(a / "large"), opened(to), 90_000),
        "truncate": lambda to: os.ftruncate(opened(to), 90_000),
        "rename": lambda to: os.rename(a / "large", to),
        "allocate": None,
    }
    for name, change in changes.items():
        os.mkdir(a / name)
        dfsctl("quota", "set", f"/{a.name}/{name}", "--bytes", 100_000)
        small = opened(a / name / "small")
        os.write(small, b"x" * 5000)
        if change:
            change(a / name / "f")
        else:
            assert error_of(os.posix_fallocate, opened(a / name / "f"), 0, 99_000) == errno.EDQUOT
        os.close(small)
        assert (b / name / "small").stat().st_size == 5000
    os.makedirs(a / "outer/inner")
    for name in ["outer", "outer/inner"]:
        dfsctl("quota", "set", f"/{a.name}/{name}", "--bytes", 100_000)
    os.write(opened(a / "outer/small"), b"x" * 5000)
    os.posix_fallocate(opened(a / "outer/inner/f"), 0, 90_000)
    assert (b / "outer/inner/f").stat().st_size == 90_000


@promise
def locked_object(*_):
    """An object that is locked through S3 cannot be opened for writing or truncated."""
    def s3(method, path, body, *headers):
        digest = base64.b64encode(hashlib.md5(body.encode()).digest()).decode()
        headers = [*headers, f"content-md5: {digest}", f"x-amz-content-sha256: {hashlib.sha256(body.encode()).hexdigest()}"]
        words = ["curl", "-fsS", "--noproxy", "*", "-X", method, "--aws-sigv4", "aws:amz:us-east-1:s3", "--data-binary", body]
        words += ["-u", f"{gateway['access_key']}:{gateway['secret_key']}", *(f"-H{it}" for it in headers)]
        subprocess.run([*words, gateway["endpoint"] + path], stdout=subprocess.DEVNULL, check=True)

    if not shutil.which("curl"):
        return print("skipped a locked object: it needs curl", flush=True)
    with own_system("locks", "--s3-port", 0) as system:
        gateway = system["s3"]
        s3("PUT", "/vault", "", "x-amz-bucket-object-lock-enabled: true")
        s3("PUT", "/vault/f", "kept", "x-amz-object-lock-legal-hold: ON")
        s3("PUT", "/vault/free", "free")
        own, _ = mount("locks")
        file, free = next(own.glob("**/vault/f")), next(own.glob("**/vault/free"))
        os.close(os.open(free, os.O_WRONLY))
        assert error_of(os.truncate, file, 0) == error_of(os.open, file, os.O_WRONLY | os.O_APPEND) == errno.EPERM
        with open(file, "rb") as reader:
            fcntl.flock(reader, fcntl.LOCK_SH)  # now the mount holds the file
            assert error_of(opened, file) == errno.EPERM and reader.read() == b"kept"
        return umount(own)


@promise
def full(*_):
    """If the disks of the cluster are full, `write` itself gets ENOSPC, and all earlier writes are stored. Writes succeed again once there is space."""
    def fill(free):
        space = os.statvfs(disk)
        os.posix_fallocate(opened(disk / "ballast"), 0, space.f_bavail * space.f_frsize - free)

    disk, megabyte = pathlib.Path("small").resolve(), 1 << 20
    disk.mkdir()
    if libc("mount", b"small", bytes(disk), b"tmpfs", 0, b"size=384m"):
        return print("skipped a full disk: it needs root", flush=True)
    os.environ.update(DFSCTL_CONFIG=os.path.abspath("small.toml"), DFSCTL_DEV_DIR=str(disk / "dev"))
    try:
        dfsctl("dev", "up", "--port", 0)
        own, _ = mount("full")
        file, block, count = opened(own / "f"), os.urandom(megabyte // 4), 0
        fill(84 * megabyte)  # a unit keeps 64 MiB free
        while not (error := error_of(os.write, file, block)):
            count += 1
        os.fsync(file)
        assert error == errno.ENOSPC and count > 0 and (own / ".at/head/f").read_bytes() == block * count
        os.truncate(disk / "ballast", 0)
        until(lambda: error_of(os.write, file, block) == 0)
        os.close(file)
        return umount(own)
    finally:
        subprocess.run([sys.argv[1], "dev", "down"], capture_output=True, check=False)
        libc("umount2", bytes(disk), 2)  # MNT_DETACH


@promise
def late_release(*_):
    """If a file is closed while the cluster is down, the mount releases it afterwards, also with `--soft`."""
    with own_system("late"):
        soft, _ = mount("late", "--soft", "--timeout", "2s")
        file = opened(soft / "f")
        dfsctl("dev", "down")
        os.close(file)
        time.sleep(2.5)  # longer than the timeout of the first release
        dfsctl("dev", "up")
        until(lambda: "LetGo" in dfsctl("log", "tail"))
        umount(soft)


@promise
def probes(a, _):
    """`ioctl` gets ENOTTY, `poll` finds every file ready, and `statx` works without a time of birth. The mount logs no warning for them."""
    file = opened(a / "f")
    assert error_of(fcntl.ioctl, file, termios.TCGETS, bytes(64)) == errno.ENOTTY
    assert select.select([file], [file], [], 0) == ([file], [file], [])
    at_cwd, birth, answer = -100, 0x800, ctypes.create_string_buffer(256)
    assert libc("statx", at_cwd, bytes(a / "f"), 0, birth, answer) == 0 and not struct.unpack_from("I", answer)[0] & birth
    assert "Not Implemented" not in pathlib.Path("mounts.log").read_text()


@promise
def failed_store(a, b):
    """If bytes cannot be stored, `write` and `fsync` of every descriptor of the file fail until they are stored."""
    first, second = opened(a / "f"), opened(a / "f")
    dfsctl("safemode", "enter", "-y")
    try:
        os.write(first, b"late")
        failed = [error_of(os.fsync, first), error_of(os.fsync, second), error_of(os.pwrite, second, b"x", 9)]
    finally:
        dfsctl("safemode", "leave", "-y")
    os.fsync(second)
    assert failed == [errno.EROFS] * 3 and (b / "f").read_bytes() == b"late"


@promise
def outage(a, b):
    """While the cluster does not answer, calls wait, and a process that waits can be killed. A caught signal, other than a routine one such as SIGURG, ends a call with EINTR once it has waited for 5 s, if the call can be repeated safely. On a mount with `--soft`, calls that wait too long fail with EIO. A mount without unsaved bytes can still be unmounted."""
    def signalled(number, expected, *call):
        def check():
            signal.signal(number, lambda *_: None)
            begun = time.monotonic()
            threading.Timer(0.5, signal.pthread_kill, [threading.get_ident(), number]).start()
            assert libc(*call) == expected and time.monotonic() - begun >= 5, call
        return start(check)

    def sync_late():
        file = opened(a / "synced")
        os.write(file, b"once")
        os.write(ready, b"!")
        until(lambda: is_stopped(sys.argv[2]))
        pathlib.Path("/proc/self/comm").write_bytes(b"cut \xc3")  # the kernel may cut a name inside a character
        signal.signal(signal.SIGALRM, lambda *_: None)
        signal.alarm(1)
        assert libc("fsync", file) == 0

    soft, _ = mount("soft", "--soft", "--timeout", "5s", f"/{a.name}")
    idle, _ = mount("idle", f"/{a.name}")
    (a / "changed").mkdir()
    changed = os.open(a / "changed", os.O_RDONLY)
    os.stat(b)  # otherwise calls below it would wait for each other in the kernel
    is_ready, ready = os.pipe()
    syncing = start(sync_late)
    os.close(ready)
    assert os.read(is_ready, 1)
    in_doubt = opened(soft / "lock")
    os.kill(int(sys.argv[2]), signal.SIGSTOP)
    try:
        until(lambda: is_stopped(sys.argv[2]))
        locking = start(lambda: os._exit(try_flock(in_doubt)))
        waiting, killed = start((a / "d").mkdir), start((b / "missing").exists)
        interrupted = signalled(signal.SIGINT, errno.EINTR, "access", bytes(b / "other"), 0)
        patient = [signalled(signal.SIGURG, errno.ENOENT, "access", bytes(b / "third"), 0), signalled(signal.SIGINT, 0, "fchmod", changed, 0o700)]
        assert error_of(os.stat, soft / "missing") == errno.EIO
        assert code_of(interrupted) == 0 and code_of(locking) == errno.EIO
        os.kill(killed, signal.SIGTSTP)  # while this is pending, Linux does not turn SIGTERM into SIGKILL
        time.sleep(1.5)  # now the signal of the fsync is as old
        os.kill(killed, signal.SIGTERM)
        assert code_of(killed) == -signal.SIGTERM
        umount(idle)
    finally:
        os.kill(int(sys.argv[2]), signal.SIGCONT)
    assert code_of(waiting) == 0 and (b / "d").is_dir()
    assert [code_of(it) for it in [syncing, *patient]] == [0, 0, 0] and (b / "synced").read_bytes() == b"once"
    os.close(in_doubt)
    other = opened(b / "lock")
    until(lambda: try_flock(other) == 0)
    umount(soft)


@promise
def lock_in_doubt(a, b):
    """A lock that got no answer on a soft mount costs no unsaved bytes when it ends. If another owner has the lock, the next attempt gets EAGAIN."""
    soft, _ = mount("doubt", "--soft", "--timeout", "2s", f"/{a.name}")
    file, other, at_once = opened(soft / "f"), opened(b / "f"), fcntl.LOCK_EX | fcntl.LOCK_NB
    fcntl.lockf(other, at_once)
    assert try_flock(file) == 0  # this granted lock has another owner than the unanswered one
    os.kill(int(sys.argv[2]), signal.SIGSTOP)
    try:
        until(lambda: is_stopped(sys.argv[2]))
        assert error_of(fcntl.lockf, file, at_once) == errno.EIO
    finally:
        os.kill(int(sys.argv[2]), signal.SIGCONT)
    assert error_of(fcntl.lockf, file, at_once) == errno.EAGAIN
    dfsctl("safemode", "enter", "-y")
    try:
        os.write(file, b"kept")
        assert error_of(os.close, os.dup(file)) == errno.EROFS  # ends only the unanswered lock
    finally:
        dfsctl("safemode", "leave", "-y")
    os.close(file)
    assert (b / "f").read_bytes() == b"kept"
    umount(soft)


@promise
def killed_truncate(a, b):
    """A truncate whose process was killed while it waited does not remove what later calls of `write` on that mount add."""
    file = opened(a / "f")
    for _ in range(2):  # afterwards the kernel and the mount have cached all that a write needs
        os.pwrite(file, b"old bytes", 0)
        os.fstat(file)
    os.kill(int(sys.argv[2]), signal.SIGSTOP)
    try:
        until(lambda: is_stopped(sys.argv[2]))
        cutting = start(lambda: os.ftruncate(file, 0))
        time.sleep(0.2)
        os.kill(cutting, signal.SIGKILL)
        writing = threading.Thread(target=os.pwrite, args=[file, b"new bytes", 0])
        writing.start()
        writing.join(1)
    finally:
        os.kill(int(sys.argv[2]), signal.SIGCONT)
    writing.join()
    assert code_of(cutting) == -signal.SIGKILL
    os.close(file)
    assert (b / "f").read_bytes() == b"new bytes"


@promise
def restarted(a, b):
    """If the mount process is killed, the keeper starts another one. Open files, working directories, positions in directories and locks stay. Descriptors of a file that had unsaved bytes answer EIO, also to `fsync` and `close`. While they are open, the first rename or link of that file gets EIO too."""
    if not can_restart(a.parent):
        return
    for name in ["d", "d/1", "d/2"]:
        (a / name).mkdir()
    own, _ = mount("restarted", f"/{a.name}")
    saved, lost, nameless = (opened(own / name) for name in ["saved", "lost", "nameless"])
    directory, buffer = os.open(own / "d", os.O_RDONLY), ctypes.create_string_buffer(72)
    assert LIBC.getdents64(directory, buffer, len(buffer)) == 72  # the dots, and "1"
    os.rmdir(a / "d/1")
    os.unlink(own / "nameless")
    assert try_flock(saved) == 0
    for file in [saved, lost, nameless]:
        os.write(file, b"safe")
        os.fsync(file)
    process = state_of(own)["process"]
    dfsctl("safemode", "enter", "-y")  # so that the next bytes stay unsaved
    try:
        os.write(lost, b"unsaved")
        os.kill(process, signal.SIGKILL)
        assert error_of(os.fsync, lost) == errno.EIO
    finally:
        dfsctl("safemode", "leave", "-y")
    assert error_of(os.rename, own / "lost", own / "saved") == errno.EIO
    os.link(own / "lost", own / "second")
    assert error_of(os.close, lost) == errno.EIO and (own / "lost").read_bytes() == b"safe"
    assert LIBC.getdents64(directory, buffer, len(buffer)) == 24 and buffer.raw[19:21] == b"2\0"
    os.mkdir("3", dir_fd=directory)
    other = opened(b / "saved")
    assert try_flock(other) == errno.EAGAIN and (b / "d/3").is_dir()
    for file in [saved, nameless]:
        os.write(file, b" and more")
        os.fsync(file)
        assert os.pread(file, 99, 0) == b"safe and more"
        os.close(file)
    fcntl.flock(other, fcntl.LOCK_EX)
    os.close(directory)
    umount(own)


@promise
def resent(a, b):
    """Calls that run when the mount process is killed are answered by the next one, and each of their changes is made once. `dfsctl why --mount` shows the calls that wait for the cluster or for a lock."""
    def waits(call, awaited):
        return any((it["call"], it["waits_for"]) == (call, awaited) for it in state_of(own).get("calls", []))

    if not can_restart(a.parent):
        return
    own, _ = mount("resent", f"/{a.name}")
    holder = opened(b / "locked")
    assert try_flock(holder) == 0
    locking = start(lambda: fcntl.flock(opened(own / "locked"), fcntl.LOCK_EX))
    until(lambda: waits("lock", "a lock"))
    assert f"lock {own}/locked" in dfsctl("why", "--mount", own / "locked")
    (own / "f").touch()
    os.stat(own / "f")
    os.kill(int(sys.argv[2]), signal.SIGSTOP)
    try:
        until(lambda: is_stopped(sys.argv[2]))
        removing = start((own / "f").unlink)
        until(lambda: state_of(own)["waiting_for_cluster"] > 0)
        assert "for the cluster" in dfsctl("why", "--mount", own, code=6)
        process = state_of(own)["process"]
        os.kill(process, signal.SIGSTOP)
        until(lambda: is_stopped(process))
    finally:
        os.kill(int(sys.argv[2]), signal.SIGCONT)
    os.listdir(b)  # the cluster answers again, but the mount process cannot pass the answer on
    os.kill(process, signal.SIGKILL)
    assert code_of(removing) == 0 and os.listdir(b) == ["locked"]
    fcntl.flock(holder, fcntl.LOCK_UN)
    assert code_of(locking) == 0
    umount(own)


@promise
def unchanged_paths(a, b):
    """A restart of the mount process causes no ESTALE on a path whose names have not changed, and later changes of them are still seen."""
    def restart():
        before = state_of(own)
        os.kill(before["process"], signal.SIGKILL)
        until(lambda: (now := state_of(own))["is_serving"] and now["restarts"] > before["restarts"])

    def errors():
        lines = [line for line in metrics(address).splitlines() if line.startswith("dfs_mount_call_errors_total{")]
        return {line.split('"')[1]: int(line.split()[1]) for line in lines if not line.endswith(" 0")}

    if not can_restart(a.parent):
        return
    (a / "d/e").mkdir(parents=True)
    address = free_address()
    own, _ = mount("unchanged", "--metrics", address, f"/{a.name}")
    os.chdir(own / "d/e")  # the kernel does not look up the names above it again
    os.symlink(".", "link")
    for name in ["f", "link/g"]:
        restart()
        os.close(opened(name, os.O_EXCL))
        os.close(opened(name))
        assert "f" in os.listdir()
        # The kernel would hide a single ESTALE. The look-up before the file is made finds nothing.
        assert errors() == {"lookup": 1}, errors()
    os.rename(b / "d", b / "moved")
    os.close(opened("f"))
    assert errors() == {"lookup": 1, "open": 1}, errors()
    os.chdir("/")
    umount(own)


@promise
def replaced(a, b):
    """`dfsctl mount --replace` passes a mount to the program that is installed now, and loses no unsaved byte. If that program does not start, the build of the keeper goes on serving."""
    def install(script):
        pathlib.Path("next").write_text(f"#!/bin/sh\n{script}\n")
        os.chmod("next", 0o755)
        os.rename("next", installed)

    if not can_restart(a.parent):
        return
    built, installed = os.path.abspath(sys.argv[1]), os.path.abspath("installed")
    if error_of(os.link, built, installed):
        shutil.copy(built, installed)
    sys.argv[1] = installed
    own, _ = mount("replaced", f"/{a.name}")
    sys.argv[1] = built
    for script, code in [("exit 1", 1), (f'touch newer; exec "{built}" "$@"', 0)]:
        install(script)
        # A process that had inherited the file would store its bytes by closing it.
        is_written, tell = os.pipe()
        replacing = start(lambda: (os.read(is_written, 1), dfsctl("mount", "--replace", own, code=code)))
        file = opened(own / "f", os.O_APPEND)
        os.write(file, b"unsaved ")
        os.write(tell, b"!")
        assert code_of(replacing) == 0
        os.close(file)
    assert os.path.exists("newer") and (b / "f").read_bytes() == b"unsaved unsaved "
    umount(own)


@promise
def killed(a, b):
    """If the keeper of a mount is killed, all that was fsynced is in the cluster. Calls fail with ENOTCONN until the directory is unmounted, also those that were waiting."""
    def sleeps(task, states):
        return (task / "stat").read_text().rpartition(") ")[2][0] in states

    def make():
        assert error_of(os.mkdir, own / "d") == errno.ENOTCONN

    own, pid = mount("killed", f"/{a.name}")
    file = opened(own / "f")
    os.write(file, b"safe")
    os.fsync(file)
    making = None
    if can_restart(own):
        (own / "g").touch()
        os.stat(own)
        process = state_of(own)["process"]
        threads = [it for it in pathlib.Path(f"/proc/{process}/task").iterdir() if "invalidate" in (it / "comm").read_text()]
        # The kernel holds the directory for a call, and the invalidation of a name in it waits for that call.
        os.kill(process, signal.SIGSTOP)
        until(lambda: is_stopped(process))
        os.unlink(a / "g")
        making = start(make)
        until(lambda: sleeps(pathlib.Path(f"/proc/{making}"), "SD"))
        until(lambda: not (b / "g").exists())
        os.kill(int(sys.argv[2]), signal.SIGSTOP)
        try:
            until(lambda: is_stopped(sys.argv[2]))
            os.kill(process, signal.SIGCONT)
            deadline = time.monotonic() + 2  # the cluster may have stopped before it sent the notice
            until(lambda: any(sleeps(it, "D") for it in threads) or time.monotonic() > deadline)
            os.kill(pid, signal.SIGKILL)
        finally:
            os.kill(int(sys.argv[2]), signal.SIGCONT)
    else:
        os.kill(pid, signal.SIGKILL)
    assert not making or code_of(making) == 0
    until(lambda: error_of(os.listdir, own) == errno.ENOTCONN)
    assert error_of(os.close, file) == errno.ENOTCONN and (b / "f").read_bytes() == b"safe"
    dfsctl("mount", own, code=11)
    umount(own)


@promise
def terminated(a, b):
    """At SIGTERM or SIGHUP, a mount stores its unsaved bytes and is unmounted, even if programs still use it."""
    signal.signal(signal.SIGHUP, signal.SIG_DFL)  # the tests may run under nohup
    for sent in [signal.SIGTERM, signal.SIGHUP]:
        own, pid = mount(sent.name, f"/{a.name}")
        os.write(opened(own / sent.name), b"unsaved")
        os.kill(state_of(own)["process"], signal.SIGHUP)  # the end of a login sends it to all processes
        os.kill(pid, sent)
        until(lambda: f" {own} " not in pathlib.Path("/proc/self/mounts").read_text() and (b / sent.name).read_bytes() == b"unsaved")
        own.with_suffix(".pid").unlink()


@promise
def mounted_again(a, b):
    """A signal to a mount that was detached with `umount --lazy` does not end a newer mount of the same directory."""
    own, old = mount("again", f"/{a.name}")
    os.write(opened(own / "f"), b"unsaved")
    subprocess.run(["umount", "--lazy", own] if os.geteuid() == 0 else ["fusermount3", "-uz", own], check=True)
    own.rmdir()
    mount("again", f"/{a.name}")
    os.kill(old, signal.SIGTERM)
    until(lambda: (b / "f").read_bytes() == b"unsaved")
    assert (own / "f").read_bytes() == b"unsaved"
    umount(own)


@promise
def detached(*_):
    """The background processes keep no descriptor of the caller, so they hold none of its locks or pipes."""
    reader, writer = os.pipe()
    with own_system("detached", pass_fds=[writer]):
        own, _ = mount("detached", pass_fds=[writer])
        os.close(writer)
        assert select.select([reader], [], [], 5)[0] and os.read(reader, 1) == b""
        umount(own)


@promise
def unusable(*_):
    """If calls fail because the mounted directory or its branch was deleted, or because the cluster now requires credentials, `dfsctl why --mount` says so."""
    with own_system("unusable"):
        lsn = json.loads(dfsctl("mkdir", "/top", "-o", "json"))["lsn"]
        dfsctl("branch", "create", "trial")
        deleted = [mount("top", "/top")[0], mount("trial", "trial:/")[0]]
        past, _ = mount("anonymous", f"/@{lsn}")  # it has no stream of changes that could be refused
        dfsctl("rm", "-r", "/top", "-y")
        dfsctl("branch", "delete", "trial", "-y")
        assert all(error_of(os.mkdir, own / "d") == errno.ENOENT for own in deleted)
        for own in deleted:
            until(lambda: state_of(own)["is_deleted"])
            assert "was deleted" in dfsctl("why", "--mount", own, code=3)
            umount(own)
        dfsctl("security", "on")
        dfsctl("security", "require")
        until(lambda: error_of(os.listdir, past) == errno.EACCES and state_of(past)["denied"])
        dfsctl("why", "--mount", past, code=5)
        umount(past)


@promise
def older_copy(*_):
    """If the cluster is restored from an older copy, calls wait, `dfsctl why --mount` gives that reason, and a new mount shows that copy."""
    with own_system("older") as system:
        port = system["address"].rsplit(":", 1)[1]
        dfsctl("mkdir", "/kept")
        dfsctl("dev", "down")
        shutil.copytree("older", "older-copy")
        dfsctl("dev", "up", "--port", port)
        own, _ = mount("older")
        for number in range(40):
            (own / str(number)).mkdir()
        dfsctl("dev", "down")
        shutil.rmtree("older")
        os.rename("older-copy", "older")
        dfsctl("dev", "up", "--port", port)
        waiting = start(lambda: error_of(os.open, own / "39", os.O_RDONLY))
        until(lambda: "an older state" in (state_of(own).get("why") or ""))
        assert f"dfsctl umount {own}," in state_of(own)["do"]
        os.kill(waiting, signal.SIGKILL)
        code_of(waiting)
        umount(own)
        own.rmdir()
        assert os.listdir(mount("older")[0]) == ["kept"]
        umount(own)


@promise
def bounded(a, _):
    """If the kernel knows more inodes than `--inodes`, the mount makes it forget files that are not open. A mount with open files is not unmounted."""
    address = free_address()
    for number in range(12):
        os.mkfifo(a / str(number))
    own, _ = mount("bounded", "--inodes", 4, "--metrics", address, f"/{a.name}")
    file = opened(own / "f")
    assert len(os.listdir(own)) == 13
    until(lambda: figure(address, "inodes") <= 4)
    exported = {line.split()[2] for line in metrics(address).splitlines() if line.startswith("# TYPE")}
    described = (pathlib.Path(__file__).parents[3] / "deploy/METRICS.md").read_text()
    assert exported == {line.split()[1] for line in described.splitlines() if line.startswith("| dfs_mount_")}
    dfsctl("umount", own, code=11)
    os.close(file)
    umount(own)
    dfsctl("umount", own, code=3)


@promise
def inherited_descriptor(a, b):
    """Without `--allow-other`, other users cannot enter the mount, but they can write, lock and close a descriptor that they have inherited."""
    def as_other():
        os.chdir(own)
        os.setuid(4321)
        assert error_of(os.stat, "f") == error_of(os.getxattr, top, "system.dfs_store_all") == errno.EACCES
        assert os.write(file, b"inherited") and try_flock(file) == 0
        os.close(file)

    if os.geteuid() != 0:
        return print("skipped an inherited descriptor: it needs root", flush=True)
    own, _ = mount("inherited", f"/{a.name}")
    file, top = opened(own / "f"), os.open(own, os.O_RDONLY)
    assert code_of(start(as_other)) == 0 and (b / "f").read_bytes() == b"inherited"
    os.close(file)
    os.close(top)
    return umount(own)


@promise
def all_users(a, _):
    """With `--allow-other`, each user of the machine has their own permissions, and owns the files that they make. Their writes clear set-uid, their ACLs clear set-gid unless they are in the group, and they cannot enter `.at`."""
    def as_other():
        os.chdir(own)
        os.setgroups([77])
        os.setgid(4321)
        os.setuid(4321)
        assert error_of(opened, "private") == errno.EACCES and error_of(os.unlink, "private") == errno.EPERM
        opened("own")
        os.write(os.open("program", os.O_WRONLY | os.O_APPEND), b"changed")
        assert os.stat("program").st_mode & 0o7777 == 0o777 and error_of(os.stat, ".at/head") == errno.EACCES
        acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", tag, 7, -1) for tag in [1, 4, 32])
        for name, mode in [("77", 0o2777), ("78", 0o777)]:
            os.setxattr(name, "system.posix_acl_access", acl)
            assert os.stat(name).st_mode & 0o7777 == mode

    if os.geteuid() != 0:
        return print("skipped the users of one machine: it needs root", flush=True)
    a.chmod(0o1777)
    (a / "private").touch(0o600)
    (a / "program").touch()
    (a / "program").chmod(0o6777)
    for gid in [77, 78]:
        (a / str(gid)).touch()
        os.chown(a / str(gid), 4321, gid)
        (a / str(gid)).chmod(0o2755)
    own, _ = mount("all-users", "--allow-other", f"/{a.name}")
    assert code_of(start(as_other)) == 0 and (a / "own").stat().st_uid == 4321
    assert (own / ".at" / "head" / "program").stat().st_mode & 0o7777 == 0o777
    return umount(own)


@promise
def set_gid(a, _):
    """A write, a truncate or an `fallocate` by a user outside the group of a file clears set-gid, even if the group cannot execute the file."""
    def as_other():
        os.chdir(own)
        os.setgroups([77])
        os.setgid(4321)
        os.setuid(4321)
        for name, (_, _, change, after) in enumerate(cases):
            file = os.open(str(name), os.O_WRONLY)
            change(file)
            assert os.fstat(file).st_mode & 0o7777 == after, name
            os.close(file)
        file = os.open("read", os.O_RDONLY)
        fcntl.flock(file, fcntl.LOCK_SH)
        error_of(os.fchown, file, -1, -1)
        assert os.fstat(file).st_mode & 0o7777 == 0o2644

    if os.geteuid() != 0:
        return print("skipped set-gid: it needs root", flush=True)
    cases = [
        (78, 0o6666, lambda it: os.posix_fallocate(it, 0, 9), 0o666),
        (78, 0o2666, lambda it: os.write(it, b"x"), 0o666),
        (78, 0o2666, lambda it: os.ftruncate(it, 9), 0o666),
        (78, 0o2666, os.utime, 0o2666),
        (77, 0o6666, lambda it: os.write(it, b"x"), 0o2666),
    ]
    a.chmod(0o755)
    for name, (gid, mode, _, _) in enumerate(cases):
        (a / str(name)).touch()
        os.chown(a / str(name), 0, gid)
        (a / str(name)).chmod(mode)
    (a / "read").touch()
    (a / "read").chmod(0o2644)
    own, _ = mount("set-gid", "--allow-other", f"/{a.name}")
    assert code_of(start(as_other)) == 0
    return umount(own)


@promise
def fstab(a, _):
    """`mount.dfs` takes its arguments as `mount` passes them from `/etc/fstab`. It can make a mount read-only, and writable again unless it began read-only. The source of a mount is never a plain path."""
    def helper(options, code=0):
        script = pathlib.Path(__file__).parents[3] / "deploy/debian/mount.dfs"
        path = f"{os.path.dirname(os.path.abspath(sys.argv[1]))}:{os.environ['PATH']}"
        words = ["sh", script, f"/{a.name}", own, "-n", "-o", options]
        ended = subprocess.run(words, env={**os.environ, "PATH": path}, stderr=subprocess.PIPE, text=True)
        assert ended.returncode == code, ended.stderr
        return ended.stderr

    own, is_root = MOUNTS / "fstab", os.geteuid() == 0
    own.mkdir()
    assert "cannot find missing.toml" in helper("config=missing.toml", code=32)
    helper("ro,rw,_netdev,nofail,timeout=9s,timeout=60s,log=mounts.log" + ",with=suid,with=dev,nodev" * is_root)
    own.with_suffix(".pid").write_text(str(state_of(own)["keeper"]))
    if is_root:
        assert os.statvfs(own).f_flag & (os.ST_NOSUID | os.ST_NODEV) == os.ST_NODEV
        helper("ro,remount,_netdev,nofail")
        assert os.statvfs(own).f_flag & (os.ST_NOSUID | os.ST_NODEV) == os.ST_NODEV
        assert error_of(os.mkdir, own / "d") == errno.EROFS
        helper("rw,remount,nosuid")
        helper("rw,remount")
        assert os.statvfs(own).f_flag & (os.ST_NOSUID | os.ST_NODEV) == os.ST_NOSUID | os.ST_NODEV
    (own / "d").mkdir()
    assert (a / "d").is_dir()
    helper("rw")  # as `mount -a` does
    sources = [line.split()[0] for line in pathlib.Path("/proc/self/mounts").read_text().splitlines() if f" {own} " in line]
    assert sources == [f"main:/{a.name}"]
    umount(own)
    helper("ro")
    own.with_suffix(".pid").write_text(str(state_of(own)["keeper"]))
    assert "was mounted read-only" in helper("rw,remount", code=32) and os.statvfs(own).f_flag & os.ST_RDONLY
    umount(own)


def locked(file, flags, mode):
    with open(file, flags) as it:
        fcntl.lockf(it, mode | fcntl.LOCK_NB)


# The answers for alice, who owns the tree, and for bob: + done, D denied. The calls run in this order.
ANSWERS = [
    ("+ +", "read", lambda top: (top / "f").read_bytes()),
    ("+ D", "read a private file", lambda top: (top / "private").read_bytes()),
    ("+ D", "run a program of the owner", lambda top: subprocess.run([top / "program"], check=True)),
    ("+ +", "stat a private file", lambda top: (top / "private").stat()),
    ("+ D", "list a closed directory", lambda top: os.listdir(top / "closed")),
    ("+ D", "stat in a closed directory", lambda top: (top / "closed/f").stat()),
    ("+ D", "write", lambda top: (top / "f").write_bytes(b"other")),
    ("+ +", "write a shared file", lambda top: (top / "tmp/f").write_bytes(b"other")),
    ("+ D", "truncate", lambda top: os.truncate(top / "f", 1)),
    ("+ D", "create", lambda top: (top / "new").touch()),
    ("+ +", "create in a sticky directory", lambda top: (top / "tmp/new").touch()),
    ("+ D", "mkdir", lambda top: (top / "d").mkdir()),
    ("+ D", "symlink", lambda top: (top / "s").symlink_to("f")),
    ("+ D", "link", lambda top: os.link(top / "f", top / "tmp/link")),
    ("+ D", "chmod", lambda top: (top / "f").chmod(0o664)),
    ("D D", "chown", lambda top: os.chown(top / "f", 4321, -1)),
    ("+ D", "set a time", lambda top: os.utime(top / "tmp/f", (1, 1))),
    ("+ D", "set an attribute", lambda top: os.setxattr(top / "f", "user.a", b"1")),
    ("+ D", "list private attributes", lambda top: os.listxattr(top / "private")),
    ("+ +", "lock for reading", lambda top: locked(top / "f", "rb", fcntl.LOCK_SH)),
    ("+ D", "lock for writing", lambda top: locked(top / "f", "ab", fcntl.LOCK_EX)),
    ("+ D", "read a private file of the past", lambda top: (top.parent / ".at/head" / top.name / "private").read_bytes()),
    ("+ D", "rename", lambda top: (top / "f").rename(top / "tmp/moved")),
    ("+ D", "remove from a sticky directory", lambda top: (top / "tmp/f").unlink()),
]


def wrong_answers(a, user, column):
    """Makes a tree of alice through the mount `a`, and returns the calls for which the user's mount gives a wrong answer."""
    for name, mode in [(".", 0o755), ("closed", 0o700), ("tmp", 0o1777)]:
        (a / user / name).mkdir()
        (a / user / name).chmod(mode)
    for name, mode in [("f", 0o644), ("private", 0o600), ("closed/f", 0o644), ("tmp/f", 0o666)]:
        (a / user / name).write_bytes(b"bytes")
        (a / user / name).chmod(mode)
    (a / user / "program").write_text("#!/bin/sh\n")
    (a / user / "program").chmod(0o744)
    dfsctl("chown", "-R", "alice", f"/{a.name}/{user}")
    mounted, _ = mount(user, f"/{a.name}", DFSCTL_TOKEN=dfsctl("token", "issue", user).strip())
    letters = {0: "+", errno.EACCES: "D", errno.EPERM: "D"}
    answers = [(expected.split()[column], name, error_of(call, mounted / user)) for expected, name, call in ANSWERS]
    umount(mounted)
    return [(user, name, error) for expected, name, error in answers if letters.get(error) != expected]


def check_closing(a, own):
    """Takes permissions away from alice, who has used the files through `own`. Her open descriptors still work."""
    def use(name):
        (a / name / "sub").mkdir(parents=True)
        (a / name / "sub").chmod(0o777)
        dfsctl("chown", "bob", f"/{a.name}/{name}")
        return os.open(own / name / "sub/f", os.O_RDWR | os.O_CREAT, 0o644), own / name / "sub/f"

    for name, call in [("read", pathlib.Path.read_bytes), ("write", opened)]:
        file, path = use(name)
        (a / name).chmod(0o700)
        assert error_of(call, path) == error_of(call, path) == errno.EACCES, name
        assert os.write(file, b"bytes") and os.pread(file, 9, 0) == b"bytes"
        os.close(file)

    (a / "twice").mkdir()
    (a / "twice/f").touch()
    dfsctl("chown", "bob", f"/{a.name}/twice")
    for _ in range(2):
        (a / "twice").chmod(0o755)
        (own / "twice/f").stat()
        (a / "twice").chmod(0o700)
        assert error_of((own / "twice/f").read_bytes) == errno.EACCES

    file, path = use("names")
    os.close(file)
    (a / "names").chmod(0o700)
    until(lambda: error_of(os.stat, path) == errno.EACCES, 10)
    assert error_of(os.unlink, path) == error_of(os.truncate, path, 0) == errno.EACCES

    (own / "links/sub").mkdir(parents=True)
    (own / "links/sub/f").write_bytes(b"old")
    os.link(own / "links/sub/f", own / "link")
    below = os.open(own / "links/sub", os.O_RDONLY)
    (own / "links").chmod(0)
    (own / "link").write_bytes(b"new")
    assert code_of(start(lambda: os.mkdir("new", dir_fd=below))) == 0
    os.close(below)

    (a / "of-group").write_bytes(b"bytes")
    for command in ["user set alice --join staff", f"chown bob:staff /{a.name}/of-group", f"chmod 640 /{a.name}/of-group"]:
        dfsctl(*command.split())
    until(lambda: not error_of((own / "of-group").read_bytes))
    dfsctl("user", "set", "alice", "--leave", "staff")
    until(lambda: error_of((own / "of-group").read_bytes) == errno.EACCES, 10)


@promise
def one_user(a, _):
    """A mount of a user who has signed in has the permissions of that user, and shows their files as those of the local user."""
    (a / "private").touch(0o600)
    for command in ["security on", "user add alice", "user add bob --groups bob,staff", f"chown alice /{a.name}"]:
        dfsctl(*command.split())
    token = dfsctl("token", "issue", "alice").strip()
    own, _ = mount("one-user", f"/{a.name}", DFSCTL_TOKEN=token)
    file = os.open(own / "f", os.O_WRONLY | os.O_CREAT, 0o444)
    os.write(file, b"read-only")
    os.close(file)
    assert (own / "f").read_bytes() == b"read-only" and (own / "f").stat().st_uid == os.geteuid()
    assert error_of(opened, own / "f") == error_of((own / "private").read_bytes) == errno.EACCES
    assert "alice" in dfsctl("ls", "-l", f"/{a.name}/f")
    assert (a / "f").stat().st_uid == os.geteuid() or (own / "private").stat().st_uid == 2**32 - 2
    dfsctl("mount", "--allow-other", MOUNTS, code=5, DFSCTL_TOKEN=token)
    check_closing(a, own)
    umount(own)
    wrong = wrong_answers(a, "alice", 0) + wrong_answers(a, "bob", 1)
    assert not wrong, wrong


@promise
def below_unlisted(a, _):
    """In the present main tree, a user can mount a directory below one that they may search but not list."""
    subprocess.run([sys.argv[1], "security", "on"], capture_output=True, check=False)  # an earlier check may have done this
    home = f"/{a.name}/home"
    for command in ["user add tenant", f"mkdir {home}", f"chown tenant {home}", f"chmod 711 /{a.name}"]:
        dfsctl(*command.split())
    key = json.loads(dfsctl("key", "create", "tenant", "-o", "json"))
    own, _ = mount("tenant", home, DFSCTL_ACCESS_KEY=key["access_key"], DFSCTL_SECRET_KEY=key["secret_key"])
    (own / "d").mkdir()
    (own / "d/file").write_text("text")
    if can_restart(own):
        os.kill(state_of(own)["process"], signal.SIGKILL)
    assert os.listdir(own) == ["d"] and (own / "d/file").read_text() == "text"
    umount(own)


@promise
def trusted_machine(a, _):
    """With the key of a trusted machine, the cluster checks each `open` and each change for the calling user, with the groups of the process, and records that user. Owners are shown by the numbers that their names have on the machine."""
    def passes(uid, groups, check):
        def as_user():
            os.chdir(own)
            os.setgroups(groups)
            os.setgid(4321)
            os.setuid(uid)
            check()
        return code_of(start(as_user)) == 0

    def member():
        file = os.open("own", os.O_WRONLY | os.O_CREAT, 0o444)
        os.write(file, b"read-only")
        os.close(file)
        file = opened("shared")
        os.write(file, b"of the group")
        os.close(file)
        assert pathlib.Path("own").read_bytes() == b"read-only"
        file = os.open("closed", os.O_WRONLY | os.O_CREAT, 0o200)
        os.write(file, b"unsaved")
        os.fchmod(file, 0o600)
        assert pathlib.Path("closed").read_bytes() == b"unsaved"

    def refused():
        assert error_of(os.open, "own", os.O_RDONLY) == error_of(os.mkdir, "new") == errno.EACCES

    if os.geteuid() != 0 or 1 not in [it.pw_uid for it in pwd.getpwall()] or 2 not in [it.gr_gid for it in grp.getgrall()]:
        return print("skipped the trusted machine: it needs root, the user 1 and the group 2", flush=True)
    name, team = pwd.getpwuid(1).pw_name, grp.getgrgid(2).gr_name
    # An earlier check may have done this.
    subprocess.run([sys.argv[1], "security", "on"], capture_output=True, check=False)
    for command in [f"user add {name}", f"user group add {team}", "user add box --role machine"]:
        dfsctl(*command.split())
    key = json.loads(dfsctl("key", "create", "box", "-o", "json"))
    signed_in = {"DFSCTL_ACCESS_KEY": key["access_key"], "DFSCTL_SECRET_KEY": key["secret_key"]}
    own, _ = mount("machine", "--allow-other", f"/{a.name}", **signed_in)
    own.chmod(0o777)
    (own / "shared").touch()
    os.chown(own / "shared", 0, 2)
    (own / "shared").chmod(0o660)
    assert passes(1, [2], member)
    assert (own / "own").stat().st_uid == 1 and (own / "shared").stat().st_gid == 2
    assert (a / "own").stat().st_uid != 1 and name in dfsctl("ls", "-l", f"/{a.name}/own")
    assert (a / "shared").read_bytes() == b"of the group" and name in dfsctl("history", f"/{a.name}/shared")
    # The kernel would allow these calls.
    assert passes(4321, [], refused)
    dfsctl("user", "disable", name)
    assert passes(1, [2], refused)
    dfsctl("user", "add", "other", code=5, **signed_in)
    if can_restart(own):
        # As an administrator, the next process would leave all checks to the kernel.
        dfsctl("role", "set", "box", "administer")
        try:
            os.kill(state_of(own)["process"], signal.SIGKILL)
            until(lambda: "role `machine`" in (state_of(own)["failure"] or ""))
        finally:
            dfsctl("role", "set", "box", "machine")
        assert passes(1, [2], refused)
    assert error_of(os.chown, own / "shared", 2**32 - 2, -1) == errno.EINVAL
    dfsctl("key", "delete", key["access_key"], "-y")
    until(lambda: state_of(own).get("denied"))
    assert "mount --replace" in dfsctl("why", "--mount", own, code=5)
    if can_restart(own):
        dfsctl("mount", "--replace", own, code=5)
        assert error_of(os.mkdir, own / "new") == errno.EACCES
        os.kill(state_of(own)["process"], signal.SIGKILL)
        until(lambda: not state_of(own)["is_serving"])
    return umount(own)


@promise
def new_key(a, _):
    """If the key of a mount has ended, `mount --replace` stores its unsaved bytes with the new key in its profile."""
    def sign_in():
        key = json.loads(dfsctl("key", "create", "renewer", "-o", "json"))
        secret.write_text(key["secret_key"])
        dfsctl("profile", "add", "renewer", *own_profile["sequencers"], "--ca", own_profile["tls"]["ca"], "--access-key", key["access_key"], "--secret-key-file", secret)
        return key["access_key"]

    # An earlier check may have done this.
    subprocess.run([sys.argv[1], "security", "on"], capture_output=True, check=False)
    dfsctl("user", "add", "renewer", "--role", "administer")
    own_profile, secret = tomllib.loads(pathlib.Path(os.environ["DFSCTL_CONFIG"]).read_text())["profiles"]["dev"], pathlib.Path("secret")
    ended = sign_in()
    own, _ = mount("renewer", f"renewer:/{a.name}")
    if can_restart(own):
        file = os.open(own / "file", os.O_WRONLY | os.O_CREAT)
        os.write(file, b"before, ")
        dfsctl("key", "delete", ended, "-y")
        until(lambda: state_of(own).get("denied"))
        os.write(file, b"after")
        sign_in()
        dfsctl("mount", "--replace", own)
        os.close(file)
        assert dfsctl("cat", f"/{a.name}/file") == "before, after"
    umount(own)


def check_all(a, b):
    """Returns the names of the promises that were broken."""
    failed = []
    for check in [it for it in PROMISES if it.__name__ in sys.argv[3:] or len(sys.argv) == 3]:
        name = check.__name__
        (a / name).mkdir()
        # A check that waits in vain gets the time to say where.
        if code_of(start(lambda: check(a / name, b / name)), name, 2 * PATIENCE):
            failed.append(name)
    return failed


def main():
    text = (pathlib.Path(__file__).parent.parent / "SEMANTICS.md").read_text()
    written = {line[2:] for line in text.splitlines() if line.startswith("- ")}
    # The acceptance script checks the promise that takes a whole lease.
    longer = (pathlib.Path(__file__).parents[3] / "bench/acceptance/mount.py").read_text()
    written = {line for line in written if f'"""{line}"""' not in longer}
    assert written == {check.__doc__ for check in PROMISES}, written ^ {check.__doc__ for check in PROMISES}
    if error_of(lambda: os.close(os.open("/dev/fuse", os.O_RDWR))):
        print("/dev/fuse cannot be opened")
        return 77
    try:
        try:
            a, _ = mount("a")
        except AssertionError as failure:
            why = next((line for line in str(failure).splitlines() if line.startswith("  why:")), "")
            if not any(words in why for words in ["not permitted", "Permission denied", "fusermount"]):
                raise
            print(f"mounting is not allowed: {why}")
            return 77
        b, _ = mount("b", "/")
        failed = check_all(a, b)
        assert not failed, f"broken promises: {failed}"
        umount(a)
        umount(b)
        return 0
    finally:
        os.kill(int(sys.argv[2]), signal.SIGCONT)
        end_all_mounts()


if __name__ == "__main__":
    sys.exit(main())

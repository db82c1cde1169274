#!/usr/bin/env python3
"""The mount on three nodes beside MooseFS and CephFS, all through FUSE, with three copies on the same disk.

Needs root, target/release/dfsctl (or DFSCTL=path), and these packages of Debian, whose services need not run:
  moosefs-master moosefs-chunkserver moosefs-client ceph-mon ceph-osd ceph-mds ceph-fuse
All servers run in a network namespace of this script. The systems take turns: each is started empty, gets all loads, and is
ended. Each load gets a new mount, so the caches of the client are empty, and those of the servers are warm. The CPU is that
of all processes of a system; what the kernel does for FUSE in the calling process is shown as that of the callers.

dfs            Each call that changes something returns when the change is on two disks.
MooseFS-fsync  One master that fsyncs its log, and three chunk servers that fsync their chunks.
MooseFS        The same as it is installed: it fsyncs neither.
CephFS         One monitor, one MDS, three OSDs with BlueStore in files. A new file is durable only after fsync.

Fails unless 4 KiB files with fsync are made four times as fast as by MooseFS-fsync, and a large file is moved twice as fast.
"""
import argparse
import collections
import contextlib
import json
import multiprocessing
import os
import pathlib
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
import uuid

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "acceptance"))
from cluster import DFSCTL, PATIENCE, clean_up_at_sigterm, until  # noqa: E402
from mount import Mount, run  # noqa: E402
from own_network import enter_own_network  # noqa: E402
from three_nodes import ThreeNodes  # noqa: E402

# MooseFS refuses 127.0.0.1.
HOSTS = ["10.27.0.1", "10.27.0.2", "10.27.0.3"]
SMALL = os.urandom(4096)
MIB = 1 << 20
PROFILE_LINES = 30
# The kernel closes files in the background. This time counts for the CPU, and not for the rate.
AFTERWARDS = 0.1
# `mount` is a context that gives a directory and the ids of the processes of the client.
System = collections.namedtuple("System", "servers mount")
Load = collections.namedtuple("Load", "name work directory processes each aim")


@contextlib.contextmanager
def started(work, name, *words):
    """Runs a server, and shows its log after a failure."""
    path = work / f"{name}.log"
    with path.open("a") as log:
        child = subprocess.Popen([str(word) for word in words], stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=work)
    try:
        yield child
    except Exception:
        print(f"--- {name}\n{path.read_text(errors='replace')[-1500:]}", file=sys.stderr)
        raise
    finally:
        child.kill()
        child.wait(PATIENCE)


@contextlib.contextmanager
def mounted(work, *words):
    """Runs the client of a peer, whose last argument is the directory."""
    path = pathlib.Path(tempfile.mkdtemp(dir=work))
    with started(work, "client", *words, path) as child:
        try:
            until(f"{words[0]} has mounted", lambda: child.poll() is not None or path.is_mount())
            assert child.poll() is None, f"{words[0]} has ended"
            yield path, [child.pid]
        finally:
            subprocess.run(["umount", "--lazy", path], capture_output=True)
        child.wait(PATIENCE)


@contextlib.contextmanager
def dfs(work, options):
    with ThreeNodes(options.dfsctl, work / "cluster") as cluster:
        cluster.connect()
        cluster.run("ec", "set", "/", "replicated-3")

        @contextlib.contextmanager
        def mount():
            with Mount(cluster, f"mount-{uuid.uuid4().hex}") as own:
                yield own.path, [own.process(), own.pid]

        yield System([node.child.pid for node in cluster.nodes], mount)


@contextlib.contextmanager
def moosefs(work, _options, fsyncs=False):
    def server(program, name, **settings):
        (work / name).mkdir(exist_ok=True)
        # As installed, it would take the CPU from the callers.
        settings |= {"WORKING_USER": "root", "WORKING_GROUP": "root", "NICE_LEVEL": 0, "DISABLE_OOM_KILLER": 0, "DATA_PATH": work / name}
        (work / f"{name}.cfg").write_text("".join(f"{key} = {value}\n" for key, value in settings.items()))
        return running.enter_context(started(work, name, program, "-f", "-c", work / f"{name}.cfg")).pid

    def mount():
        return mounted(work, "mfsmount", "-f", "-H", HOSTS[0], "-o", "mfsnice=0,mfsallowoomkiller")

    (work / "master").mkdir()
    (work / "master/metadata.mfs").write_text("MFSM NEW")
    (work / "exports").write_text("* / rw,alldirs,admin,maproot=0:0\n")
    with contextlib.ExitStack() as running:
        servers = [server("mfsmaster", "master", EXPORTS_FILENAME=work / "exports", CHANGELOG_SAVE_MODE=2 * fsyncs)]
        for host in HOSTS:
            (work / f"chunks-{host}").mkdir()
            (work / f"disks-{host}").write_text(f"{work}/chunks-{host}\n")
            settings = {"MASTER_HOST": HOSTS[0], "MASTER_RECONNECTION_DELAY": 1, "BIND_HOST": host, "CSSERV_LISTEN_HOST": host}
            settings |= {"HDD_CONF_FILENAME": work / f"disks-{host}", "HDD_FSYNC_BEFORE_CLOSE": int(fsyncs)}
            servers.append(server("mfschunkserver", f"server-{host}", **settings))
        until("the master listens", lambda: ":9421 " in run("ss", "-ltn"))
        with mount() as (path, _):
            run("mfssetgoal", 3, path)

            def has_three_copies():
                probe = path / uuid.uuid4().hex
                probe.write_bytes(SMALL)
                return run("mfsfileinfo", probe).count("VALID") == 3

            until("MooseFS has space", lambda: os.statvfs(path).f_blocks)
            until("MooseFS stores three copies", has_three_copies)
        yield System(servers, mount)


CEPH_CONFIG = """[global]
fsid = {fsid}
mon host = v2:{host}:3300
public addr = {host}
auth cluster required = none
auth service required = none
auth client required = none
run dir = {work}
crash dir = {work}
log file = {work}/$name.txt
mon cluster log file = {work}/cluster.txt
mon data = {work}/mon
mds data = {work}
osd data = {work}/osd-$id
keyring = /dev/null
paxos propose interval = 0.05
osd crush chooseleaf type = 0
osd pool default size = 3
osd pool default pg autoscale mode = off
bluestore block size = {size}
bluestore default buffered write = true
# A file does not tell BlueStore what kind of disk it is on.
bluestore debug enforce settings = ssd
osd memory target = 2147483648
"""


@contextlib.contextmanager
def cephfs(work, options):
    config, fsid = work / "ceph.conf", uuid.uuid4()
    config.write_text(CEPH_CONFIG.format(fsid=fsid, host=HOSTS[0], work=work, size=(4096 + options.large_mib) * MIB))

    def ceph(*commands):
        """One process for all, because each start takes half a second."""
        done = subprocess.run(["ceph", "-c", config], input="\n".join(commands), capture_output=True, text=True, timeout=PATIENCE)
        assert done.returncode == 0 and "Error" not in done.stdout + done.stderr, done.stdout + done.stderr
        return done.stdout

    def server(program, name):
        return running.enter_context(started(work, f"{program}-{name}", program, "-f", "-c", config, "-i", name)).pid

    run("monmaptool", "--create", "--addv", "a", f"[v2:{HOSTS[0]}:3300]", "--fsid", fsid, work / "monmap")
    run("ceph-mon", "-c", config, "-i", "a", "--mkfs", "--monmap", work / "monmap")
    with contextlib.ExitStack() as running:
        servers, disks = [server("ceph-mon", "a")], [uuid.uuid4() for _ in HOSTS]
        pools = ["osd pool create metadata 16", "osd pool create data 32", "fs new bench metadata data"]
        ceph(*(f"osd new {disk}" for disk in disks), *pools)
        with contextlib.ExitStack() as making:
            for number, disk in enumerate(disks):
                (work / f"osd-{number}").mkdir()
                words = ["ceph-osd", "-c", config, "-i", number, "--mkfs", "--osd-uuid", disk]
                making.callback(making.enter_context(started(work, f"mkfs-{number}", *words)).wait, PATIENCE)
        servers += [*(server("ceph-osd", number) for number in range(3)), server("ceph-mds", "a")]
        until("CephFS serves", lambda: "3 up" in (state := ceph("osd stat", "mds stat")) and "up:active" in state)
        yield System(servers, lambda: mounted(work, "ceph-fuse", "-f", "-c", config))


def create_small(directory, count):
    for number in range(count):
        file = os.open(f"{directory}/{number}", os.O_WRONLY | os.O_CREAT | os.O_EXCL)
        os.write(file, SMALL)
        os.fsync(file)
        os.close(file)


def create_empty(directory, count):
    for number in range(count):
        os.close(os.open(f"{directory}/{number}", os.O_WRONLY | os.O_CREAT | os.O_EXCL))


def stat(directory, count):
    for number in range(count):
        os.stat(f"{directory}/{number}")


def list_names(directory, count):
    assert len(os.listdir(directory)) == count


def list_with_stat(directory, count):
    assert [entry.stat().st_size for entry in os.scandir(directory)] == [0] * count


def read_small(directory, count):
    for number in range(count):
        file = os.open(f"{directory}/{number}", os.O_RDONLY)
        assert os.read(file, MIB) == SMALL
        os.close(file)


def write_large(directory, mib):
    """No two blocks are equal, and none can be compressed."""
    block = bytearray(os.urandom(MIB))
    with open(f"{directory}/large", "wb", buffering=0) as file:
        for number in range(mib):
            block[:8] = number.to_bytes(8)
            assert file.write(block) == MIB
        os.fsync(file.fileno())


def read_large(directory, mib):
    block = bytearray(MIB)
    with open(f"{directory}/large", "rb", buffering=0) as file:
        for number in range(mib):
            assert file.readinto(block) == MIB and block[:8] == number.to_bytes(8)


def loads(options):
    many, small, empty = options.processes, options.files // options.processes, options.empty_files // options.processes
    return [
        Load("create 4 KiB, fsync", create_small, "small", many, small, 4),
        Load("create empty", create_empty, "empty", many, empty, 0),
        Load("stat", stat, "empty", many, empty, 0),
        Load("list", list_names, "empty", many, empty, 0),
        Load("list with stat", list_with_stat, "empty", many, empty, 0),
        Load("read 4 KiB", read_small, "small", many, small, 0),
        Load("write large, MiB", write_large, "large", 1, options.large_mib, 2),
        Load("read large, MiB", read_large, "large", 1, options.large_mib, 2),
    ]


def cpu_seconds(pids):
    # The number of the clock that clock_getcpuclockid(3) returns on Linux.
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def call(load, directory, start, answers):
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    start.wait(PATIENCE)
    begun, used = time.monotonic(), time.process_time()
    load.work(str(directory), load.each)
    answers.put((begun, time.monotonic(), time.process_time() - used))


def measure(load, path, servers, clients):
    """Runs one load, in which each process has its own directory."""
    start, answers, callers = multiprocessing.Barrier(load.processes + 1), multiprocessing.SimpleQueue(), []
    for number in range(load.processes):
        (directory := path / f"{load.directory}-{number}").mkdir(exist_ok=True)
        callers.append(multiprocessing.Process(target=call, args=[load, directory, start, answers], daemon=True))
        callers[-1].start()
    before = cpu_seconds(servers), cpu_seconds(clients)
    start.wait(PATIENCE)
    for caller in callers:
        caller.join(PATIENCE)
        assert caller.exitcode == 0, f"{load.name} has failed"
    time.sleep(AFTERWARDS)
    used = cpu_seconds(servers) - before[0], cpu_seconds(clients) - before[1]
    (begun, ended, own), operations = zip(*(answers.get() for _ in callers)), load.processes * load.each
    cpu = {"cpu_us": sum(used), "server_cpu_us": used[0], "client_cpu_us": used[1], "caller_cpu_us": sum(own)}
    rate = {"operations": operations, "per_second": operations / (max(ended) - min(begun))}
    return rate | {name: 1e6 * seconds / operations for name, seconds in cpu.items()}


def shown(figures):
    parts = ", ".join(f"{name} {figures[f'{name}_cpu_us']:,.0f}" for name in ["server", "client"])
    return f"{figures['per_second']:9,.0f} /s  cpu {figures['cpu_us']:7,.0f} µs ({parts})  callers {figures['caller_cpu_us']:,.0f} µs"


@contextlib.contextmanager
def turn(begin, options):
    with tempfile.TemporaryDirectory(prefix="beside-filesystems-", dir=options.dir) as work, begin(pathlib.Path(work).resolve(), options) as system:
        yield system


def profile(options):
    """Repeats our loads under perf, and prints the functions that take the most CPU."""
    with turn(dfs, options) as system, tempfile.NamedTemporaryFile() as data:
        for load in loads(options):
            with system.mount() as (path, clients):
                pids = ",".join(map(str, system.servers + clients))
                perf = subprocess.Popen(["perf", "record", "-q", "-F", "1999", "-o", data.name, "-p", pids])
                try:
                    time.sleep(0.5)  # perf does not tell when it has begun
                    figures = measure(load, path, system.servers, clients)
                finally:
                    perf.send_signal(signal.SIGINT)
                    perf.wait(PATIENCE)
            print(f"\n{load.name}: {shown(figures)}")
            report = ["perf", "report", "-i", data.name, "--stdio", "-q", "--sort", "dso,sym"]
            lines = subprocess.run(report, capture_output=True, text=True).stdout.splitlines()
            print(*[" ".join(line.split())[:160] for line in lines if line.strip()][:PROFILE_LINES], sep="\n")
            pathlib.Path(f"{data.name}.old").unlink(missing_ok=True)


def compare(results, options):
    """Prints the medians, and how many times as fast we are. Returns whether all aims are met."""
    is_met = True
    for load in loads(options):
        print(f"\n{load.name}")
        medians = {name: {key: statistics.median(it[key] for it in runs) for key in runs[0]} for name, runs in results[load.name].items()}
        for name, figures in medians.items():
            ratio = medians.get("dfs", figures)["per_second"] / figures["per_second"]
            aim = load.aim if name == "MooseFS-fsync" and "dfs" in medians else 0
            verdict = f"  aim {aim}: {'ok' if ratio >= aim else 'MISSED'}" if aim else ""
            print(f"  {name:14}{ratio:5.1f} times {shown(figures)}{verdict}")
            is_met &= ratio >= aim
    return is_met


def main():
    systems = {"dfs": dfs, "MooseFS-fsync": lambda *given: moosefs(*given, fsyncs=True), "MooseFS": moosefs, "CephFS": cephfs}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--dfsctl", default=DFSCTL)
    parser.add_argument("--systems", nargs="+", choices=systems, default=list(systems))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--processes", type=int, default=8, help="of the loads with many files")
    parser.add_argument("--files", type=int, default=2000, help="the files of 4 KiB")
    parser.add_argument("--empty-files", type=int, default=8000)
    parser.add_argument("--large-mib", type=int, default=512, help="needs disk space for three copies")
    parser.add_argument("--profile", action="store_true", help="also shows where our CPU goes; needs perf")
    parser.add_argument("--out", type=pathlib.Path, help="writes all figures to this file, as JSON")
    parser.add_argument("--dir", "--directory", default=".", help="where the systems keep their data")
    options = parser.parse_args()
    programs = {"mfsmaster": "MooseFS", "ceph-mon": "CephFS"}
    programs = [program for program, peer in programs.items() if any(name.startswith(peer) for name in options.systems)]
    if missing := [program for program in programs if not shutil.which(program)]:
        parser.error(f"{missing[0]} is not installed; --help names the packages")
    versions = [run(program, "-v").splitlines()[0] for program in programs]
    print(*versions, sep="\n")
    clean_up_at_sigterm()
    enter_own_network(HOSTS)
    results = collections.defaultdict(lambda: collections.defaultdict(list))
    for _ in range(options.rounds):
        for name in options.systems:
            with turn(systems[name], options) as system:
                for load in loads(options):
                    with system.mount() as (path, clients):
                        results[load.name][name].append(measure(load, path, system.servers, clients))
                    print(f"{load.name:20} {name:14}{shown(results[load.name][name][-1])}", flush=True)
    if options.profile:
        profile(options)
    if options.out:
        options.out.write_text(json.dumps({"command": " ".join(sys.argv), "peers": versions, "figures": results}, indent=1) + "\n")
    sys.exit(0 if compare(results, options) else 1)


if __name__ == "__main__":
    main()

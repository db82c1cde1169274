#!/usr/bin/env python3
"""Measures clusters with several shards, splits and merges one under load, and divides a cluster of a released build.

    bench/acceptance/shards.py [DFSCTL] [--released OLD] [--only costs|growth|split|released]     (DFSCTL: target/release/dfsctl)

costs:    Eight materializers lead 1, 2, 4 and 8 shards, while one client for each of eight directories makes entries.
          It prints the rate, the CPU of all materializers and of the busiest one, the requests and records for each entry,
          the memory, and the size of each store on disk. Requests of clients and records must not grow by more than a
          tenth. The growth of the CPU and of the memory is printed, and not judged.
          The entries are directories, which slices do not divide, so use `--slice-copies` with `--file-bytes`.
          With `--grow`, the cluster has only as many materializers as shards, so their shares of the slices shrink.
          `bench/load/compare.py` compares one shard with an older build.
growth:   Eight materializers store two copies of each slice, while a tree of small files grows steadily. It prints how much
          they have copied from each other, and how much their shares differ. It takes ten minutes, and runs only with `--only`.
split:    A shard with `--files` files is split and merged under load. No request may fail. It prints the longest time
          between two changes of one writer, from the log.
released: The released build writes a cluster. This build opens it and splits it into eight shards. All earlier states must
          stay the same. Every command of the released client must work, within and across shards, except for those that
          start servers.
"""
import argparse
import collections
import contextlib
import json
import math
import os
import pathlib
import re
import statistics
import subprocess
import tempfile
import time

from cluster import DFSCTL, Cluster, Process, until
from trees import checksum, make_tree, store_sample

DIRECTORIES = [f"/d{number}" for number in range(8)]
# The default of the setting `inline_bytes`.
INLINE_BYTES = 16 * 1024
# In this time, an idle materializer frees the space of slices that it has given up.
REST_SECONDS = 15

# The first three are for each entry. The memory is what the load has added to the median materializer, at rest.
Costs = collections.namedtuple("Costs", "requests records cpu memory")


class Creator:
    """One process that makes subdirectories in a directory, with this many requests at a time."""

    def __init__(self, cluster, directory, files, at_once):
        lines = cluster.work / f"lines{directory.replace('/', '-')}"
        lines.write_text("".join(f"mkdir {directory}/{number}\n" for number in range(files)))
        command = [cluster.dfsctl, "run", "-q", "-j", str(at_once)]
        with lines.open() as source:
            self.child = subprocess.Popen(command, env=cluster.environment, stdin=source, stdout=subprocess.DEVNULL)
        cluster.loads.append(self)

    def end(self):
        assert self.child.wait() == 0, "a request has failed"


class Uploader(Creator):
    """One process that stores a local directory below a directory of the cluster."""

    def __init__(self, cluster, directory, local):
        command = [cluster.dfsctl, "put", "-q", local, f"{directory}/files"]
        self.child = subprocess.Popen(command, env=cluster.environment, stdout=subprocess.DEVNULL)
        cluster.loads.append(self)


def cluster_of(dfsctl, work, materializers):
    return Cluster(dfsctl, work, 1, (1, 1), materializers, file_copies=1)


def shards(cluster):
    return [json.loads(line) for line in cluster.run("shard", "list", "-o", "jsonl").splitlines()]


def divide(cluster, paths):
    """Lets shards begin at these paths, and waits until each has its own primary."""
    until("the data format allows shards", lambda: cluster.call("shard", "auto", "off").returncode == 0)
    for path in set(paths) - {shard["from"] for shard in shards(cluster)}:
        cluster.run("shard", "split", path)
    until("each shard has a primary", lambda: all(shard["has_own_primary"] for shard in shards(cluster)))


def last_lsn(cluster):
    return cluster.json("shard", "get", "0")["lsn"]


def cpu_seconds(process):
    fields = pathlib.Path(f"/proc/{process.child.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def memory_mib(process):
    """Leaves out the program, which all processes share, and the files that the kernel caches."""
    status = pathlib.Path(f"/proc/{process.child.pid}/status").read_text()
    return int(re.search(r"RssAnon:\s+(\d+)", status)[1]) / 1024


def store_bytes(process, below=""):
    """Returns the allocated bytes. They include deleted rows that are not compacted yet, and without `below` the journal."""
    total = 0
    for directory, _, names in os.walk(process.directory / "materializer-1"):
        for name in names if below in directory else []:
            with contextlib.suppress(FileNotFoundError):  # a compaction has just removed it
                total += os.stat(os.path.join(directory, name)).st_blocks * 512
    return total


def requests(cluster, for_slices=False):
    """Counts the requests of clients, or those that materializers send each other."""
    figures = [it for process in cluster.materializers for it in process.figures("dfs_materializer_requests_total")]
    return sum(value for labels, value in figures if ('kind="slices"' in labels) == for_slices)


def copied_part(cluster, slices):
    """Returns the bytes that materializers have copied to gain slices, as a part of all that they store."""
    figures = [it for process in cluster.materializers for it in process.figures("dfs_materializer_slice_bytes_copied_total")]
    return sum(value for _, value in figures) / max(1, sum(it["bytes"] for it in slices["materializers"]))


def measure_stores(arguments, cluster, fetches):
    """Returns the memory of the median materializer at rest."""
    if arguments.slice_copies:
        # The primary rests between measurements. Larger files may be stored outside of their entries.
        inline = arguments.file_bytes if (arguments.file_bytes or 0) <= INLINE_BYTES else 1
        least = 0.75 * arguments.creates * (inline or 0)
        until("the slices are measured", lambda: cluster.json("shard", "copies")["bytes"] >= least, patience=600)
        slices = cluster.json("shard", "copies", "--wait", "--deadline", "10m")
        shares = " ".join(f"{it['bytes']:,}" for it in slices["materializers"])
        print(f"  {slices['slices']} slices, {fetches:.2f} requests for slices for each entry; bytes of the shares: {shares}")
        print(f"  {copied_part(cluster, slices):.0%} of the stored bytes were copied between materializers")
    time.sleep(REST_SECONDS)
    memory = [memory_mib(it) for it in cluster.materializers]
    print("  MiB of memory at rest:", *(f"{it:.0f}" for it in memory))
    print("  MiB of the stores on disk:", *(store_bytes(it) >> 20 for it in cluster.materializers))
    if (arguments.slice_copies or 0) > 1 and len(cluster.materializers) > 1:
        begun = time.monotonic()
        verified = cluster.call("verify", "slices", "-o", "name", "--timeout", "1h", text=True).stdout.strip()
        assert verified in ("equal", "incomplete"), verified  # slices may move again
        print(f"  verify slices: {verified} after {time.monotonic() - begun:.2f} s")
    return statistics.median(memory)


def cost(arguments, work, count, local):
    """Returns the `Costs` with this many shards. `local` has the files for each directory, or is None."""
    with cluster_of(arguments.dfsctl, work, count if arguments.grow else len(DIRECTORIES)) as cluster:
        cluster.connect()
        cluster.run("mkdir", *DIRECTORIES)
        divide(cluster, DIRECTORIES[:: len(DIRECTORIES) // count][1:])
        if arguments.slice_copies:
            cluster.run("shard", "copies", arguments.slice_copies, "--wait", "--deadline", "2m")
        empty = statistics.median(map(memory_mib, cluster.materializers))
        fetched = requests(cluster, for_slices=True)
        cpu, asked, lsn = [cpu_seconds(it) for it in cluster.materializers], requests(cluster), last_lsn(cluster)
        begun, each = time.monotonic(), arguments.creates // len(DIRECTORIES)
        for creator in [Uploader(cluster, it, local) if local else Creator(cluster, it, each, 64) for it in DIRECTORIES]:
            creator.end()
        seconds, made = time.monotonic() - begun, each * len(DIRECTORIES)
        used = [(cpu_seconds(it) - before) / made * 1e6 for it, before in zip(cluster.materializers, cpu)]
        asked, records = (requests(cluster) - asked) / made, (last_lsn(cluster) - lsn) / made
        memory = [memory_mib(it) for it in cluster.materializers]
        print(
            f"{count} shards: {made / seconds:,.0f} entries/s; for each {sum(used):.0f} µs of all materializers, "
            f"{max(used):.0f} µs of the busiest, {asked:.2f} requests, {records:.2f} records; "
            f"memory: median {statistics.median(memory):.0f} MiB, at most {max(memory):.0f} MiB, {empty:.0f} MiB before the load"
        )
        rested = measure_stores(arguments, cluster, (requests(cluster, for_slices=True) - fetched) / made)
        cluster.run("verify", "digest")
        return Costs(asked, records, sum(used), rested - empty)


def costs(arguments, work):
    found, local = [], None
    if arguments.file_bytes is not None:
        local = work / "files"
        local.mkdir()
        for number in range(arguments.creates // len(DIRECTORIES)):
            (local / str(number)).write_bytes(os.urandom(arguments.file_bytes))
    for count in (1, 2, 4, 8):
        (work / str(count)).mkdir()
        found.append(cost(arguments, work / str(count), count, local))
    ratios = Costs(*([it / figures[0] if figures[0] > 0 else math.inf for it in figures] for figures in zip(*found)))
    for name, figures in ratios._asdict().items():
        print(f"{name}, as a multiple of one shard:", *(f"{it:.2f}" for it in figures))
    assert max(ratios.requests + ratios.records) <= 1.1, "more requests or records for each entry than with one shard"


def growth(arguments, work):
    for number in range(100):
        directory = work / "files" / str(number // 20)
        directory.mkdir(parents=True, exist_ok=True)
        (directory / str(number)).write_bytes(os.urandom(arguments.file_bytes or 1000))
    with cluster_of(arguments.dfsctl, work, 8) as cluster:
        cluster.connect()
        divide(cluster, [])
        cluster.run("shard", "copies", 2, "--wait", "--deadline", "2m")
        for second in range(arguments.seconds):
            begun = time.monotonic()
            cluster.run("put", "-q", work / "files", f"/{second}")
            time.sleep(max(0, begun + 1 - time.monotonic()))
        slices = cluster.json("shard", "copies", "--wait", "--deadline", "2m")
        shares = [it["bytes"] for it in slices["materializers"]]
        print(
            f"{arguments.seconds * 100:,} files: {copied_part(cluster, slices):.0%} of the stored bytes were copied between "
            f"materializers; the largest share is {max(shares) / statistics.mean(shares):.2f} times the average"
        )
        assert 0 < copied_part(cluster, slices) < 0.5 or arguments.seconds < 600, "most entries have moved"
        assert max(shares) <= 1.25 * statistics.mean(shares), "the shares are uneven"
        cluster.run("verify", "slices")


def longest_pause(cluster, directory):
    found = cluster.run("find", directory, "-o", "jsonl").splitlines()
    times = sorted(entry["version_time_us"] for entry in map(json.loads, found) if "version_time_us" in entry)
    return max(later - earlier for earlier, later in zip(times, times[1:])) / 1e6


def split(arguments, work):
    with cluster_of(arguments.dfsctl, work, 2) as cluster:
        cluster.connect()
        divide(cluster, [])
        store_sample(cluster, "old")
        make_tree(cluster, "old", "/tree", arguments.files)
        before = checksum(cluster, "/tree/0")
        directories = ["/tree/00", "/tree/zz"]
        cluster.run("mkdir", *directories)
        creators = [Creator(cluster, directory, arguments.creates // 8, 4) for directory in directories]
        rounds = 0
        while all(creator.child.poll() is None for creator in creators):
            divide(cluster, ["/tree/5"])
            time.sleep(0.5)
            cluster.run("shard", "merge", "1")
            rounds += 1
        for creator in creators:
            creator.end()
        pause = max(longest_pause(cluster, directory) for directory in directories)
        print(f"{arguments.files:,} files: {rounds} splits and merges, no failed request, longest pause {pause:.3f} s")
        assert rounds > 1, "the load ended too early: raise --creates"
        assert checksum(cluster, "/tree/0") == before, "the tree has changed"
        cluster.run("verify", "digest", "--refold", "--timeout", "10m")


class Released:
    """The released client. It notes which of its commands were run."""

    # These start processes of their own, and are no clients of this cluster.
    SERVERS = {"dev", "serve", "bench"}

    def __init__(self, cluster, dfsctl):
        self.cluster, self.dfsctl, self.used = cluster, os.path.abspath(dfsctl), set()

    def __call__(self, *words, data=None, codes=(0,)):
        words = [str(word) for word in words]
        done = subprocess.run([self.dfsctl, *words], env=self.cluster.environment, input=data, capture_output=True)
        assert done.returncode in codes, f"released dfsctl {' '.join(words)}: {done.returncode}: {done.stderr.decode()}"
        self.used.add(words[0])
        return done.stdout

    def unused(self):
        listed = self("--help").decode().partition("Commands:\n")[2].partition("\n\n")[0]
        return set(re.findall(r"^  (\S+)", listed, re.M)) - self.used - self.SERVERS


def use_files(old, here, there):
    """Runs the commands for files within and across the shards of two directories."""
    content, local = os.urandom(100_000), old.cluster.work / f"local-{here[1:]}"
    old("mkdir", "-p", f"{here}/new/deep")
    old("put", "-", f"{here}/new/deep/f", data=content)
    old("cp", f"{here}/new/deep/f", f"{there}/copy")
    old("mv", f"{here}/new", f"{there}/moved")
    old("test", "-e", f"{here}/new", codes=(1,))
    assert old("cat", f"{there}/moved/deep/f") == old("cat", f"{there}/copy") == content, "other bytes"
    assert old("head", "-c", 9, f"{there}/copy") + old("tail", "-c", "+10", f"{there}/copy") == content, "other parts"
    old("get", f"{there}/moved", local)
    old("sync", f"file:{local}", f"{here}/synced")
    old("diff", "--checksum", f"{here}/synced", f"{there}/moved")
    old("chmod", "600", f"{there}/copy")
    old("chown", "1000:1000", f"{there}/copy")
    old("setfacl", "-m", "u:1001:r", f"{there}/copy")
    old("touch", f"{there}/empty")
    old("ln", f"{there}/copy", f"{here}/link")
    old("ln", "-s", f"{there}/copy", f"{here}/symlink")
    old("xattr", "set", f"{here}/link", "user.a=b")
    assert old("xattr", "get", f"{there}/copy", "user.a").strip() == b"b", "the names of one file differ"
    old("xattr", "list", f"{there}/copy")
    old("xattr", "remove", f"{there}/copy", "user.a")
    old("append", "-", f"{here}/symlink", data=b"more")
    assert old("cat", f"{here}/link") == content + b"more", "the append has not followed the symlink"
    old("truncate", "-s", "10", f"{there}/copy")
    assert old("cat", f"{here}/link") == content[:10], "the names of one file differ"
    old("run", data=f"mkdir {here}/ran\nmkdir {there}/ran-too\n".encode())
    old("hdfs", "dfs", "-mv", f"{here}/ran", f"{there}/ran-too")
    old("test", "-d", f"{there}/ran-too/ran")
    for looks in ("ls", "stat", "find", "du", "tree", "getfacl", "why"):
        old(looks, there)
    old("checksum", f"{there}/copy")
    old("rm", "-r", "-y", f"{there}/moved")


def use_cluster(old):
    """Runs the commands for operators, and those that need no cluster."""
    cluster = old.cluster
    old("connect", cluster.sequencer)
    old("config", "set", "name_bytes_max", 200)
    assert b"200" in old("config", "get", "name_bytes_max"), "the setting has not changed"
    old("config", "unset", "name_bytes_max")
    node = old("node", "list", "-o", "name").split()[0].decode()
    lines = [
        "df", "status", "top -n 1", "version", "help", "man put", "completions bash", "profile list", "profile test",
        "config history", "config settings", f"node get {node}", "log tail --from 1", f"log show {last_lsn(cluster)}",
        "log usage", "log snapshot", "verify digest --refold",
    ]
    for line in lines:
        old(*line.split())
    # It also judges the machine, and a cluster that stores everything once.
    assert json.loads(old("doctor", "-o", "json", codes=(0, 1))), "doctor has printed nothing"


def use_released(cluster, released):
    old = Released(cluster, released)
    for here, there in zip(DIRECTORIES, DIRECTORIES[1:] + DIRECTORIES[:1]):
        use_files(old, here, there)
    use_cluster(old)
    assert not old.unused(), f"these commands were not run: {old.unused()}"


def released(arguments, work):
    with cluster_of(arguments.released, work, 2) as cluster:
        cluster.run("connect", cluster.sequencer, "--timeout", "2m")
        until("the released build serves", lambda: cluster.call("mkdir", "-p", *DIRECTORIES).returncode == 0)
        moments = []
        for version in range(3):
            for directory in DIRECTORIES:
                cluster.call("put", "-", f"{directory}/f", input=f"{version}".encode() * 30_000, check=True)
            moments.append(cluster.json("stat", "/")["lsn"])
        cluster.stop()
        cluster.dfsctl = os.path.abspath(arguments.dfsctl)
        for process in cluster.others + cluster.units:
            process.start()
        cluster.others += [Process(cluster, "materializer") for _ in DIRECTORIES[2:]]
        cluster.wait_until_healthy()
        cluster.run("config", "set", "shard_replicas", len(DIRECTORIES))
        assert len(shards(cluster)) == 1, "it does not open as one shard"
        before = [checksum(cluster, f"/@{lsn}") for lsn in moments]
        divide(cluster, DIRECTORIES[1:])
        use_released(cluster, arguments.released)
        assert [checksum(cluster, f"/@{lsn}") for lsn in moments] == before, "the past has changed"
        for version, lsn in enumerate(moments):
            for directory in DIRECTORIES:
                assert cluster.run("cat", f"{directory}/f@{lsn}") == f"{version}" * 30_000, "an earlier version has changed"
        cluster.run("verify", "digest", "--refold")
        print("the cluster of the released build has eight shards and its whole history, and the released client works")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("dfsctl", nargs="?", default=DFSCTL)
    parser.add_argument("--released", help="the dfsctl of a released build; without it, that part is left out")
    parser.add_argument("--only", choices=["costs", "growth", "split", "released"])
    parser.add_argument("--creates", type=int, default=200_000, help="the entries that are made for each figure")
    parser.add_argument("--slice-copies", type=int, help="costs: the materializers that store each slice; default: no slices")
    parser.add_argument("--grow", action="store_true", help="costs: start one materializer for each shard, and not always eight")
    parser.add_argument("--file-bytes", type=int, help="costs: make files with this many random bytes, and not directories")
    parser.add_argument("--seconds", type=int, default=600, help="growth: 100 files are added in each of these seconds")
    parser.add_argument("--files", type=int, default=1_000_000, help="a multiple of 1000")
    parser.add_argument("--dir", help="the disk that stores everything while the script runs")
    arguments = parser.parse_args()
    if arguments.only == "released" and not arguments.released:
        parser.error("--only released needs --released")
    for part in [costs, split] + [growth] * (arguments.only == "growth") + [released] * bool(arguments.released):
        if arguments.only in (None, part.__name__):
            with tempfile.TemporaryDirectory(prefix="shards-", dir=arguments.dir) as work:
                part(arguments, pathlib.Path(work))


if __name__ == "__main__":
    main()

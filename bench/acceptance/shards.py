#!/usr/bin/env python3
"""Measures clusters with several shards, splits and merges one under load, and divides a cluster of a released build.

    bench/acceptance/shards.py [DFSCTL] [--released OLD] [--only costs|split|released]     (DFSCTL: target/release/dfsctl)

costs:    Eight materializers lead 1, 2, 4 and 8 shards, while one client for each of eight directories makes entries.
          It prints the rate, the CPU of all materializers and of the busiest one, the requests and records for each entry,
          and the memory. Requests and records must not grow by more than a tenth. The memory does not fall, because every
          materializer has the whole state. `bench/load/compare.py` compares one shard with an older build.
split:    A shard with `--files` files is split and merged under load. No request may fail. It prints the longest time
          between two changes of one writer, from the log.
released: The released build writes a cluster. This build opens it and splits it into eight shards. All earlier states must
          stay the same, and the commands of the released client must work within and across shards.
"""
import argparse
import json
import os
import pathlib
import re
import subprocess
import tempfile
import time

from cluster import DFSCTL, Cluster, Process, until
from trees import checksum, make_tree, store_sample

DIRECTORIES = [f"/d{number}" for number in range(8)]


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
    status = pathlib.Path(f"/proc/{process.child.pid}/status").read_text()
    return int(re.search(r"VmRSS:\s+(\d+)", status)[1]) / 1024


def requests(cluster):
    return sum(value for process in cluster.materializers for _, value in process.figures("dfs_materializer_requests_total"))


def cost(arguments, work, count):
    """Returns the requests and the records for each entry."""
    with cluster_of(arguments.dfsctl, work, len(DIRECTORIES)) as cluster:
        cluster.connect()
        cluster.run("mkdir", *DIRECTORIES)
        divide(cluster, DIRECTORIES[:: len(DIRECTORIES) // count][1:])
        cpu, asked, lsn = [cpu_seconds(it) for it in cluster.materializers], requests(cluster), last_lsn(cluster)
        begun, each = time.monotonic(), arguments.creates // len(DIRECTORIES)
        for creator in [Creator(cluster, directory, each, 64) for directory in DIRECTORIES]:
            creator.end()
        seconds, made = time.monotonic() - begun, each * len(DIRECTORIES)
        used = [(cpu_seconds(it) - before) / made * 1e6 for it, before in zip(cluster.materializers, cpu)]
        asked, records = (requests(cluster) - asked) / made, (last_lsn(cluster) - lsn) / made
        print(
            f"{count} shards: {made / seconds:,.0f} entries/s; for each {sum(used):.0f} µs of all materializers, "
            f"{max(used):.0f} µs of the busiest, {asked:.2f} requests, {records:.2f} records; "
            f"at most {max(map(memory_mib, cluster.materializers)):.0f} MiB"
        )
        cluster.run("verify", "digest")
        return asked, records


def costs(arguments, work):
    found = []
    for count in (1, 2, 4, 8):
        (work / str(count)).mkdir()
        found.append(cost(arguments, work / str(count), count))
    for figures in zip(*found):
        assert max(figures) <= 1.1 * figures[0], f"more for each entry than with one shard: {figures}"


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


def use_released(cluster, released):
    def old(*words, data=None):
        done = subprocess.run([released, *map(str, words)], env=cluster.environment, input=data, capture_output=True)
        assert done.returncode == 0, f"released dfsctl {' '.join(map(str, words))}: {done.stderr.decode()}"
        return done.stdout

    content = os.urandom(100_000)
    for here, there in zip(DIRECTORIES, DIRECTORIES[1:] + DIRECTORIES[:1]):
        old("mkdir", "-p", f"{here}/new/deep")
        old("put", "-", f"{here}/new/deep/f", data=content)
        old("cp", f"{here}/new/deep/f", f"{there}/copy")
        old("mv", f"{here}/new", f"{there}/moved")
        old("chmod", "600", f"{there}/copy")
        old("touch", f"{there}/empty")
        assert old("cat", f"{there}/moved/deep/f") == old("cat", f"{there}/copy") == content, "other bytes"
        old("ln", f"{there}/copy", f"{here}/link")
        old("append", "-", f"{here}/link", data=b"more")
        old("truncate", "-s", "10", f"{there}/copy")
        assert old("cat", f"{here}/link") == content[:10], "the names of one file differ"
        for looks in ("ls", "stat", "find", "du", "tree", "checksum", "getfacl"):
            old(looks, there)
        old("rm", "-r", "-y", f"{there}/moved")
    old("status")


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
        use_released(cluster, os.path.abspath(arguments.released))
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
    parser.add_argument("--only", choices=["costs", "split", "released"])
    parser.add_argument("--creates", type=int, default=200_000, help="the entries that are made for each figure")
    parser.add_argument("--files", type=int, default=1_000_000, help="a multiple of 1000")
    parser.add_argument("--dir", help="the disk that stores everything while the script runs")
    arguments = parser.parse_args()
    if arguments.only == "released" and not arguments.released:
        parser.error("--only released needs --released")
    for part in [costs, split] + [released] * bool(arguments.released):
        if arguments.only in (None, part.__name__):
            with tempfile.TemporaryDirectory(prefix="shards-", dir=arguments.dir) as work:
                part(arguments, pathlib.Path(work))


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Runs the same commands with a whole block map and with a divided one, and prints what the division costs and saves.

    bench/acceptance/block-map.py [DFSCTL] [--small-files N] [--clones N] [--copies N]     (DFSCTL: target/release/dfsctl)

A directory of large, compressed files is cloned many times, and each clone has its own holds. Small files have one
extent each. A materializer is replaced, and the small files are converted. At the end, the units must have freed the
removed files, and all others must be healthy.
"""
import argparse
import pathlib
import statistics
import sys
import tempfile
import time

from cluster import DFSCTL, Cluster, Process, digest, until
from shards import store_bytes

FILE_BYTES = 20_000
LARGE_FILES, LARGE_BYTES = 32, 256 << 20
# The snapshots of the state have fewer copies of extents.
SPARE_COPIES = 150
WAIT = ("--wait", "--deadline", "10m")


def fill(cluster):
    """Returns the digests of some files that stay."""
    large = cluster.work / "large"
    large.write_bytes(b"x" * LARGE_BYTES)
    cluster.run("mkdir", "/large", "/clones")
    cluster.run("compress", "zstd", "/large")
    for number in range(LARGE_FILES):
        cluster.run("put", "-q", large, f"/large/{number}")
    return {"/large/0": digest(large.read_bytes()), **cluster.store_files("/kept", 100, FILE_BYTES, 2)}


def clone(cluster, clones):
    lines = "".join(f"cp -r /large /clones/{number}\n" for number in range(clones))
    cluster.call("run", "-q", input=lines, text=True, check=True)


def copies_on_units(cluster):
    return sum(count for _, count in cluster.figures("dfs_unit_extents"))


def replace_materializer(cluster):
    lost = cluster.others.pop()
    lost.stop()
    cluster.others.append(Process(cluster, "materializer"))
    until("it is removed", lambda: cluster.call("node", "remove", "-y", lost.address).returncode == 0)
    cluster.wait_until_healthy()
    cluster.run("shard", "copies", "--block-map", *WAIT)


def measure(arguments, work, copies):
    """Returns the figures by their names."""
    found = {}

    def timed(name, action):
        begun = time.monotonic()
        action()
        found[f"{name}, s"] = time.monotonic() - begun
        print(f"copies {copies}: {name} is done", file=sys.stderr)

    with Cluster(arguments.dfsctl, work, 3, materializers=arguments.materializers) as cluster:
        cluster.connect()
        until("it is divided", lambda: cluster.call("shard", "copies", "--block-map", copies, *WAIT).returncode == 0)
        kept = fill(cluster)
        needed = copies_on_units(cluster)
        timed("put", lambda: cluster.store_files("/small", arguments.small_files, FILE_BYTES, 3))
        timed("get", lambda: cluster.run("get", "-q", "/small", cluster.work / "got"))
        timed("cp of large files", lambda: clone(cluster, arguments.clones))
        found["tables of a store, MB"] = statistics.mean(store_bytes(it, "keyspaces") for it in cluster.materializers) / 1e6
        timed("gc run --dry-run", lambda: cluster.run("gc", "run", "--dry-run"))
        timed("log snapshot", lambda: cluster.run("log", "snapshot"))
        timed("replace a materializer", lambda: replace_materializer(cluster))
        timed("setrep", lambda: cluster.run("setrep", "--wait", "-y", 2, "/small"))
        timed("rm and gc", lambda: collect(cluster, needed))
        for path, expected in kept.items():
            assert digest(cluster.run_bytes("cat", path)) == expected, f"{path} differs"
        for words in (["fsck"], ["log", "snapshot"], ["verify", "digest"]):
            cluster.run(*words)
    return found


def collect(cluster, needed):
    def is_freed():
        cluster.run("gc", "run", "--keep", "0s", "--yes")
        time.sleep(5)  # each of these commands searches the block map
        return copies_on_units(cluster) < needed + SPARE_COPIES

    cluster.run("rm", "-r", "-y", "/small", "/clones")
    until("the units have deleted the small files", is_freed, 300)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("dfsctl", nargs="?", default=DFSCTL)
    parser.add_argument("--small-files", type=int, default=1000)
    parser.add_argument("--clones", type=int, default=300)
    parser.add_argument("--materializers", type=int, default=6)
    parser.add_argument("--copies", type=int, default=2, help="the materializers that store each bucket")
    parser.add_argument("--dir", help="the disk that stores everything while the script runs")
    arguments, both = parser.parse_args(), []
    for copies in ("all", arguments.copies):
        with tempfile.TemporaryDirectory(prefix="block-map-", dir=arguments.dir) as work:
            both.append(measure(arguments, pathlib.Path(work), copies))
    print(f"{'':28}{'whole':>10}{'divided':>10}{'ratio':>8}")
    for (name, whole), divided in zip(both[0].items(), both[1].values()):
        print(f"{name:28}{whole:10.2f}{divided:10.2f}{divided / (whole or 1):8.2f}")


if __name__ == "__main__":
    main()

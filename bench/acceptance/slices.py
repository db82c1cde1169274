#!/usr/bin/env python3
"""Runs the same commands in a cluster without slices and in one with them, and prints what the slices cost.

    bench/acceptance/slices.py [DFSCTL] [--files N] [--copies N]     (DFSCTL: target/release/dfsctl)

Each line has both times, their ratio, and the requests that materializers have sent each other for each file. Half of
the files are in one directory, and the others in directories of 20. Both clusters must print the same number of
lines, and have the first tree again after the undos.
"""
import argparse
import filecmp
import pathlib
import random
import tempfile
import time

from cluster import DFSCTL, until
from shards import cluster_of, last_lsn, requests

SMALL_DIRECTORY = 20


def write_files(local, files, file_bytes):
    """Returns their paths below `local`, in random order."""
    chance = random.Random(local.name)
    paths = [f"large/{it}" if it % 2 else f"small/{it // 2 // SMALL_DIRECTORY}/{it}" for it in range(files)]
    for path in paths:
        (local / path).parent.mkdir(parents=True, exist_ok=True)
        (local / path).write_bytes(chance.randbytes(file_bytes))
    return chance.sample(paths, files)


class Timed:
    """Runs commands, and keeps the seconds, the requests for slices and the printed lines of each by its name."""

    def __init__(self, cluster):
        self.cluster, self.found = cluster, {}

    def __call__(self, name, *words, lines=()):
        """Returns the range of the LSNs that the command has written."""
        first, asked = last_lsn(self.cluster) + 1, requests(self.cluster, for_slices=True)
        begun = time.monotonic()
        done = self.cluster.call(*words, "-q", input="\n".join(lines), text=True)
        seconds = time.monotonic() - begun
        assert done.returncode == 0, f"{name}: {done.returncode}: {done.stderr}"
        self.found[name] = seconds, requests(self.cluster, for_slices=True) - asked, done.stdout.count("\n")
        return f"{first}..{last_lsn(self.cluster)}"


def use_tree(timed, work, paths):
    cluster = timed.cluster
    stored = last_lsn(cluster)
    timed("stat in random order", "run", "-j", 64, lines=[f"stat /tree/{it}" for it in paths])
    timed("find", "find", "/tree")
    timed("get", "get", "/tree", cluster.work / "got")
    written = timed("write again", "sync", "--checksum", f"file:{work / 'second'}", "/tree")
    renamed = timed("mv in random order", "run", "-j", 64, lines=[f"mv /tree/{it} /tree/{it}.new" for it in paths])
    timed("feed", "feed", "tail", "/", "--from", 1)
    timed("find in the past", "find", f"/tree@{stored}")
    timed("undo the renames", "undo", "-y", renamed)
    timed("undo the writes", "undo", "-y", written)
    timed("cp", "cp", "-r", "/tree", "/copy")
    timed("quota set", "quota", "set", "--entries", 10 * len(paths), "/copy")
    timed("restore", "restore", "-y", "/tree", "--at", written.partition("..")[2])
    cluster.run("restore", "-y", "/tree", "--at", stored)
    timed("put", "put", work / "first", "/new")
    timed("log snapshot", "log", "snapshot")
    for tree in ("tree", "copy"):
        cluster.run("get", f"/{tree}", cluster.work / tree)
        same, *others = filecmp.cmpfiles(work / "first", cluster.work / tree, paths, shallow=False)
        assert same == paths, f"these files of /{tree} differ: {others}"
    cluster.run("verify", "digest")


def measure(arguments, work, paths, copies):
    with (
        tempfile.TemporaryDirectory(dir=work) as own,
        cluster_of(arguments.dfsctl, own, arguments.materializers) as cluster,
    ):
        cluster.connect()
        until("the data format allows slices", lambda: cluster.call("shard", "copies", "all").returncode == 0)
        cluster.run("put", work / "first", "/tree")
        cluster.run("shard", "copies", copies, "--wait", "--deadline", "10m")
        timed = Timed(cluster)
        use_tree(timed, work, paths)
        return timed.found


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("dfsctl", nargs="?", default=DFSCTL)
    parser.add_argument("--files", type=int, default=20_000)
    parser.add_argument("--file-bytes", type=int, default=2000)
    parser.add_argument("--materializers", type=int, default=4)
    parser.add_argument("--copies", type=int, default=2, help="the materializers that store each slice")
    parser.add_argument("--dir", help="the disk that stores everything while the script runs")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="slices-", dir=arguments.dir) as work:
        work = pathlib.Path(work)
        paths, _ = (write_files(work / it, arguments.files, arguments.file_bytes) for it in ("first", "second"))
        whole, sliced = (measure(arguments, work, paths, copies) for copies in ("all", arguments.copies))
    print(f"{'':22}{'whole':>10}{'slices':>10}{'ratio':>8}{'requests':>10}")
    for name, (seconds, asked, lines) in sliced.items():
        before, _, expected = whole[name]
        print(f"{name:22}{before:8.2f} s{seconds:8.2f} s{seconds / before:8.1f}{asked / arguments.files:10.2f}")
        assert lines == expected, f"{name} has printed {lines} lines, and {expected} without slices"


if __name__ == "__main__":
    main()

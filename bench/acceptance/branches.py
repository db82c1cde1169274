#!/usr/bin/env python3
"""Branches a large tree, changes the branch, and compares, merges and deletes it.

    bench/acceptance/branches.py [DFSCTL] [--files 1000000]     (DFSCTL: target/release/dfsctl)

1. The median time of `dfsctl branch create`, with the start of the process, must be below `--seconds`. The units must have
   stored no extent, and the branch must have the same entries as the main tree.
2. A few files are changed in the branch. The main tree must stay as it is, and the diff must list only these files.
3. The merge must store no extent, and its undo must bring back the main tree.
"""
import argparse
import statistics

from cluster import cluster_from_flags
from trees import LARGE_BYTES, checksum, make_tree, store_sample, stored_bytes, timed

BRANCHES = 9
CHANGED = 10


def create(cluster, arguments, before):
    stored = stored_bytes(cluster)
    seconds = statistics.median(timed(cluster, "branch", "create", f"b{number}")[1] for number in range(BRANCHES))
    print(f"{before[0]:,} entries: branched in {seconds:.3f} s")
    assert stored_bytes(cluster) == stored, "bytes were stored"
    assert checksum(cluster, "b0:/tree")[0] == before[0], "the branch has other entries"
    assert cluster.call("diff", "-a", "/tree", "b0:/tree").returncode == 0, "the branch differs"
    assert seconds < arguments.seconds, "too slow"


def change_and_merge(cluster, before):
    content = b"new".ljust(LARGE_BYTES, b".")
    paths = [f"/tree/0/{number}" for number in range(CHANGED)]
    for path in paths:
        cluster.call("put", "-q", "-", f"b0:{path}", input=content, check=True)
    assert checksum(cluster, "/tree") == before, "the main tree has changed"
    listed = cluster.call("branch", "diff", "b0", "-o", "name").stdout
    assert len(listed.splitlines()) == CHANGED, listed
    stored = stored_bytes(cluster)
    merged, seconds = timed(cluster, "branch", "merge", "b0")
    print(f"{merged['merged']} changes merged in {seconds:.3f} s")
    assert stored_bytes(cluster) == stored, "bytes were stored"
    for number in range(BRANCHES):
        cluster.run("branch", "delete", "-y", f"b{number}")
    assert all(cluster.run_bytes("cat", path) == content for path in paths), "a file was not merged"
    cluster.run("undo", merged["operation"])
    assert checksum(cluster, "/tree") == before, "the undo has left another tree"
    cluster.run("verify", "digest", "--refold", "--timeout", "10m")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--files", type=int, default=1_000_000, help="a multiple of 1000")
    parser.add_argument("--seconds", type=float, default=0.1, help="the limit for making a branch")
    with cluster_from_flags(parser) as (cluster, arguments):
        store_sample(cluster, "old")
        make_tree(cluster, "old", "/tree", arguments.files)
        before = checksum(cluster, "/tree")
        create(cluster, arguments, before)
        change_and_merge(cluster, before)


if __name__ == "__main__":
    main()

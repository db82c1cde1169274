#!/usr/bin/env python3
"""Fills every disk to the last byte, deletes half of the files, and writes again. Needs root, for small disks in memory.

    bench/acceptance/full-disks.py [DFSCTL] [--megabytes 400]     (DFSCTL: target/release/dfsctl)

Three log units have a disk each, of this size. Files are put until the cluster refuses them. The refusal must name the
full disks, everything must still be readable, and deleting must work. After `gc run --keep 0s`, new files must fit. Then
everything is deleted, and each disk must be empty again but for 1 % of its size.

Then a mirror fills its disk. It must follow again after the advice that it prints, and a full one must be promoted.

Last, the disks of materializers with slices are filled. A full spare must join last, and get no slices. If it has some to
load, `status` must say so, and its advice must work.
"""
import argparse
import contextlib
import itertools
import json
import os
import pathlib
import random
import tempfile
import time

from cluster import PATIENCE, Cluster, Disks, Process, until

OWN = pathlib.Path(__file__).resolve().parents[2] / "target/release/dfsctl"
UNITS = 3
FILE_BYTES = 3_000_000
LEFT_SHARE = 0.01
LEFT_BYTES = 15_000_000


def used(disk):
    space = os.statvfs(disk)
    return (space.f_blocks - space.f_bfree) * space.f_frsize


def fill(cluster, directory, content):
    """Puts files until one is refused. Returns their paths, and the refusal."""
    paths = []
    while True:
        path = f"{directory}/{len(paths)}"
        put = cluster.call("put", "-q", "--timeout", "20s", "-", path, input=content)
        if put.returncode:
            return paths, put.stderr.decode()
        paths.append(path)


def collect(cluster):
    cluster.run("gc", "run", "--keep", "0s", "--yes")


def wait_for_space(cluster, path, content):
    """Returns the seconds until a file can be put again."""
    begun = time.monotonic()
    while cluster.call("put", "-q", "--timeout", "5s", "-", path, input=content).returncode:
        assert time.monotonic() - begun < PATIENCE, "nothing can be written after half of the files were deleted"
    return time.monotonic() - begun


def check(cluster, disks):
    cluster.connect()
    content = random.Random(1).randbytes(FILE_BYTES)
    cluster.run("mkdir", "/full")
    time.sleep(2)  # until the first files of the log are there
    before = [used(disk) for disk in disks]
    paths, refusal = fill(cluster, "/full", content)
    print(f"{len(paths)} files of {FILE_BYTES / 1e6:.0f} MB fit; then: {refusal.strip()}", flush=True)
    assert len(paths) > 10 and ("full" in refusal or "space" in refusal), refusal
    for path in paths:
        assert cluster.run_bytes("cat", path) == content, f"{path} cannot be read on full disks"
    half = paths[::2]
    cluster.run("rm", *half)
    collect(cluster)
    waited = wait_for_space(cluster, "/full/first", content)
    # The space of the newest files returns some seconds later, when the sessions that stored them have ended.
    fitting, begun = 1, time.monotonic()
    for attempt in itertools.count():
        cluster.run("mkdir", f"/full/new-{attempt}")
        fitting += len(fill(cluster, f"/full/new-{attempt}", content)[0])
        if fitting >= len(half) * 0.9:
            break
        assert time.monotonic() - begun < PATIENCE, f"{len(half)} files were deleted, but only {fitting} new ones fit"
        time.sleep(2)
    took = waited + time.monotonic() - begun
    print(f"{len(half)} were deleted; a new one fit after {waited:.1f} s, and {fitting} after {took:.0f} s", flush=True)

    cluster.run("rm", "-r", "/full")
    begun = time.monotonic()
    while True:
        collect(cluster)
        left = [(used(disk) - first) / size(disk) for disk, first in zip(disks, before)]
        if max(left) < LEFT_SHARE:
            break
        assert time.monotonic() - begun < 3 * PATIENCE, f"shares of the disks that do not come back: {left}"
        time.sleep(1)
    print(f"everything was deleted; the disks were empty but for {max(left):.2%} after {time.monotonic() - begun:.0f} s")


def size(disk):
    space = os.statvfs(disk)
    return space.f_blocks * space.f_frsize


def check_mirror(source, mirror, disks):
    content = random.randbytes(FILE_BYTES)

    def overfill(directory):
        source.run("mkdir", directory)
        for number in range(disks.megabytes):
            source.call("put", "-q", "-", f"{directory}/{number}", input=content).check_returncode()
            if b"node drain" in mirror.call("repl", "get", "west").stdout:
                return f"{directory}/{number}"
        raise AssertionError("the mirror does not say that its disk is full")

    mirror.add_unit(directory=disks.add() / "data")
    source.connect()
    mirror.connect()
    mirror.run("repl", "create", "mirror", "west", "--peer", source.sequencer)
    # These lie in their records, so the snapshot of the state is larger than the space that a full disk has left.
    source.store_files("/small", 400, 12_000, 1)
    last = overfill("/first")
    advice = mirror.call("status").stdout + mirror.call("doctor").stdout
    assert b"then drain the full one" in advice and b"gc run" not in advice, advice
    disks.megabytes *= 2
    mirror.add_unit(directory=disks.add() / "data")
    until("the full unit is drained", lambda: mirror.call("node", "drain", "unit/1").returncode == 0)
    until("the mirror follows again", lambda: mirror.call("cat", last).stdout == content)
    overfill("/second")
    mirror.run("repl", "promote", "west", "--force", "--yes")
    assert mirror.call("cat", last).stdout == content
    mirror.run("rm", last)
    print("a full mirror followed again after a drain, and was promoted when it was full again")


def fill_up(disk):
    """Leaves less than the reserve of a store, but enough for it to run."""
    space = os.statvfs(disk)
    with (disk / "filler").open("wb") as filler:
        os.posix_fallocate(filler.fileno(), 0, space.f_bavail * space.f_frsize - LEFT_BYTES)


def check_materializers(cluster, disks):
    disk_of = {}

    def add():
        disk = disks.add()
        process = Process(cluster, "materializer", directory=disk / "data")
        cluster.others.append(process)
        name = until("it has joined", lambda: named().get(process.address))
        disk_of[name] = disk
        return name, process

    def named():
        with contextlib.suppress(AssertionError):  # no sequencer answers yet
            return {it["address"]: it["name"] for it in cluster.json("node", "list")["items"]}
        return {}

    def status():
        return cluster.call("status").stdout.decode()

    def shares():
        answer = json.loads(cluster.call("status", "-o", "json").stdout)
        both = zip(answer["slices"]["materializers"], answer["block_map"]["materializers"])
        return {f"materializer/{one['node_id']}": one["slices"] + other["buckets"] for one, other in both}

    def settle():
        for which in [], ["--block-map"]:
            cluster.run("shard", "copies", *which, "--wait", "--timeout", "2m")

    def remove(name, process):
        process.stop()
        until("it is removed", lambda: cluster.call("node", "remove", name, "--yes").returncode == 0)

    cluster.connect()
    cluster.run("config", "set", "shard_replicas", 3)
    second, third, (full, _), roomy = add(), add(), add(), add()
    cluster.store_files("/small", 400, 12_000, 1)
    cluster.run("shard", "copies", 2, "--wait")
    cluster.run("shard", "copies", "--block-map", 2, "--wait")
    fill_up(disk_of[full])
    until("the spare is full", lambda: "is full" in status())
    remove(*third)
    until("the spare with space has slices", lambda: shares()[roomy[0]])
    settle()
    remove(*second)
    until("the full spare has joined", lambda: "spare" not in status())
    settle()
    assert shares()[full] == 0, shares()
    print("a full spare joined last, and got no slices")

    remove(*roomy)
    until("the missing copies are a problem", lambda: f"dfsctl node drain {full}" in status())
    add()
    cluster.run("node", "drain", full, "--timeout", "2m")
    settle()
    assert "too few materializers" not in status(), status()
    print("a drain of the full materializer brought the missing copies")


def main():
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("dfsctl", nargs="?", default=str(OWN))
    arguments.add_argument("--megabytes", type=int, default=400)
    arguments = arguments.parse_args()
    with tempfile.TemporaryDirectory(prefix="full-disks-") as work, Disks(work, arguments.megabytes) as disks:
        with Cluster(arguments.dfsctl, work, units=0) as cluster:
            for _ in range(UNITS):
                cluster.add_unit(directory=disks.add() / "data")
            check(cluster, disks.mounted)
        east, west = (tempfile.mkdtemp(dir=work) for _ in range(2))
        with Cluster(arguments.dfsctl, east, 1, (1, 1), file_copies=1) as source:
            with Cluster(arguments.dfsctl, west, 0, (1, 1), file_copies=1) as mirror:
                check_mirror(source, mirror, disks)
        with Cluster(arguments.dfsctl, tempfile.mkdtemp(dir=work), 1, (1, 1), file_copies=1) as cluster:
            check_materializers(cluster, disks)


if __name__ == "__main__":
    main()

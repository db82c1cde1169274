#!/usr/bin/env python3
"""Flips random bits in the log files of three nodes, one at a time: `dfsctl log verify` must find each and name its place.

    bench/acceptance/log-bits.py [DFSCTL] [--bits 100] [--files 2000] [--seed 1] [--encrypted]

Starts three nodes with all roles, stores small files, and restarts one node, so that its log has a closed segment too.
Each bit lies anywhere in what the log units had written by then: headers, marks, unused bytes, frames and stamps. The
command must end with exit code 8, and name only this node and file, with a range of offsets that has the bit. After that
the bit is flipped back, and the next run must end with 0.
"""
import argparse
import collections
import json
import os
import pathlib
import random
import struct
import tempfile
import time

from cluster import DFSCTL, PATIENCE
from three_nodes import ThreeNodes

# See log-units/FORMAT.md.
FIRST_BATCH = 8192
HEADER = 64
MARK = range(2048, 2048 + HEADER)


def written_bytes(path):
    """The offset after the last batch with entries. A mark behind it is not synced yet, and no part of the stream."""
    with path.open("rb") as file:
        if file.read(8) != b"dfs-segm":
            return 0
        offset = end = FIRST_BATCH
        while True:
            file.seek(offset)
            head = file.read(HEADER)
            if len(head) < HEADER or head[:4] != b"dfsB":
                return end
            body = struct.unpack_from("<I", head, 36)[0]
            offset += -(-(HEADER + body) // HEADER) * HEADER
            if body:
                end = offset


def read(path, offset, length=1):
    with path.open("rb") as file:
        return os.pread(file.fileno(), length, offset)


def flip(path, offset, bit):
    byte = read(path, offset)[0] ^ 1 << bit
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), bytes([byte]), offset)
        os.fsync(file.fileno())


def verify(cluster):
    """The exit code and the answer."""
    done = cluster.call("log", "verify", "-o", "json")
    assert done.stdout, done.stderr.decode()
    return done.returncode, json.loads(done.stdout)


def wait_until_whole(cluster):
    """A unit needs a moment to fetch the frames that it has found damaged."""
    deadline = time.monotonic() + PATIENCE
    while True:
        code, answer = verify(cluster)
        if code == 0:
            return answer
        assert time.monotonic() < deadline, f"the log is not whole: {answer['findings']}"
        time.sleep(0.3)


def fill(cluster, name, files, chance):
    local = cluster.work / name
    local.mkdir()
    for number in range(files):
        (local / str(number)).write_bytes(chance.randbytes(chance.randrange(2000)))
    cluster.run("put", "-q", local, f"/{name}")


def check_bit(cluster, path, offset, bit):
    """Returns what the unit has said about the place, or None if the unit has overwritten the bit meanwhile."""
    flip(path, offset, bit)
    mark = read(path, MARK.start, HEADER)
    code, answer = verify(cluster)
    if offset in MARK and read(path, MARK.start, HEADER) != mark:
        return None
    found = [finding for finding in answer["findings"] if finding["problem"] in ("damaged", "known")]
    place = f"bit {bit} at {offset} of {path}"
    assert found, f"{place} was not found: {answer}"
    for finding in found:
        assert finding["file"] == str(path) and finding["node_id"], f"{place} was taken for {finding}"
        assert 0 <= offset - finding["offset"] < finding["length"], f"{place} was taken for {finding}"
    # A place that an earlier bit has hit is known, and is no reason for an exit code.
    assert code == 8 or all(finding["problem"] == "known" for finding in found), f"{place}: exit code {code}"
    others = [finding for finding in answer["findings"] if finding["problem"] not in ("damaged", "known", "missing")]
    assert not others, f"{place} has also caused {others}"
    flip(path, offset, bit)
    return found[0]["why"] + (", with its lane and LSNs" if found[0]["first_lsn"] else "")


def check(cluster, arguments):
    chance = random.Random(arguments.seed)
    fill(cluster, "before", arguments.files // 2, chance)
    cluster.nodes[0].stop()
    cluster.nodes[0].start()
    cluster.wait_until_healthy()
    fill(cluster, "after", arguments.files // 2, chance)
    cluster.run("log", "prove", cluster.json("log", "usage")["lsn"])
    whole = wait_until_whole(cluster)
    assert not whole["findings"] and whole["signed_records"] and whole["units"] == 3, whole

    paths = sorted(cluster.work.glob("node-*/unit-*/log/stream/*.segment"))
    sizes = [written_bytes(path) for path in paths]
    reasons = collections.Counter()
    while reasons.total() < arguments.bits:
        [(path, size)] = chance.choices(list(zip(paths, sizes)), sizes)
        # Every fifth bit is in the front of a file, which is too small to be hit by chance.
        offset = chance.randrange(FIRST_BATCH if reasons.total() % 5 == 4 else size)
        if reason := check_bit(cluster, path, offset, chance.randrange(8)):
            reasons[reason] += 1
        assert not wait_until_whole(cluster)["findings"]
    cluster.wait_until_healthy()
    print(f"{reasons.total()} bits in {sum(sizes) / 1e6:.1f} MB of log with {whole['records']} records: each found at its place")
    for reason, count in reasons.most_common():
        print(f"{count:6}  {reason}")


def main():
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("dfsctl", nargs="?", default=DFSCTL)
    arguments.add_argument("--bits", type=int, default=100)
    arguments.add_argument("--files", type=int, default=2000)
    arguments.add_argument("--seed", type=int, default=1)
    arguments.add_argument("--encrypted", action="store_true", help="encrypt the log at rest")
    arguments = arguments.parse_args()
    with tempfile.TemporaryDirectory(prefix="log-bits-") as work:
        with ThreeNodes(arguments.dfsctl, pathlib.Path(work) / "cluster", encrypted=arguments.encrypted) as cluster:
            cluster.connect()
            check(cluster, arguments)


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Stops as many log units as the redundancy allows, then wipes their disks, while clients read and write.

    bench/acceptance/lost-units.py [DFSCTL] [--megabytes 120] [--only rs-6-3]... [--seed 1]     (DFSCTL: target/release/dfsctl)

Three copies and rs-6-3 on twelve units, and rs-10-4 on eighteen, each unit a process. For each policy, the bytes on the
disks are compared with those of the files. Then as many units of a file as the
policy allows are stopped, and started again with empty disks. The cluster must become healthy by itself: it removes the
old units ten minutes later. Readers compare every file that they get with what was
stored, and a writer must never fail. Prints how long the repair took, and what the emptied units hold then.
"""
import argparse
import pathlib
import random
import tempfile
import threading
import time

from cluster import PATIENCE, Cluster, Reader

OWN = pathlib.Path(__file__).resolve().parents[2] / "target/release/dfsctl"
# Name, units of the cluster, units that may be lost, bytes on disk for each byte of a file.
POLICIES = {"replicated-3": (12, 2, 3.0), "rs-6-3": (12, 3, 1.5), "rs-10-4": (18, 4, 1.4)}
READERS = 2
TOLERANCE = 0.02


class Writer(threading.Thread):
    """Stores a new file five times a second until it is stopped."""

    def __init__(self, cluster, directory, content):
        super().__init__(daemon=True)
        self.cluster, self.directory, self.content = cluster, directory, content
        self.over, self.stored, self.failed = threading.Event(), [], []

    def run(self):
        number = 0
        while not self.over.wait(0.2):
            path = f"{self.directory}/new-{number}"
            put = self.cluster.call("put", "-q", "-", path, input=self.content)
            number += 1
            if put.returncode:
                self.failed.append(f"{path}: {put.stderr.decode()}")
            else:
                self.stored.append((path, self.content))


def stored_bytes(cluster, addresses=None):
    """The bytes of files on the disks of these units, or of all, as the units say."""
    units = [unit for unit in cluster.json("df")["items"] if unit["unit"] != "all"]
    return sum(unit["extent_bytes"] for unit in units if not addresses or unit["address"] in addresses)


def check(cluster, policy, lost, expected, arguments):
    chance = random.Random(arguments.seed)
    directory, local = f"/{policy}", cluster.work / "local"
    cluster.run("mkdir", directory)
    cluster.run("ec", "set", directory, policy)
    local.mkdir()
    left = arguments.megabytes * 1_000_000
    while left > 0:
        size = min(left, chance.randrange(1_000_000, 20_000_000))
        (local / str(left)).write_bytes(chance.randbytes(size))
        left -= size
    before = stored_bytes(cluster)
    cluster.run("put", "-q", local, f"{directory}/files")
    stored = [(f"{directory}/files/{path.name}", path.read_bytes()) for path in local.iterdir()]
    logical = sum(len(content) for _, content in stored)
    ratio = (stored_bytes(cluster) - before) / logical
    assert abs(ratio / expected - 1) < TOLERANCE, f"{policy}: {ratio:.3f} bytes on disk for each byte, not {expected}"

    readers = [Reader(cluster, stored, arguments.seed + number) for number in range(READERS)]
    writer = Writer(cluster, directory, chance.randbytes(100_000))
    for thread in [*readers, writer]:
        thread.start()
    places = cluster.json("block", "locate", stored[0][0])["items"]
    group = {place["address"] for place in places}
    chosen = [unit for unit in cluster.units if unit.address in group][:lost]
    assert len(chosen) == lost, f"{stored[0][0]} lies on {group}"
    for unit in chosen:
        unit.stop()
    time.sleep(5)  # clients go on without them
    for unit in chosen:
        unit.wipe()
        unit.start()
    took = cluster.wait_until_healthy(10 * PATIENCE)
    copied = stored_bytes(cluster, {unit.address for unit in chosen})
    for thread in [*readers, writer]:
        thread.over.set()
    for thread in [*readers, writer]:
        thread.join(PATIENCE)
    wrong = [line for reader in readers for line in reader.wrong] + writer.failed
    assert not wrong, "\n".join(wrong)
    for path, content in stored + writer.stored:
        assert cluster.call("cat", path).stdout == content, f"{path} has changed"
    print(
        f"{policy} on {len(cluster.units)} units: {ratio:.3f} bytes on disk for each byte of {logical / 1e6:.0f} MB; {lost} "
        f"units lost everything; healthy again after {took:.0f} s; {sum(reader.reads for reader in readers)} reads and "
        f"{len(writer.stored)} puts meanwhile, none failed; the new disks hold {copied / 1e6:.0f} MB",
        flush=True,
    )


def main():
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("dfsctl", nargs="?", default=str(OWN))
    arguments.add_argument("--megabytes", type=int, default=120)
    arguments.add_argument("--only", action="append", choices=POLICIES)
    arguments.add_argument("--seed", type=int, default=1)
    arguments = arguments.parse_args()
    for policy in arguments.only or POLICIES:
        units, lost, expected = POLICIES[policy]
        copies = (lost + 1, lost + 1)  # the log must survive as many losses as the files
        with tempfile.TemporaryDirectory(prefix="lost-units-") as work, Cluster(arguments.dfsctl, work, units, copies) as cluster:
            cluster.connect()
            check(cluster, policy, lost, expected, arguments)


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Stores N files in extents, measures, stores more until there are four times as many, and measures again.

    bench/acceptance/many-files.py [DFSCTL] [--files 250000] [--dir DIR]     (DFSCTL: target/release/dfsctl)

Each role is a process, and there are two log units. Each file is stored once, except for the last thousand of each round:
these have two copies, so they lie in a group of their own. With `inline_bytes` at 1, files of 2,000 bytes do not go into
the log. Each takes 4 KiB on the disk of a unit, which is the least that an extent takes, so a million files need 8 GB
with the log and the store of the materializer.

Prints for both sizes the memory of the roles, and the seconds and CPU seconds that these take:
- the units start again, and the primary compares their complete reports with the block map
- `find --stored-in` finds the thousand files of the small group, and `block locate` the units of a file
- `status` says which files are in danger
- `scrub` reads everything
The factor is the second figure divided by the first. The work is four times as much. On a busy machine, only the CPU
seconds can be compared.
"""
import argparse
import os
import pathlib
import resource
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

from cluster import PATIENCE, Cluster

OWN = pathlib.Path(__file__).resolve().parents[2] / "target/release/dfsctl"
FILE_BYTES = 2000
# One put stores a local tree of this many directories with this many files each.
DIRECTORIES, FILES = 50, 100
FILES_PER_PUT = DIRECTORIES * FILES
PUTS_AT_ONCE = 4
GROWTH = 4
REPORT_PATIENCE = 600
# The primary logs with this level when it has compared the report of a unit.
LOG = "info,dfs_materializer::machinery::inventory=debug"
COMPARED = "a unit holds all that it should"


class Figures(dict):
    """What was measured, by name."""

    def __init__(self, cluster):
        super().__init__()
        self.cluster = cluster

    def time(self, name, work):
        """Measures the seconds that something takes, and the CPU seconds of the cluster and of the command."""
        begun, cpu_before = time.monotonic(), cpu_seconds(self.cluster)
        found = work()
        self[f"{name}, s"] = time.monotonic() - begun
        self[f"{name}, CPU s"] = cpu_seconds(self.cluster) - cpu_before
        return found


def cpu_seconds(cluster):
    """The CPU time of all processes so far, those that have ended included."""
    ended = resource.getrusage(resource.RUSAGE_CHILDREN)
    running = [process.child.pid for process in cluster.others + cluster.units if process.child]
    stats = [pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")")[-1].split() for pid in running]
    ticks = sum(int(stat[11]) + int(stat[12]) for stat in stats)
    return ended.ru_utime + ended.ru_stime + ticks / os.sysconf("SC_CLK_TCK")


def make_tree(at, directories):
    for directory in range(directories):
        (at / str(directory)).mkdir(parents=True)
        for number in range(FILES):
            (at / str(directory) / str(number)).write_bytes(f"{directory} {number} ".encode().ljust(FILE_BYTES, b"."))


def store(cluster, first, last):
    """Puts the trees with these numbers, and ten directories into a group of their own."""
    with ThreadPoolExecutor(PUTS_AT_ONCE) as pool:
        put = ["put", "-q", "--timeout", "10m", cluster.work / "tree"]  # the machine may be busy
        puts = [pool.submit(cluster.run, *put, f"/once/{number}") for number in range(first, last)]
        for put in puts:
            put.result()
    cluster.run("put", "-q", cluster.work / "small", f"/twice/{first}")


def memory(process):
    """The memory that a process has now, in MiB."""
    status = pathlib.Path(f"/proc/{process.child.pid}/status").read_text()
    return int(status.split("VmRSS:")[1].split()[0]) / 1024


def compared(cluster):
    """How many reports the primary has compared so far."""
    return cluster.materializers[0].log.read_text(errors="replace").count(COMPARED)


def report_again(cluster):
    """Starts the units again. Returns when both have reported everything."""
    for unit in cluster.units:
        unit.stop()
    before = compared(cluster)
    for unit in cluster.units:
        unit.start()
    deadline = time.monotonic() + REPORT_PATIENCE
    while compared(cluster) < before + len(cluster.units):
        assert time.monotonic() < deadline, "the units have not reported everything"
        time.sleep(0.05)


def small_groups(cluster):
    """The groups with two copies. A new one begins when units start again."""
    groups = cluster.json("status")["materializers"][0]["status"]["groups"]
    found = [group["group"] for group in groups if len(group["units"]) == 2]
    return ",".join(map(str, found))


def measure(cluster, small_files):
    figures, materializer = Figures(cluster), cluster.materializers[0]
    figures["extents on the units"] = sum(extents for _, extents in cluster.figures("dfs_unit_extents"))
    figures.time("restart and complete reports", lambda: report_again(cluster))
    figures["memory of the materializer, MiB"] = memory(materializer)
    figures["memory of the units, MiB"] = sum(map(memory, cluster.units))
    groups = small_groups(cluster)
    found = figures.time("find --stored-in", lambda: cluster.run("find", "/", "--stored-in", groups))
    assert len(found.splitlines()) == small_files, found[:200]
    figures.time("block locate", lambda: cluster.run("block", "locate", "/once/0/7/7"))
    figures.time("status -o wide", lambda: cluster.run("status", "-o", "wide"))
    figures.time("scrub --wait", lambda: cluster.run("scrub", "--wait"))
    return figures


def main():
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("dfsctl", nargs="?", default=str(OWN))
    arguments.add_argument("--files", type=int, default=250_000, help="the first size; a multiple of 5000")
    arguments.add_argument("--dir", "--directory", help="the disk that stores everything while the script runs")
    arguments = arguments.parse_args()
    trees = arguments.files // FILES_PER_PUT
    with (
        tempfile.TemporaryDirectory(prefix="many-files-", dir=arguments.dir) as work,
        Cluster(arguments.dfsctl, work, 0, (1, 1), file_copies=1) as cluster,
    ):
        cluster.environment["DFSCTL_LOG"] = LOG
        cluster.materializers[0].stop()
        cluster.materializers[0].start()
        for _ in range(2):
            cluster.add_unit("scrub.mib_per_s = 65536\n")
        cluster.connect()
        cluster.run("config", "set", "inline_bytes", "1")
        cluster.run("mkdir", "/once", "/twice")
        cluster.run("ec", "set", "/twice", "replicated-2")
        make_tree(cluster.work / "tree", DIRECTORIES)
        make_tree(cluster.work / "small", 10)
        rounds = []
        for number, (first, last) in enumerate([(0, trees), (trees, GROWTH * trees)], 1):
            begun = time.monotonic()
            store(cluster, first, last)
            print(f"{(last - first) * FILES_PER_PUT} files were stored in {time.monotonic() - begun:.0f} s", flush=True)
            rounds.append(measure(cluster, number * 10 * FILES))
    print(f"{'files':40}{trees * FILES_PER_PUT:12}{GROWTH * trees * FILES_PER_PUT:12}{'factor':>8}")
    for name, figure in rounds[0].items():
        after = rounds[1][name]
        print(f"{name:40}{figure:12.2f}{after:12.2f}{after / max(figure, 0.01):8.1f}")


if __name__ == "__main__":
    main()

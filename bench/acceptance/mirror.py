#!/usr/bin/env python3
"""Lets a mirror follow a source under load, disturbs both, destroys the source, and promotes the mirror.

    bench/acceptance/mirror.py [DFSCTL] [--cut-seconds 600] [--kills 50]     (DFSCTL: target/release/dfsctl)

It needs the example `user-load` (cargo build --release -p dfs-load --example user-load), or its directory in EXAMPLES.

1. The source makes files as fast as it can. All later steps have half of this rate, and a client that stores and deletes
   files with extents.
2. It measures the source without a mirror, and with one. The mirror must have the same digests at `--samples` moments.
3. Random processes of both clusters are killed. The mirror must never go back, and must show only states of the source.
4. The source is killed under load, and its directories are emptied. Every file of the mirror is read, and it is promoted.
   The recovery point is the time between its last change and the end of the source.
5. A second source is reached through relays, which cut the link to its mirror. Afterwards the mirror must catch up. The
   relays slow the source down, so its rate is measured again.

The source and all clients get one half of the cores, and the mirror the other. Otherwise the rate of the source alone would
include the CPU that the mirror needs later. Both share the disk.
"""
import argparse
import contextlib
import json
import os
import pathlib
import random
import signal
import statistics
import tempfile
import time

from cluster import DFSCTL, Client, Cluster, digest, until
from link import Link
from three_nodes import Load, Node
from trees import checksum

NAME = "west"
IN_FLIGHT = 128
# The directory of the client with extents. It stays small, so both clusters can list it often.
CHANGING = "/changing"
# The longest time for the first copy, or for catching up.
CATCH_UP_SECONDS = 3600
CORES = sorted(os.sched_getaffinity(0))
SOURCE_CORES, MIRROR_CORES = CORES[::2], CORES[1::2]


def cluster_in(arguments, work, name, **options):
    (work / name).mkdir()
    return Cluster(arguments.dfsctl, work / name, 3, materializers=arguments.replicas, **options)


def processes(cluster):
    return cluster.others + cluster.units


def start_load(source, amount):
    directory = f"/load-{len(source.loads)}"
    source.run("mkdir", directory)
    return Load(source, "creates", directory, IN_FLIGHT, amount, at=source.sequencer).begin()


def last_lsn(source):
    return source.json("stat", "/", "--timeout", "2m")["lsn"]


def state(mirror):
    """Returns the report of the mirror, or None while it has no state."""
    items = json.loads(mirror.call("repl", "list", "-o", "json").stdout or "{}").get("items")
    return items[0] if items and items[0]["mirrored_lsn"] else None


def catch_up(source, mirror):
    """Waits until the mirror has what the source has now. Returns the seconds."""
    begun, lsn = time.monotonic(), last_lsn(source)
    until(f"the mirror has LSN {lsn}", lambda: (it := state(mirror)) and it["mirrored_lsn"] >= lsn, CATCH_UP_SECONDS)
    return time.monotonic() - begun


def compare(mirror, samples):
    """Returns the number of LSNs at which the digests were compared. The command fails if they differ."""
    verified = mirror.json("repl", "verify", NAME, "--only", "digests", "--samples", samples, "--timeout", "10m")
    return len(verified["equal_lsns"])


def measure(source, rate, title, meanwhile):
    """Prints what the load costs the source while `meanwhile` runs, and returns its result."""
    cpu = sum(map(Node.cpu_seconds, processes(source)))
    load = start_load(source, rate)
    result = meanwhile()
    figures = load.end()
    assert figures["errors"] == 0, figures["first_error"]
    cpu_us = (sum(map(Node.cpu_seconds, processes(source))) - cpu) / figures["operations"] * 1e6
    print(
        f"the source {title}: {figures['operations'] / figures['seconds']:,.0f} files/s, {cpu_us:.0f} µs of CPU for each, "
        f"p50 {figures['p50_us'] / 1000:.1f} ms, p99 {figures['p99_us'] / 1000:.1f} ms"
    )
    return result


def watch(mirror, seconds):
    reports, end = [], time.monotonic() + seconds
    while time.monotonic() < end:
        time.sleep(0.5)
        reports.append(until("the mirror answers", lambda: state(mirror)))
    return reports


def follow(arguments, source, mirror, rate):
    measure(source, rate, "without a mirror", lambda: time.sleep(arguments.seconds))
    mirror.run("repl", "create", "mirror", NAME, "--peer", source.sequencer)
    print(f"the first copy took {catch_up(source, mirror):.1f} s")
    reports = measure(source, rate, "with a mirror", lambda: watch(mirror, arguments.seconds))
    for unit, lags in ("ms", [it["lag_us"] / 1000 for it in reports]), ("records", [it["lag_records"] for it in reports]):
        print(f"lag: median {statistics.median(lags):,.0f} {unit}, at most {max(lags):,.0f}")
    load, compared = start_load(source, rate), 0
    while compared < arguments.samples:  # two samples may have the same LSN
        compared += compare(mirror, arguments.samples - compared)
    load.end()
    print(f"the digests are equal at {compared} LSNs")


def cut(arguments, source, mirror, rate):
    mirror.run("repl", "create", "mirror", NAME, "--peer", source.sequencer)
    catch_up(source, mirror)
    load = start_load(source, rate)
    with source.link.cut_for(mirror.materializers):
        lsn = last_lsn(source)
        time.sleep(arguments.cut_seconds)
        assert state(mirror)["mirrored_lsn"] <= lsn, "records have passed the cut"
    records, seconds = last_lsn(source) - lsn, catch_up(source, mirror)
    figures = load.end()
    assert figures["errors"] == 0, figures["first_error"]
    compare(mirror, 1)
    print(f"after a cut of {arguments.cut_seconds} s, the mirror caught up with {records:,} records in {seconds:.1f} s")


def kill(arguments, source, mirror, rate):
    chance, seen = random.Random(arguments.seed), 0
    for _ in range(arguments.kills):
        load = start_load(source, rate)
        time.sleep(chance.uniform(0.2, 3))
        victim = chance.choice(processes(source) + processes(mirror))
        victim.stop(signal.SIGKILL)
        time.sleep(chance.uniform(0, 1))
        victim.start()
        lsn = until("the mirror serves", lambda: state(mirror), CATCH_UP_SECONDS)["mirrored_lsn"]
        assert lsn >= seen, f"the mirror went back from LSN {seen} to {lsn} after {victim.name} was killed"
        at = (f"{CHANGING}@{lsn}", "--timeout", "10m")
        assert checksum(mirror, *at) == checksum(source, *at), f"another tree at LSN {lsn} after {victim.name} was killed"
        load.end()
        catch_up(source, mirror)
        compare(mirror, 1)
        seen = lsn
    print(f"after each of {arguments.kills} kills, the mirror had a state of the source, and caught up")


def destroy(source, mirror, rate, kept):
    load = start_load(source, rate)
    time.sleep(3)
    acknowledged, ended = last_lsn(source), time.time()
    for process in processes(source):
        process.child.kill()
    load.child.kill()
    for process in processes(source):
        process.stop(signal.SIGKILL)
        process.wipe()
    contents = mirror.json("repl", "verify", NAME, "--only", "contents")["contents"]
    print(f"without the source, {contents['files']:,} files with {contents['bytes']:,} bytes were read")
    begun = time.monotonic()
    promoted = mirror.json("repl", "promote", NAME, "-y", "--timeout", "10m")
    mirror.run("mkdir", "/promoted")
    seconds = time.monotonic() - begun
    print(
        f"recovery point: {max(0, ended * 1000 - promoted['log_time_us'] / 1000):,.0f} ms, and at least "
        f"{max(0, acknowledged - promoted['mirrored_lsn']):,} records; recovery time: {seconds:.1f} s until the first change"
    )
    for path, expected in kept.items():
        assert digest(mirror.run_bytes("cat", path)) == expected, f"{path} has other bytes"
    mirror.wait_until_healthy()
    mirror.run("fsck")


@contextlib.contextmanager
def pair(arguments, link=None):
    """Returns a source, an empty cluster, half of the rate of the source, and its running client."""
    with (
        tempfile.TemporaryDirectory(prefix="mirror-", dir=arguments.dir) as work,
        cluster_in(arguments, pathlib.Path(work), "east", link=link) as source,
        cluster_in(arguments, pathlib.Path(work), "west", cores=MIRROR_CORES) as mirror,
    ):
        source.connect()
        mirror.connect()
        kept = source.store_files("/kept", 50, 300_000, arguments.seed)
        alone = start_load(source, arguments.files).end()
        most = alone["operations"] / alone["seconds"]
        print(f"the source alone makes {most:,.0f} files/s{' behind relays' if link else ''}")
        source.run("mkdir", CHANGING)
        client = Client(source, CHANGING, kept, arguments.seed)
        client.start()
        yield source, mirror, f"{most / 2:.0f}/s", client


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("dfsctl", nargs="?", default=DFSCTL)
    parser.add_argument("--files", type=int, default=100_000, help="the files with which the rate alone is measured")
    parser.add_argument("--seconds", type=float, default=30, help="the time of each measurement")
    parser.add_argument("--samples", type=int, default=1000)
    parser.add_argument("--cut-seconds", type=int, default=600)
    parser.add_argument("--kills", type=int, default=50)
    parser.add_argument("--replicas", type=int, default=1, help="the number of materializers of each cluster")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--dir", help="the disk that stores everything while the script runs")
    arguments = parser.parse_args()
    os.sched_setaffinity(0, SOURCE_CORES)
    with pair(arguments) as (source, mirror, rate, client):
        follow(arguments, source, mirror, rate)
        assert not client.failed, "\n".join(client.failed)
        kill(arguments, source, mirror, rate)
        client.over.set()
        client.join()
        destroy(source, mirror, rate, client.kept)
    with Link() as link, pair(arguments, link) as (source, mirror, rate, client):
        cut(arguments, source, mirror, rate)
        client.over.set()
        client.join()
        assert not client.failed, "\n".join(client.failed)


if __name__ == "__main__":
    main()

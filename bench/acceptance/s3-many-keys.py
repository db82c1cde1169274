#!/usr/bin/env python3
"""Fills a bucket with ten million empty objects through a gateway, and lists it after each tenth.

Fails if a first page takes 50 ms, if a key of a full listing takes over twice as long at the end as after the first tenth, or if
the memory of the gateway grows with the keys. Needs the example `s3-load` of dfs-load (or EXAMPLES=directory).
"""
import argparse
import concurrent.futures
import statistics
import sys
import tempfile
import time

from cluster import DFSCTL, Cluster
from s3_gateways import Gateway
from three_nodes import ThreeNodes

FIRST_PAGE_MS = 50
# The allocator keeps some memory that earlier requests have used.
GROWTH_MIB = 64


class OneProcess(Cluster):
    """The system of `dfsctl dev up`, which needs much less CPU for each key than three nodes."""

    def __init__(self, dfsctl, work):
        self.prepare(dfsctl, work)
        self.work.mkdir()

    def connect(self):
        self.run("dev", "up", "--dir", self.work / "data", "--port", 0)

    def stop(self):
        super().stop()
        self.call("dev", "down", "--dir", self.work / "data")


def page_ms(client, query):
    """The median and the longest time of some pages."""
    times = []
    for _ in range(9):
        begun = time.monotonic()
        client.ok("GET", f"/many?{query}")
        times.append((time.monotonic() - begun) * 1e3)
    return statistics.median(times), max(times)


def watched(gateway, *words, **flags):
    """Runs a load. Returns its figures, and the most memory that the gateway has had meanwhile."""
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        running, most = pool.submit(gateway.client().load, "many", *words, **flags), gateway.memory_mib()
        while not concurrent.futures.wait([running], 0.2).done:
            most = max(most, gateway.memory_mib())
        return running.result(), max(most, gateway.memory_mib())


def look(gateway, keys, per_directory, is_listed):
    """Returns the slowest median of a page in ms, and after a full listing its µs per key and the MiB of the gateway."""
    middle = f"{keys // 2 // per_directory:09}%2F" if per_directory else f"{keys // 2:09}"
    queries = {"first": "list-type=2", "middle": f"list-type=2&start-after={middle}", "delimited": "delimiter=%2F&list-type=2"}
    pages = {name: page_ms(gateway.client(), query) for name, query in queries.items()}
    print("  pages: " + ", ".join(f"{name} {median:.1f} ms (at most {most:.1f})" for name, (median, most) in pages.items()))
    slowest = max(median for median, _ in pages.values())
    if not is_listed:
        return slowest, None, None
    listed, memory = watched(gateway, "list")
    assert listed["operations"] == keys, f"{listed['operations']} of {keys} keys are listed"
    print(
        f"  all keys in {listed['seconds']:.1f} s, {listed['per_second']:,.0f} per second; "
        f"slowest page {listed['slowest_page_ms']:.0f} ms; gateway {memory:.0f} MiB"
    )
    return slowest, 1e6 / listed["per_second"], memory


def check(cluster, options):
    cluster.connect()
    gateway, looks, stored = Gateway(cluster), [], 0
    gateway.client().ok("PUT", "/many")
    for step in range(1, options.steps + 1):
        keys = options.keys * step // options.steps
        flags = {"connections": options.connections, "per_directory": options.per_directory}
        put, memory = watched(gateway, "put", first=stored, keys=keys - stored, **flags)
        print(f"{keys:,} keys: {put['per_second']:,.0f} puts per second; gateway {memory:.0f} MiB", flush=True)
        looks.append(look(gateway, keys, options.per_directory, is_listed=step in (1, options.steps)))
        stored = keys
    (_, first_us, first_mib), (_, last_us, last_mib) = looks[0], looks[-1]
    aims = {
        f"each first page takes under {FIRST_PAGE_MS} ms": max(it[0] for it in looks) < FIRST_PAGE_MS,
        "a full listing is in proportion": last_us <= 2 * first_us,
        "the memory of the gateway is flat": last_mib <= first_mib + GROWTH_MIB,
    }
    for aim, is_met in aims.items():
        print("ok    " if is_met else "MISSED", aim)
    return all(aims.values())


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--dfsctl", default=DFSCTL)
    parser.add_argument("--keys", type=int, default=10_000_000)
    parser.add_argument("--per-directory", type=int, default=10_000, help="the keys in each directory; 0: all are in one")
    parser.add_argument("--steps", type=int, default=10, help="the first and the last one end with a full listing")
    parser.add_argument("--connections", type=int, default=64)
    parser.add_argument("--one-process", action="store_true", help="uses `dev up` instead of three nodes")
    parser.add_argument("--dir", default=".", help="where the cluster keeps its data")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="many-keys-", dir=options.dir) as work:
        with (OneProcess if options.one_process else ThreeNodes)(options.dfsctl, f"{work}/dfs") as cluster:
            is_met = check(cluster, options)
    sys.exit(0 if is_met else 1)


if __name__ == "__main__":
    main()

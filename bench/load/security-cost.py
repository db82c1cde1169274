#!/usr/bin/env python3
"""Measures the cost of security: two clusters of three nodes run side by side, and receive the same load in turns.

usage: bench/load/security-cost.py [DFSCTL] [--only PART]... [--dir DIR] [--rounds N] [--limit RATIO]

Needs `cargo build --release -p dfs-load --example user-load` (or EXAMPLES=directory). One cluster requires TLS and
credentials and encrypts its disks; its client is an ordinary user with an access key, so permissions and capabilities
are checked. The other cluster has none of this.

  creates, stats  The ratio of CPU per operation, of the client and the nodes together, with its 95 % interval. Rounds
                  are added until it is clear, as in compare.py. The whole interval must be within the limit.
  large           GB of files in one copy for each second of CPU. The client and the nodes usually have their own
                  machines, so each side must reach 1 GB. The figure for both together is printed, too.
  connects        The time from a new connection to its first answer.

The default directory lies in memory, for the reason that compare.py gives. Measure large files with a --dir on a disk,
because memory has no direct I/O. Exit code 1: a promise is not shown.
"""
import argparse
import contextlib
import pathlib
import statistics
import sys
import tempfile
import time

from compare import ROUNDS_MIN, Ratio

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "acceptance"))
from cluster import DFSCTL  # noqa: E402
from three_nodes import Load, ThreeNodes  # noqa: E402

PARTS = ["creates", "stats", "large", "connects"]
# The operations in flight, and those of one round.
AMOUNTS = {
    "creates": (64, 10_000), "stats": (64, 40_000), "connects": (1, 100),
    "puts:32": (2, 16), "gets:32": (2, 64), "puts:256": (2, 4), "gets:256": (2, 8),
}
SMALL_ROUNDS_MIN = 8
# All members find a new leader within this time.
SETTLE_SECONDS = 0.5
# The second is the large file of `bench quick`. In the first, the record of each file is a notable part of the cost.
LARGE_MIB = [32, 256]
GB_PER_CPU_SECOND_MIN = 1
CPU = "cpu_us_per_operation"


def place_leader(cluster):
    """Puts the leading sequencer on another node than the primary. Elections leave that to chance, and it changes the
    number of messages by more than security costs."""
    if is_leader_with_primary(cluster):
        cluster.run("node", "transfer-leader")
        time.sleep(SETTLE_SECONDS)
        cluster.wait_until_healthy()
    assert not is_leader_with_primary(cluster), "the primary has followed the leading sequencer"


def is_leader_with_primary(cluster):
    status = cluster.json("status")
    primary = next(one for one in status["materializers"] if one["status"] and one["status"]["role"] == "primary")
    on_its_node = next(voter for voter in status["sequencer"]["voters"] if voter["address"] == primary["address"])
    return on_its_node["leads"]


@contextlib.contextmanager
def side_by_side(options):
    """Starts a cluster without security and one with it. Returns both as their client sees them."""
    with tempfile.TemporaryDirectory(prefix="security-cost-", dir=options.dir) as directory:
        work, more = pathlib.Path(directory), "cluster.file_copies = 1\n"
        with (
            ThreeNodes(options.dfsctl, work / "without", more=more) as without,
            ThreeNodes(options.dfsctl, work / "with", encrypted=True, more=more) as secured,
        ):
            without.connect()
            without.run("mkdir", "-p", "/home/alice")
            secured.connect()
            secured.secure()
            secured.add_user("alice")
            place_leader(without)
            place_leader(secured)
            yield [without, secured.with_new_key("alice")]


def measure(cluster, workload, directory):
    """The figures of one round on one cluster."""
    load = Load(cluster, workload, f"/home/alice/{directory}", *AMOUNTS[workload])
    before = sum(node.cpu_seconds() for node in cluster.nodes)
    seen = load.begin().end()
    nodes = sum(node.cpu_seconds() for node in cluster.nodes) - before
    assert not seen["errors"], f"{workload}: {seen['errors']:.0f} errors, first {seen['first_error']}"
    count, client = seen["operations"], seen["cpu_seconds"]
    cpu = {"client": client, "nodes": nodes, CPU: client + nodes}
    return {**seen, **{name: seconds * 1e6 / count for name, seconds in cpu.items()}, "per_second": count / seen["seconds"]}


def add_round(rounds, clusters, name, workloads):
    """Adds the figures without and with security. The other cluster is first in every second round."""
    found = [{}, {}]
    for side in (0, 1)[::(-1) ** len(rounds)]:
        for workload in workloads:
            found[side][workload] = measure(clusters[side], workload, f"{name}-{len(rounds)}")
    rounds.append(found)


def medians(rounds, workload, column):
    """Without and with security."""
    return [statistics.median(found[side][workload][column] for found in rounds) for side in (0, 1)]


def small(workloads, options):
    """Each round has new clusters: two clusters of the same kind differ by more than two rounds on one of them."""
    rounds, broken = [], []
    while len(rounds) < max(options.rounds, ROUNDS_MIN):
        with side_by_side(options) as clusters:
            add_round(rounds, clusters, "small", workloads)
        if len(rounds) >= SMALL_ROUNDS_MIN and all(Ratio(rounds, name, CPU).is_clear(options.limit) for name in workloads):
            break
    columns = {"client": "µs of CPU, client", "nodes": "µs of CPU, nodes", CPU: "µs of CPU, together", "per_second": "a second"}
    for workload in workloads:
        print(f"{workload}, {AMOUNTS[workload][0]} in flight, {len(rounds)} rounds")
        for column, title in columns.items():
            without, secured = medians(rounds, workload, column)
            print(f"  {title:32}{without:10,.1f}{secured:10,.1f}   {Ratio(rounds, workload, column)}")
        ratio = Ratio(rounds, workload, CPU)
        if ratio.high > options.limit:
            broken.append(f"{workload}: the ratio {ratio} {'is' if ratio.low > options.limit else 'may be'} above {options.limit}")
    return broken


def large(clusters, mib):
    rounds, broken, workloads = [], [], [f"puts:{mib}", f"gets:{mib}"]
    for _ in range(ROUNDS_MIN):
        add_round(rounds, clusters, "large", workloads)
    for workload in workloads:
        print(f"{workload} MiB, {len(rounds)} rounds; the ratios are those of CPU")
        for column, title in {"client": "client", "nodes": "nodes", CPU: "together"}.items():
            without, secured = ((mib << 20) / 1e3 / us for us in medians(rounds, workload, column))
            print(f"  {'GB per CPU second, ' + title:32}{without:10.2f}{secured:10.2f}   {Ratio(rounds, workload, column)}")
            if column != CPU and secured < GB_PER_CPU_SECOND_MIN:
                broken.append(f"{workload}, {title}: only {secured:.2f} GB per CPU second")
    return broken


def connects(clusters):
    rounds = []
    for _ in range(ROUNDS_MIN):
        add_round(rounds, clusters, "connects", ["connects"])
    print(f"a new connection and its first answer, {len(rounds)} rounds")
    for column, title in {"p50_us": "ms, median", "p99_us": "ms, p99"}.items():
        without, secured = (us / 1e3 for us in medians(rounds, "connects", column))
        print(f"  {title:32}{without:10.2f}{secured:10.2f}   {Ratio(rounds, 'connects', column)}")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("dfsctl", nargs="?", default=DFSCTL)
    parser.add_argument("--only", action="append", choices=PARTS, help="again for more parts")
    parser.add_argument("--dir", "--directory", default="/dev/shm", help="where the data lie during the run")
    parser.add_argument("--rounds", type=int, default=30, help="at most this many of creates and of stats")
    parser.add_argument("--limit", type=float, default=1.05, help="the ratio that is still allowed")
    options = parser.parse_args()
    parts, broken = options.only or PARTS, []
    print(f"{'':34}{'without':>10}{'with':>10}   ratio (95 % interval)", flush=True)
    if workloads := [part for part in parts if part in ("creates", "stats")]:
        broken += small(workloads, options)
    for mib in LARGE_MIB if "large" in parts else []:
        with side_by_side(options) as clusters:
            broken += large(clusters, mib)
    if "connects" in parts:
        with side_by_side(options) as clusters:
            connects(clusters)
    print("\n  ".join(["not shown:", *broken]) if broken else "all promises hold")
    sys.exit(1 if broken else 0)


if __name__ == "__main__":
    main()

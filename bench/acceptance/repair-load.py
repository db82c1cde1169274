#!/usr/bin/env python3
"""Compares the throughput of a client with and without a repair: it must keep 80 %.

    bench/acceptance/repair-load.py [DFSCTL] [--megabytes 1200] [--mib-per-s N] [--seed 1]     (DFSCTL: target/release/dfsctl)

Stores files with three copies on three units, each a process, and replaces one unit by an empty one. Then `job/repair` is
paused and resumed in turn. In each phase the client stores a directory and reads it back, so both kinds of phase see the same
units and the same load of the machine. Prints the median throughputs, their ratios, and the speed of the repair. Takes about
two minutes, and needs about 10 GB in the directory for temporary files.
"""
import argparse
import collections
import pathlib
import random
import shutil
import signal
import statistics
import tempfile
import time

from cluster import PATIENCE, Cluster

OWN = pathlib.Path(__file__).resolve().parents[2] / "target/release/dfsctl"
MIB = 1 << 20
KEPT_SHARE = 0.8
# The client stores and reads this many files of one MiB in each phase.
FILES = 96
ROUNDS_MIN, ROUNDS_MAX = 3, 7
# A unit that has fetched nothing for this many seconds has ended its last request.
STILL = 2

Phase = collections.namedtuple("Phase", "seconds fetched")


def wait(is_so, otherwise):
    begun = time.monotonic()
    while not is_so():
        assert time.monotonic() - begun < PATIENCE, otherwise
        time.sleep(0.1)


def fetched(unit):
    return sum(value for _, value in unit.figures("dfs_unit_fetched_extent_bytes_total"))


def replace_a_unit(cluster):
    """Returns the new unit."""
    lost = cluster.units[0]
    name = cluster.run("node", "get", lost.address, "-o", "name").strip()
    lost.stop(signal.SIGKILL)
    lost.wipe()
    cluster.units.remove(lost)
    new = cluster.add_unit()
    cluster.run("node", "wait", new.address, "--for", "live", "--timeout", "60s")
    wait(lambda: cluster.call("node", "remove", name, "--lost", "--yes").returncode == 0, f"{name} cannot be removed")
    return new


def pause(cluster, new):
    cluster.run("job", "pause", "job/repair")

    def is_still():
        before = fetched(new)
        time.sleep(STILL)
        return fetched(new) == before

    wait(is_still, "the repair goes on although it is paused")


def resume(cluster, new):
    before = fetched(new)
    cluster.run("job", "resume", "job/repair")
    wait(lambda: fetched(new) > before, "the repair does not go on")


def measure(cluster, new, local, directory):
    """Returns the seconds of a put and of a get, each with the bytes that were repaired meanwhile."""
    back, phases = cluster.work / "back", {}
    for command, source, target in [("put", local, directory), ("get", directory, back)]:
        before, begun = fetched(new), time.monotonic()
        cluster.run(command, "-q", source, target)
        phases[command] = Phase(time.monotonic() - begun, fetched(new) - before)
    for path in local.iterdir():
        assert (back / path.name).read_bytes() == path.read_bytes(), f"{directory}/{path.name} has other bytes"
    shutil.rmtree(back)
    return phases


def alternate(cluster, new, local, lost_bytes):
    """Returns the phases without a repair, and those during it."""
    without, during = [], []
    measure(cluster, new, local, "/warm-up")
    for number in range(ROUNDS_MAX):
        quiet = measure(cluster, new, local, f"/without-{number}")
        resume(cluster, new)
        busy = measure(cluster, new, local, f"/during-{number}")
        # A round counts only if the repair has worked during both commands, and has not ended.
        if fetched(new) < lost_bytes and all(phase.fetched for phase in busy.values()):
            assert not any(phase.fetched for phase in quiet.values()), "the repair has worked during its pause"
            without.append(quiet)
            during.append(busy)
        pause(cluster, new)
        if fetched(new) >= lost_bytes:
            break
    assert len(during) >= ROUNDS_MIN, f"the repair has worked in only {len(during)} rounds; raise --megabytes"
    return without, during


def compare(command, without, during):
    """Prints the throughputs, and returns their ratio."""
    speeds = [sorted(FILES / phases[command].seconds for phases in kind) for kind in (without, during)]
    quiet, busy = map(statistics.median, speeds)
    spreads = [f"{kind[0]:.0f} to {kind[-1]:.0f}" for kind in speeds]
    repair = sum(phases[command].fetched for phases in during) / sum(phases[command].seconds for phases in during)
    print(
        f"{command}: {quiet:.0f} MiB/s without a repair ({spreads[0]}), {busy:.0f} MiB/s ({spreads[1]}) during a repair of "
        f"{repair / MIB:.0f} MiB/s: {busy / quiet:.0%} in {len(during)} rounds",
        flush=True,
    )
    return busy / quiet


def check(cluster, arguments):
    chance, local = random.Random(arguments.seed), cluster.work / "local"
    local.mkdir()
    for number in range(FILES):
        (local / str(number)).write_bytes(chance.randbytes(MIB))
    directories = max(1, arguments.megabytes * 1_000_000 // (FILES * MIB))
    for number in range(directories):
        cluster.run("put", "-q", local, f"/old-{number}")
    if arguments.mib_per_s:
        cluster.run("config", "set", "repair_mib_per_s", arguments.mib_per_s)
    cluster.run("job", "pause", "job/repair")
    new = replace_a_unit(cluster)
    without, during = alternate(cluster, new, local, directories * FILES * MIB)
    ratios = {command: compare(command, without, during) for command in ("put", "get")}
    for command, ratio in ratios.items():
        assert ratio >= KEPT_SHARE, f"{command} keeps only {ratio:.1%} of its throughput during a repair"


def main():
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("dfsctl", nargs="?", default=str(OWN))
    arguments.add_argument("--megabytes", type=int, default=1200, help="the size of the files that are repaired")
    arguments.add_argument("--mib-per-s", type=int, help="another value of the setting repair_mib_per_s")
    arguments.add_argument("--seed", type=int, default=1)
    arguments = arguments.parse_args()
    with tempfile.TemporaryDirectory(prefix="repair-load-") as work, Cluster(arguments.dfsctl, work, 3) as cluster:
        cluster.connect()
        check(cluster, arguments)


if __name__ == "__main__":
    main()

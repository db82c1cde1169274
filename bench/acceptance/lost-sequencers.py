#!/usr/bin/env python3
"""Kills all processes of a cluster with three shards under load, deletes its sequencer, and promotes its log.

Each acknowledged directory and rename must still be there, and the state must follow from the log.
"""
import argparse
import itertools
import random
import shutil
import signal
import subprocess
import tempfile
import threading
import time

from cluster import DFSCTL, Cluster, until

TOPS = ["/a", "/m", "/x"]


class Writer(threading.Thread):
    """Makes directories in one shard, and moves some of them to the next one. `places` has the paths that each may have."""

    def __init__(self, cluster, name, shard, pause):
        super().__init__(name=name, daemon=True)
        self.shard, self.pause, self.places = shard, pause, {}
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL, "bufsize": 0}
        self.child = subprocess.Popen([cluster.dfsctl, "run", "-o", "jsonl"], env=cluster.environment, **pipes)
        cluster.loads.append(self)
        self.start()

    def did(self, line):
        try:
            self.child.stdin.write(f"{line}\n".encode())
        except BrokenPipeError:
            return False
        return b'"exit":0' in self.child.stdout.readline()

    def run(self):
        for number in itertools.count():
            made, moved = (f"{TOPS[shard]}/{self.name}-{number}" for shard in (self.shard, self.shard - 1))
            if not self.did(f"mkdir {made}"):
                return
            self.places[made] = {made}
            if number % 4 == 3:
                self.places[made] = {made, moved}
                if not self.did(f"mv {made} {moved}"):
                    return
                self.places[made] = {moved}
            time.sleep(self.pause)


def crash_under_load(cluster, number, chance):
    """Returns the possible paths of each acknowledged directory. Some stripes are busy, and others nearly idle."""
    writers = [Writer(cluster, f"{number}-{it}", it % 3, chance.choice([0, 0.01, 0.3])) for it in range(4)]
    until("all writers have answers", lambda: all(writer.places for writer in writers))
    time.sleep(chance.uniform(0.5, 2))
    for process in cluster.units + cluster.others:
        process.child.kill()
    for process in cluster.units + cluster.others:
        process.stop(signal.SIGKILL)
    for writer in writers:
        writer.child.kill()
        writer.join()
    return [paths for writer in writers for paths in writer.places.values()]


def promote(cluster):
    sequencer = cluster.others[0].directory / "sequencer-1"
    shutil.rmtree(sequencer)
    said = cluster.run("offline", "log", "promote", *(unit.directory for unit in cluster.units), "--to", sequencer)
    assert "nothing is lost" in said, said
    for process in cluster.others + cluster.units:
        process.start()
    cluster.wait_until_healthy()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("dfsctl", nargs="?", default=DFSCTL)
    parser.add_argument("--rounds", type=int, default=20)
    parser.add_argument("--units", type=int, default=7)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    chance, expected = random.Random(options.seed), []
    with tempfile.TemporaryDirectory() as work, Cluster(options.dfsctl, work, options.units, materializers=3) as cluster:
        cluster.connect()
        cluster.run("mkdir", *TOPS)
        for top in TOPS[1:]:
            cluster.run("shard", "split", top)
        for number in range(1, options.rounds + 1):
            expected += crash_under_load(cluster, number, chance)
            promote(cluster)
            found = set(cluster.run("find", "/", "-o", "name").split())
            wrong = [paths for paths in expected if len(paths & found) != 1]
            assert not wrong, f"lost, or there twice: {wrong}"
            cluster.run("verify", "digest", "--refold")
            print(f"round {number}: all {len(expected)} acknowledged directories are in their places", flush=True)


if __name__ == "__main__":
    main()
